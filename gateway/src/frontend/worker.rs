//! The routes of a query worker that plan and run the statements of drivers, with the rights of the gateway's client.

use super::coalesce::coalesce;
use super::plain_types::{plain_batch, plain_schema};
use super::wire::{self, Call, broken};
use crate::app::App;
use crate::gate;
use crate::rest::authorized;
use axum::Router;
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};
use bytes::Bytes;
use common::Result;
use datafusion::arrow::ipc::writer::StreamWriter;
use datafusion::physical_plan::SendableRecordBatchStream;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use query::{Sql, from_datafusion};
use std::sync::Arc;

pub fn routes() -> Router<Arc<App>> {
    Router::new()
        .route(wire::RUN_ROUTE, route(run))
        .route(wire::DESCRIBE_ROUTE, route(describe))
        .route(wire::SCHEMA_ROUTE, route(result_schema))
        .route(wire::TRACE_ROUTE, route(trace))
        .merge(super::ddl::worker_routes())
        .layer(DefaultBodyLimit::disable())
}

fn route<F: Future<Output = Result<Body>> + Send + 'static>(handler: fn(Arc<Sql>, Call) -> F) -> MethodRouter<Arc<App>> {
    post(move |State(app): State<Arc<App>>, body: Bytes| async move {
        let (mut sql, call) = (authorized::sql(&app), Call::decode(&body));
        if let Some(level) = call.as_ref().ok().and_then(|call| call.options.postgres.as_ref()?.read_level.clone()) {
            sql = sql.relaxed(level);
        }
        let sql = sql.at_cut(call.as_ref().ok().and_then(|call| Some(call.options.postgres.as_ref()?.cut.clone())).unwrap_or_default());
        match async { handler(sql.clone(), call?).await }.await {
            Ok(body) => Response::new(body),
            Err(e) => {
                sql.log().denied().iter().for_each(|table| gate::audit_object(table));
                let status = StatusCode::from_u16(e.kind.row().http).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                (status, wire::encode_error(&e)).into_response()
            }
        }
    })
}

async fn describe(sql: Arc<Sql>, call: Call) -> Result<Body> {
    let description = sql.describe_statement(&call.sql, &call.parameters, &call.options).await?;
    Ok(wire::encode_schemas(&[&description.parameters, &plain_schema(&description.columns)])?.into())
}

async fn result_schema(sql: Arc<Sql>, call: Call) -> Result<Body> {
    let unread = sql.run_statement(&call.sql, call.parameters, &call.options).await?;
    Ok(wire::encode_schemas(&[&plain_schema(&unread.schema())])?.into())
}

async fn trace(sql: Arc<Sql>, call: Call) -> Result<Body> {
    Ok(serde_json::to_vec(&sql.trace_statement(&call.sql, &call.options).await?).map_err(broken)?.into())
}

async fn run(sql: Arc<Sql>, call: Call) -> Result<Body> {
    let batches = sql.run_statement(&call.sql, call.parameters, &call.options).await?;
    authorized::report(sql.log())?;
    let mut chunks = encode(batches)?.boxed();
    // A failure after the response has begun ends this process, so the first batch is awaited here.
    let first = chunks.try_next().await?;
    Ok(Body::from_stream(stream::iter(first.map(Ok)).chain(chunks)))
}

fn encode(batches: SendableRecordBatchStream) -> Result<impl Stream<Item = Result<Bytes>> + Send> {
    let schema = plain_schema(&batches.schema());
    let mut writer = StreamWriter::try_new(Vec::new(), &schema).map_err(broken)?;
    let batches = coalesce(batches.map(move |batch| plain_batch(&batch.map_err(|e| from_datafusion(&e))?, &schema)).boxed());
    let mut last_length = 0;
    Ok(batches.map(Some).chain(stream::iter([None])).map(move |batch| {
        writer.get_mut().reserve(last_length);
        match batch {
            Some(batch) => writer.write(&batch?).map_err(broken)?,
            None => writer.finish().map_err(broken)?,
        }
        last_length = writer.get_ref().len();
        Ok(std::mem::take(writer.get_mut()).into())
    }))
}
