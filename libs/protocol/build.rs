//! Generates the gRPC clients and servers of the roles' RPC; needs no protoc.

use tonic_build::manual::{Builder, Method, Service};

const CODEC: &str = "::tonic_prost::ProstCodec";

/// One method: its name, route, request and response type, and which sides stream.
struct Rpc(&'static str, &'static str, &'static str, &'static str, Streams);

#[derive(Clone, Copy, PartialEq)]
enum Streams {
    Neither,
    Server,
    Both,
}

fn service(name: &str, rpcs: &[Rpc]) -> Service {
    let methods = rpcs.iter().map(|Rpc(name, route, input, output, streams)| {
        let mut method = Method::builder()
            .name(*name)
            .route_name(*route)
            .input_type(format!("crate::rpc::{input}"))
            .output_type(format!("crate::rpc::{output}"))
            .codec_path(CODEC);
        if *streams != Streams::Neither {
            method = method.server_streaming();
        }
        if *streams == Streams::Both {
            method = method.client_streaming();
        }
        method.build()
    });
    methods.fold(Service::builder().name(name).package("stele.v1"), |s, m| s.method(m)).build()
}

fn main() {
    use Streams::{Both, Neither, Server};
    let master = service(
        "Master",
        &[
            Rpc("submit", "Submit", "Json", "Json", Neither),
            Rpc("heartbeat", "Heartbeat", "Json", "Json", Both),
            Rpc("watch", "Watch", "Json", "Json", Server),
        ],
    );
    let raft = service(
        "Raft",
        &[
            Rpc("append", "Append", "Frame", "Frame", Neither),
            Rpc("vote", "Vote", "Frame", "Frame", Neither),
            Rpc("snapshot", "Snapshot", "Frame", "Frame", Neither),
            Rpc("elect", "Elect", "Frame", "Frame", Neither),
            Rpc("links", "Links", "Frame", "Frame", Neither),
            Rpc("sees_mark", "SeesMark", "Frame", "Frame", Neither),
            Rpc("log_format", "LogFormat", "Frame", "Frame", Neither),
        ],
    );
    let tablets = service(
        "Tablets",
        &[
            Rpc("write", "Write", "tablet::WriteRequest", "tablet::WriteResponse", Neither),
            Rpc("write_tablets", "WriteTablets", "tablet::WriteTabletsRequest", "tablet::WriteTabletsResponse", Neither),
            Rpc("delete_range", "DeleteRange", "tablet::DeleteRangeRequest", "tablet::DeleteRangeResponse", Neither),
            Rpc("conditional", "Conditional", "tablet::ConditionalRequest", "tablet::ConditionalResponse", Neither),
            Rpc("transact", "Transact", "tablet::TransactRequest", "Frame", Neither),
            Rpc("read", "Read", "tablet::ReadRequest", "tablet::ReadResponse", Server),
            Rpc("read_page", "ReadPage", "tablet::WirePageRead", "tablet::WirePage", Neither),
            Rpc("write_samples", "WriteSamples", "tablet::WriteSamplesRequest", "tablet::WriteSamplesResponse", Neither),
            Rpc("select", "Select", "tablet::WireSeriesRead", "tablet::WireSeriesPage", Server),
            Rpc("scan", "Scan", "tablet::ScanRequest", "tablet::ArrowChunk", Server),
            Rpc("changes", "Changes", "tablet::ChangesRequest", "tablet::ArrowChunk", Server),
            Rpc("changed_times", "ChangedTimes", "tablet::ChangesRequest", "tablet::ChangedTimes", Neither),
            Rpc("change_log", "ChangeLog", "tablet::cdc::ChangeLogRequest", "tablet::cdc::ChangeLogResponse", Neither),
            Rpc("row_diff", "RowDiff", "tablet::cdc::RowDiffRequest", "tablet::cdc::RowDiffResponse", Neither),
            Rpc("stage", "Stage", "tablet::StageRequest", "tablet::Done", Neither),
            Rpc("apply", "Apply", "tablet::ApplyRequest", "tablet::Done", Neither),
            Rpc("status", "Status", "tablet::StatusRequest", "tablet::StatusResponse", Neither),
            Rpc("poll", "Poll", "tablet::PollRequest", "tablet::PollResponse", Neither),
            Rpc("purge", "Purge", "tablet::PurgeRequest", "tablet::PurgeResponse", Neither),
            Rpc("probe", "Probe", "Json", "Json", Neither),
            Rpc("replicate", "Replicate", "Frame", "tablet::Done", Neither),
            Rpc("follow", "Follow", "tablet::FollowRequest", "tablet::FollowResponse", Neither),
            Rpc("persist", "Persist", "tablet::Target", "tablet::Done", Neither),
            Rpc("survey", "Survey", "tablet::StatusRequest", "tablet::Done", Server),
        ],
    );
    Builder::new().compile(&[master, raft, tablets]);
}
