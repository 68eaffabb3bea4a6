//! The steps of a DDL statement that parse or plan a query, and therefore run in a query worker.

use crate::app::App;
use crate::frontend::wire::{self, broken};
use crate::rest::authorized;
use crate::rest::isolated::call_worker;
use axum::Router;
use axum::extract::State;
use axum::http::{Request, StatusCode};
use axum::routing::post;
use bytes::Bytes;
use common::Result;
use common::schema::TableSpec;
use operations::deploy::ddl::{self, Changes};
use protocol::catalog::Author;
use protocol::rpc::trace_context;
use query::isolation::{Workload, body_error};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const ROUTE: &str = "/statement/ddl";

#[derive(Serialize, Deserialize)]
pub(super) enum Step {
    /// See [`ddl::commit`].
    Commit(Author, Box<Changes>),
    /// See [`ddl::inherited`].
    Inherit(Box<TableSpec>, String, Vec<String>),
}

pub fn routes() -> Router<Arc<App>> {
    Router::new().route(ROUTE, post(serve))
}

async fn serve(State(app): State<Arc<App>>, body: Bytes) -> (StatusCode, String) {
    match run(&app, &body).await {
        Ok(json) => (StatusCode::OK, json),
        Err(e) => (StatusCode::BAD_REQUEST, wire::encode_error(&e)),
    }
}

async fn run(app: &App, body: &[u8]) -> Result<String> {
    let (sql, step) = (authorized::sql(app), serde_json::from_slice(body).map_err(broken)?);
    let json = match step {
        Step::Commit(author, changes) => serde_json::to_string(&cluster_client::with_author(author, ddl::commit(&sql, *changes)).await?),
        Step::Inherit(spec, query, search_path) => serde_json::to_string(&ddl::inherited(&sql, *spec, query, search_path).await?),
    };
    json.map_err(broken)
}

impl Step {
    pub async fn call<T: DeserializeOwned>(&self, app: &App) -> Result<T> {
        let body = serde_json::to_vec(self).map_err(broken)?;
        let (mut head, body) = Request::post(ROUTE).body(Bytes::from(body)).map_err(broken)?.into_parts();
        trace_context::inject(&mut head.headers);
        let (head, body) = Box::pin(call_worker(app, &head, &body, Workload::Ddl, None)).await?.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.map_err(|e| body_error(&e))?;
        if head.status.is_success() {
            return serde_json::from_slice(&body).map_err(broken);
        }
        Err(wire::decode_error(&body).unwrap_or_else(|| broken(head.status)))
    }
}
