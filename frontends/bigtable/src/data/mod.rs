//! The data API, `google.bigtable.v2.Bigtable`.
//!
//! - `read` serves `ReadRows`, with `filters` and `ranges` for the request and `chunks` for the response.
//! - `sample` serves `SampleRowKeys`.
//! - `write` serves `MutateRow` and `MutateRows`. `idempotency` deduplicates their aggregate mutations.
//! - `conditional` serves `CheckAndMutateRow` and `ReadModifyWriteRow`.
//! - `mutations` converts mutations and rules, and `tables` finds tables for the caller.
//! - `counts` checks limits before a message is decoded, and `fields` reads fields that the generated types lack.

mod chunks;
mod conditional;
mod counts;
mod fields;
mod filters;
mod idempotency;
mod mutations;
#[cfg(test)]
mod mutations_tests;
mod ranges;
mod read;
mod sample;
mod tables;
mod write;

use crate::grpc;
use crate::v2::{PingAndWarmRequest, PingAndWarmResponse};
use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::{MethodRouter, post};
use common::{Error, Result};
use gateway::frontend::{self, Frontend};

pub fn routes(frontend: Frontend) -> Router {
    Router::new()
        .route("/google.bigtable.v2.Bigtable/ReadRows", method(&frontend, read::read_rows))
        .route("/google.bigtable.v2.Bigtable/SampleRowKeys", method(&frontend, sample::sample_row_keys))
        .route("/google.bigtable.v2.Bigtable/MutateRow", method(&frontend, write::mutate_row))
        .route("/google.bigtable.v2.Bigtable/MutateRows", method(&frontend, write::mutate_rows))
        .route("/google.bigtable.v2.Bigtable/CheckAndMutateRow", method(&frontend, conditional::check_and_mutate_row))
        .route("/google.bigtable.v2.Bigtable/ReadModifyWriteRow", method(&frontend, conditional::read_modify_write_row))
        .route("/google.bigtable.v2.Bigtable/PingAndWarm", method(&frontend, ping_and_warm))
        .route("/google.bigtable.v2.Bigtable/{method}", post(unimplemented))
        // Builds the routes once, rather than for each request.
        .with_state(())
}

/// A route whose response must begin within the call's deadline. The handler's future is boxed, because the router moves it often.
fn method<F>(frontend: &Frontend, handler: fn(Frontend, Request) -> F) -> MethodRouter
where
    F: Future<Output = Result<Response>> + Send + 'static,
{
    let frontend = frontend.clone();
    post(move |request: Request| async move {
        let late = |_| Err(Error::deadline("the call's deadline passed: a write may or may not have been applied"));
        let response = match frontend::grpc::timeout(request.headers()) {
            Ok(Some(timeout)) => tokio::time::timeout(timeout, Box::pin(handler(frontend, request))).await.unwrap_or_else(late),
            Ok(None) => Box::pin(handler(frontend, request)).await,
            Err(e) => Err(e),
        };
        response.unwrap_or_else(|e| grpc::failure(&e))
    })
}

async fn ping_and_warm(_: Frontend, request: Request) -> Result<Response> {
    grpc::decode::<PingAndWarmRequest>(&grpc::receive(request.into_body()).await?)?;
    Ok(grpc::unary(&PingAndWarmResponse {}))
}

async fn unimplemented(request: Request) -> Response {
    let method = request.uri().path().trim_start_matches('/');
    grpc::failure(&Error::unimplemented(format!("{method} is not implemented: use ReadRows, or SQL over REST, PostgreSQL or Flight SQL")))
}
