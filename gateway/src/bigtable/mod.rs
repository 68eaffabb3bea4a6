//! The Bigtable API (`google.bigtable.v2`) for Bigtable clients: `MutateRow` and `MutateRows`, on the same port as REST.
//!
//! The modules are:
//!
//! - [`messages`] has the protobuf messages.
//! - `deadline` parses `grpc-timeout`, and `names` parses table names.
//! - `body` receives a message under admission control, and `counts` limits its entries before decoding.
//! - `mutations` converts Bigtable mutations to Stele's, and `service` writes them.
//! - `status` converts errors to gRPC statuses.

mod body;
mod counts;
mod deadline;
pub mod messages;
mod mutations;
#[cfg(test)]
mod mutations_tests;
mod names;
mod service;
mod status;
#[cfg(test)]
mod tests;

use crate::admission::Admission;
use axum::Router;
use axum::extract::{Request, State};
use axum::routing::post;
use cluster_client::Cluster;
use common::{Error, limits};
use server::bigtable_server::BigtableServer;
use service::{ParseSlot, Service};
use std::sync::Arc;
use tonic::Status;

/// Generated code: `google.bigtable.v2.Bigtable`.
#[allow(missing_docs, clippy::all, clippy::pedantic, clippy::unwrap_used)]
mod server {
    include!(concat!(env!("OUT_DIR"), "/google.bigtable.v2.Bigtable.rs"));
}

pub use server::bigtable_client::BigtableClient;
pub(crate) use status::of_call as status_of_call;

type Answer = axum::http::Response<tonic::body::Body>;

/// What calls share.
#[derive(Clone)]
struct Api {
    server: BigtableServer<Service>,
    admission: Arc<Admission>,
}

/// The methods that there are, and for all others of Google's Bigtable services that they are not.
pub fn routes(cluster: Arc<Cluster>, admission: Arc<Admission>) -> Router {
    let server = BigtableServer::new(Service { cluster }).max_decoding_message_size(limits::MAX_RPC_MESSAGE_BYTES);
    Router::new()
        .route("/google.bigtable.v2.Bigtable/MutateRow", post(call))
        .route("/google.bigtable.v2.Bigtable/MutateRows", post(call))
        .route("/google.bigtable.v2.Bigtable/{method}", post(missing))
        .route("/google.bigtable.admin.v2.BigtableTableAdmin/{method}", post(missing))
        .route("/google.bigtable.admin.v2.BigtableInstanceAdmin/{method}", post(missing))
        .with_state(Api { server, admission })
}

/// One call, answered within its time.
async fn call(State(api): State<Api>, request: Request) -> Answer {
    let within = match deadline::of(request.headers()) {
        Ok(within) => within,
        Err(e) => return status::of_call(&e).into_http(),
    };
    let answering = answer(api, request);
    let Some(within) = within else { return answering.await };
    tokio::time::timeout(within, answering).await.unwrap_or_else(|_| {
        let text = "the call's deadline passed: the write may or may not have been applied";
        status::of_call(&Error::deadline(text)).into_http()
    })
}

/// Takes the message in as there is room, then waits until its rows can go, and for a turn to make them.
async fn answer(mut api: Api, request: Request) -> Answer {
    let (mut head, body) = request.into_parts();
    let check = if head.uri.path().ends_with("/MutateRow") { counts::check_mutate_row } else { counts::check_mutate_rows };
    let (body, _held) = match body::take(body, &api.admission, check).await {
        Ok(taken) => taken,
        Err(e) => return status::of_call(&e).into_http(),
    };
    head.extensions.insert::<ParseSlot>(Arc::new(api.admission.wait_for_parse_slot().await));
    match tonic::codegen::Service::call(&mut api.server, Request::from_parts(head, body)).await {
        Ok(answer) => answer,
        Err(never) => match never {},
    }
}

async fn missing(request: Request) -> Answer {
    let method = request.uri().path().trim_start_matches('/').to_owned();
    Status::unimplemented(format!(
        "{method} is not implemented: only MutateRow and MutateRows are supported; use REST (see /docs) for everything else"
    ))
    .into_http()
}
