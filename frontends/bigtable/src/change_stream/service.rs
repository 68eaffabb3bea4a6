//! The change stream handlers. A stream can last for days, so its token and rights are checked again before each page is sent.

use super::data_change::messages;
use super::partitions::{encode_partition, encode_token};
use super::request::StreamRequest;
use crate::admin::wire::timestamp;
use crate::v2::read_change_stream_response::{CloseStream, Heartbeat, StreamRecord};
use crate::v2::{
    GenerateInitialChangeStreamPartitionsRequest, GenerateInitialChangeStreamPartitionsResponse, ReadChangeStreamRequest,
    ReadChangeStreamResponse,
};
use crate::{grpc, names, rpc};
use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use axum::routing::post;
use bytes::Bytes;
use cluster_client::cdc::{ChangeStream, StreamCursor, StreamEvent, StreamStart};
use common::key::KeyRange;
use common::row::Columns;
use common::schema::Table;
use common::{Error, Result};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use gateway::frontend::{Frontend, audit_object, audit_read, authorized, use_tables};
use query::authorization::Caller;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Code;

type Frames = BoxStream<'static, Result<Bytes>>;

/// The routes of both methods.
pub fn routes(frontend: Frontend) -> Router {
    let respond = |frames: Result<Frames>| -> Response { frames.map_or_else(|e| grpc::failure(&e), grpc::streaming) };
    let partitions = move |State(frontend): State<Frontend>, body: Body| async move { respond(partitions(&frontend, body).await) };
    let read =
        move |State(frontend): State<Frontend>, headers: HeaderMap, body: Body| async move { respond(read(frontend, headers, body).await) };
    Router::new()
        .route("/google.bigtable.v2.Bigtable/GenerateInitialChangeStreamPartitions", post(partitions))
        .route("/google.bigtable.v2.Bigtable/ReadChangeStream", post(read))
        .with_state(frontend)
}

async fn partitions(frontend: &Frontend, body: Body) -> Result<Frames> {
    let request: GenerateInitialChangeStreamPartitionsRequest = grpc::decode(&grpc::receive(body).await?)?;
    let (_, table) = find_table(frontend, &request.table_name).await?;
    let frame = |range| Ok(grpc::frame(&GenerateInitialChangeStreamPartitionsResponse { partition: Some(encode_partition(range)) }));
    Ok(stream::iter(ChangeStream::partitions(frontend.cluster(), &table)?).map(frame).boxed())
}

async fn read(frontend: Frontend, headers: HeaderMap, body: Body) -> Result<Frames> {
    let request: ReadChangeStreamRequest = grpc::decode(&grpc::receive(body).await?)?;
    let (caller, table) = find_table(&frontend, &request.table_name).await?;
    let StreamRequest { partition, start, end, heartbeat } = StreamRequest::parse(request)?;
    if let Some(access) = caller.read(&table)? {
        audit_read(&table.name, access.tagged_in(&Columns::All));
    }
    // A reader without a start has nothing to resume from, so it gets a token at once.
    let has_start = !matches!(start, StreamStart::Now);
    let heartbeat_due = Instant::now() + if has_start { heartbeat } else { Duration::ZERO };
    let changes = ChangeStream::open(frontend.cluster().clone(), table.clone(), partition, start, end).await?;
    let session = Session { frontend, headers, table, changes, heartbeat, heartbeat_due, is_closed: false };
    let pages = stream::try_unfold(session, Session::next_page);
    let frame = |record| Result::Ok(grpc::frame(&ReadChangeStreamResponse { stream_record: Some(record) }));
    Ok(pages.map_ok(move |records| stream::iter(records).map(frame)).try_flatten().boxed())
}

/// A mutation lacks the rest of its row, so no row policy can be evaluated on it. Only unrestricted readers pass.
async fn find_table(frontend: &Frontend, resource: &str) -> Result<(Caller, Arc<Table>)> {
    let name = names::resolve(frontend, resource).await?;
    audit_object(&name);
    let find = || authorized::find_table(frontend.app(), &name, |caller| caller.require_unrestricted(&name));
    if find().await?.1.spec.change_stream.is_none() {
        // Another gateway may just have enabled the stream.
        frontend.cluster().refresh_catalog().await;
    }
    use_tables([name.as_str()])?;
    find().await
}

/// An open `ReadChangeStream` call.
struct Session {
    frontend: Frontend,
    headers: HeaderMap,
    table: Arc<Table>,
    changes: ChangeStream,
    heartbeat: Duration,
    heartbeat_due: Instant,
    is_closed: bool,
}

impl Session {
    async fn next_page(mut self) -> Result<Option<(Vec<StreamRecord>, Self)>> {
        if self.is_closed {
            return Ok(None);
        }
        let event = tokio::select! {
            biased;
            () = self.frontend.stopping().cancelled() => return Err(Error::unavailable("the gateway is stopping: resume from the last token")),
            event = self.changes.poll(self.heartbeat_due.saturating_duration_since(Instant::now())) => event?,
        };
        let table = self.frontend.cluster().catalog().table_by_id(self.table.id).cloned();
        let table = table.ok_or_else(|| Error::not_found(format!("table '{}' was dropped", self.table.name)))?;
        self.frontend.reauthenticate(&self.headers).await?.require_unrestricted(&table.name)?;
        let records = match event {
            StreamEvent::Changes(changes) => {
                let data = changes.into_iter().flat_map(|(change, cursor)| messages(&table, change, &cursor));
                data.map(StreamRecord::DataChange).chain(self.heartbeat_if_due()).collect()
            }
            StreamEvent::Repartitioned(successors) => self.close(Code::OutOfRange, "the partition was split or merged", successors),
            StreamEvent::Finished => self.close(Code::Ok, "", Vec::new()),
        };
        Ok(Some((records, self)))
    }

    fn heartbeat_if_due(&mut self) -> Option<StreamRecord> {
        let (now, cursor) = (Instant::now(), self.changes.cursor());
        if now < self.heartbeat_due {
            return None;
        }
        self.heartbeat_due = now + self.heartbeat;
        let estimated_low_watermark = Some(timestamp(cursor.watermark()));
        Some(StreamRecord::Heartbeat(Heartbeat { continuation_token: Some(encode_token(cursor)), estimated_low_watermark }))
    }

    fn close(&mut self, code: Code, message: &str, successors: Vec<(KeyRange, StreamCursor)>) -> Vec<StreamRecord> {
        self.is_closed = true;
        let status = Some(rpc::Status { code: code.into(), message: message.into(), details: Vec::new() });
        let (new_partitions, continuation_tokens) =
            successors.into_iter().map(|(range, cursor)| (encode_partition(range), encode_token(&cursor))).unzip();
        vec![StreamRecord::CloseStream(CloseStream { status, continuation_tokens, new_partitions })]
    }
}
