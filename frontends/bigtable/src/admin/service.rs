//! gRPC routes of the admin API: each decodes one request, calls its method and encodes the response.

use super::context::Admin;
use super::encoding::{self, Outgoing};
use super::{backups, consistency, operations, schema_changes, tables};
use crate::grpc;
use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use axum::routing::{MethodRouter, post};
use common::{Error, Result};
use gateway::frontend::{Frontend, principal};
use prost::Message;
use protocol::catalog::Author;

/// Bytes of a request. Its decoded form can be about a hundred times as large.
const MAX_REQUEST_BYTES: usize = 1 << 20;

/// The routes of all admin services.
pub fn routes(frontend: Frontend) -> Router {
    let path = |method: &str| format!("/google.bigtable.admin.v2.BigtableTableAdmin/{method}");
    Router::new()
        .route(&path("CreateTable"), unary(tables::create))
        .route(&path("GetTable"), unary(tables::get))
        .route(&path("ListTables"), unary(tables::list))
        .route(&path("DeleteTable"), unary(tables::delete))
        .route(&path("UndeleteTable"), unary(tables::undelete))
        .route(&path("DropRowRange"), unary(tables::drop_row_range))
        .route(&path("UpdateTable"), unary(schema_changes::update_table))
        .route(&path("ModifyColumnFamilies"), unary(schema_changes::modify_families))
        .route(&path("GenerateConsistencyToken"), unary(consistency::generate_token))
        .route(&path("CheckConsistency"), unary(consistency::check))
        .route(&path("CreateBackup"), unary(backups::create))
        .route(&path("CopyBackup"), unary(backups::copy))
        .route(&path("GetBackup"), unary(backups::get))
        .route(&path("ListBackups"), unary(backups::list))
        .route(&path("UpdateBackup"), unary(backups::update))
        .route(&path("DeleteBackup"), unary(backups::delete))
        .route(&path("RestoreTable"), unary(backups::restore))
        .route(&path("{method}"), post(unimplemented))
        .route("/google.longrunning.Operations/GetOperation", unary(operations::get))
        .route("/google.longrunning.Operations/{method}", post(unimplemented))
        .route("/google.bigtable.admin.v2.BigtableInstanceAdmin/{method}", post(unimplemented))
        .with_state(Admin::new(frontend))
}

fn unary<Input, Output, Call>(method: fn(Admin, Input) -> Call) -> MethodRouter<Admin>
where
    Input: Message + Default + 'static,
    Output: Outgoing + 'static,
    Call: Future<Output = Result<Output>> + Send + 'static,
{
    post(move |State(admin): State<Admin>, body: Body| async move {
        let author = Author { who: principal().map(|principal| principal.name.clone()).unwrap_or_default(), ..Author::default() };
        let call = async move {
            let request = receive(body).await?;
            Box::pin(method(admin, request)).await
        };
        match cluster_client::with_author(author, call).await {
            Ok(response) => grpc::finished([Bytes::from(encoding::frame(response))]),
            Err(e) => grpc::failure(&e),
        }
    })
}

async fn receive<Input: Message + Default>(body: Body) -> Result<Input> {
    let message = grpc::receive(body).await?;
    if message.len() > MAX_REQUEST_BYTES {
        return Err(Error::invalid(format!("the request has {} bytes; at most {MAX_REQUEST_BYTES} are allowed", message.len())));
    }
    grpc::decode(&message)
}

async fn unimplemented(uri: Uri) -> Response {
    let method = uri.path().trim_start_matches('/');
    grpc::failure(&Error::unimplemented(format!(
        "{method} is not implemented: Stele manages tables, families and backups, in any instance"
    )))
}
