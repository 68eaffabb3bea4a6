//! Consistency: tokens for clients that wait for replication, and the wait for a schema to reach the tablets.
//!
//! A tablet has one owner, and an acknowledged write is readable at once. Every valid token is therefore consistent.

use super::context::Admin;
use super::wire::pb;
use cluster_client::Cluster;
use common::backoff::Backoff;
use common::schema::Table;
use common::{Error, Result};
use std::time::Duration;

/// The longest wait for a schema. It exceeds the lease, after which a server without the master's messages stops serving.
const SCHEMA_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_POLL_DELAY: Duration = Duration::from_millis(100);

pub async fn generate_token(admin: Admin, request: pb::GenerateConsistencyTokenRequest) -> Result<pb::GenerateConsistencyTokenResponse> {
    Ok(pb::GenerateConsistencyTokenResponse { consistency_token: token(&admin, &request.name).await? })
}

pub async fn check(admin: Admin, request: pb::CheckConsistencyRequest) -> Result<pb::CheckConsistencyResponse> {
    if request.consistency_token != token(&admin, &request.name).await? {
        return Err(Error::invalid(format!("the consistency token is not valid for '{}': call GenerateConsistencyToken", request.name)));
    }
    Ok(pb::CheckConsistencyResponse { consistent: true })
}

async fn token(admin: &Admin, resource: &str) -> Result<String> {
    Ok(format!("stele-table-{}", admin.visible_table(resource).await?.id))
}

/// Waits until all tablets apply this version of the table. The change is committed, so an unreachable tablet is no error.
pub async fn wait_for_schema(cluster: &Cluster, table: &Table) {
    let poll = async {
        let mut backoff = Backoff::unbounded().with_max_delay(MAX_POLL_DELAY);
        while let Ok(tablets) = cluster.status(table).await
            && tablets.iter().any(|(_, status)| status.schema_version.is_some_and(|version| version < table.schema_version.0))
        {
            backoff.sleep(None).await;
        }
    };
    let _ = tokio::time::timeout(SCHEMA_TIMEOUT, poll).await;
}
