//! A trace follows a request through the roles, and a dead collector harms nothing.

use super::{CALLER_SPAN, KEY, client, create_table_with_a_row, row_path, send_traced, start_up, up_command};
use crate::support::{Finished, Running, stele, wait_for};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::trace::v1::Span;
use parking_lot::Mutex;
use protocol::rpc::net::{Net, Tcp};
use reqwest::Method;
use serde_json::json;
use std::process::Command;
use std::sync::Arc;
use tokio::runtime::Runtime;
use tonic::{Request, Response, Status};

/// The spans that have arrived, each with the debug text of its resource.
#[derive(Clone, Default)]
struct Received(Arc<Mutex<Vec<(String, Span)>>>);

#[tonic::async_trait]
impl TraceService for Received {
    async fn export(&self, request: Request<ExportTraceServiceRequest>) -> Result<Response<ExportTraceServiceResponse>, Status> {
        for batch in request.into_inner().resource_spans {
            let resource = format!("{:?}", batch.resource);
            self.0.lock().extend(batch.scope_spans.into_iter().flat_map(|scope| scope.spans).map(|span| (resource.clone(), span)));
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

/// An OTLP receiver on loopback.
struct Collector {
    endpoint: String,
    received: Received,
    _runtime: Runtime,
}

impl Collector {
    fn start() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let (listening, received) = (runtime.block_on(Tcp.listen("127.0.0.1:0".parse().unwrap())).unwrap(), Received::default());
        let server = tonic::transport::Server::builder().add_service(TraceServiceServer::new(received.clone()));
        runtime.spawn(server.serve_with_incoming(listening.incoming));
        Self { endpoint: format!("http://{}", listening.address), received, _runtime: runtime }
    }

    /// Waits until the trace has a path from the caller's span down through spans of these services and names, with any between them.
    fn wait_for_path(&self, trace_id: &str, path: &[(&str, &str)]) {
        wait_for(&format!("the spans {path:?} in trace {trace_id}"), || {
            let received = self.received.0.lock();
            let trace: Vec<_> = received.iter().filter(|(_, span)| hex(&span.trace_id) == trace_id).collect();
            has_path(&trace, CALLER_SPAN, path).then_some(())
        });
    }
}

fn has_path(trace: &[&(String, Span)], parent: &str, path: &[(&str, &str)]) -> bool {
    let Some(((service, name), rest)) = path.split_first() else { return true };
    trace.iter().filter(|(_, span)| hex(&span.parent_span_id) == parent).any(|(resource, span)| {
        let is_next = span.name == *name && resource.contains(*service);
        has_path(trace, &hex(&span.span_id), if is_next { rest } else { path })
    })
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

#[test]
fn a_trace_leads_from_the_gateway_through_the_tablet_server_to_the_object_store() {
    const READ: &str = "0af7651916cd43dd8448eb211c80319c";
    const WRITE: &str = "1af7651916cd43dd8448eb211c80319c";
    const QUERY: &str = "2af7651916cd43dd8448eb211c80319c";
    let (collector, dir) = (Collector::start(), tempfile::tempdir().unwrap());
    let path = |name: &str| dir.path().join(name);
    let role = |name: &str| -> Command {
        let mut command = stele();
        command.args([name, "--listen", "127.0.0.1:0"]);
        command.env("OTEL_EXPORTER_OTLP_ENDPOINT", &collector.endpoint).env("OTEL_BSP_SCHEDULE_DELAY", "50");
        command
    };
    Finished::of(stele().args(["master", "init", "--data-dir"]).arg(path("master")).arg("--store").arg(path("bucket"))).ok();
    let master = Running::start(role("master").arg("--data-dir").arg(path("master")).arg("--store").arg(path("bucket")), &path("m.log"));
    let start_server = |folder: &str| {
        let mut command = role("tabletserver");
        command.args(["--masters", master.address.as_str(), "--data-dir"]).arg(path(folder)).arg("--store").arg(path("bucket"));
        Running::start(&mut command, &path("t.log"))
    };
    let mut first = start_server("first");
    let gateway = Running::start(role("gateway").args(["--masters", master.address.as_str()]), &path("g.log"));
    let url = |target: &str| format!("http://{}{target}", gateway.address);
    create_table_with_a_row(&client(&gateway.address));

    // The row is flushed, and its next owner has nothing cached.
    let _second = start_server("second");
    first.end();
    wait_for("a read", || (send_traced(Method::GET, &url(&row_path()), READ, |request| request) == 200).then_some(()));
    let read = [("stele-gateway", "GET /v1/tables/{table}/row"), ("stele-tabletserver", "stele.v1.Tablets/Read")];
    collector.wait_for_path(READ, &read);
    collector.wait_for_path(READ, &[read[0], read[1], ("stele-tabletserver", "object get")]);

    let line = json!({ "k": KEY, "v": "y" }).to_string();
    let ingest = |request: reqwest::RequestBuilder| request.header("content-type", "application/x-ndjson").body(line);
    assert_eq!(send_traced(Method::POST, &url("/v1/tables/raw.t/ingest"), WRITE, ingest), 200);
    let write = [("stele-gateway", "POST /v1/tables/{table}/ingest"), ("stele-tabletserver", "stele.v1.Tablets/Write")];
    collector.wait_for_path(WRITE, &write);

    let query = json!({ "query": format!("select k from raw.t where v <> '{KEY}'") });
    assert_eq!(send_traced(Method::POST, &url("/v1/sql"), QUERY, |request| request.json(&query)), 200);
    collector.wait_for_path(QUERY, &[("stele-gateway", "POST /v1/sql"), ("stele-tabletserver", "stele.v1.Tablets/Scan")]);

    let received = collector.received.0.lock().clone();
    for (_, span) in received {
        assert!(!format!("{span:?}").contains(KEY), "{span:?}");
        assert!(!["Heartbeat", "Watch", "Raft", "readyz"].iter().any(|word| span.name.contains(*word)), "{span:?}");
        assert!(!span.name.starts_with("object ") || !span.parent_span_id.is_empty(), "{span:?}");
    }
}

#[test]
fn the_last_spans_are_exported_at_shutdown() {
    const TRACE: &str = "3af7651916cd43dd8448eb211c80319c";
    let (collector, dir) = (Collector::start(), tempfile::tempdir().unwrap());
    let variables = [("OTEL_EXPORTER_OTLP_ENDPOINT", collector.endpoint.as_str()), ("OTEL_BSP_SCHEDULE_DELAY", "3600000")];
    let mut up = start_up(up_command(dir.path()).envs(variables).env("OTEL_SERVICE_NAME", "renamed"), &dir.path().join("up.log"));
    create_table_with_a_row(&client(&up.address));
    assert_eq!(send_traced(Method::GET, &format!("http://{}{}", up.address, row_path()), TRACE, |request| request), 200);
    up.end();
    collector.wait_for_path(TRACE, &[("renamed", "GET /v1/tables/{table}/row"), ("renamed", "stele.v1.Tablets/Read")]);
}

#[test]
fn a_collector_that_never_answers_stops_neither_requests_nor_the_shutdown() {
    let (collector, dir) = (std::net::TcpListener::bind("127.0.0.1:0").unwrap(), tempfile::tempdir().unwrap());
    let (endpoint, log) = (format!("http://{}", collector.local_addr().unwrap()), dir.path().join("up.log"));
    // The queue overflows, and an export waits for longer than any deadline of this test.
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint.as_str()),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "8"),
        ("OTEL_BSP_SCHEDULE_DELAY", "10"),
    ];
    let mut up = start_up(up_command(dir.path()).envs(variables), &log);
    let http = client(&up.address);
    create_table_with_a_row(&http);
    for _ in 0..100 {
        http.get(&row_path());
    }
    up.end();
    let logged = std::fs::read_to_string(&log).unwrap();
    assert!(!logged.contains("panicked") && !logged.contains("otel."), "{logged}");
}
