//! The bulk-load lease: opens a bulk ingest on a table, and renews it in the background until the upload ends.

use crate::client::Client;
use protocol::rpc::master::INGEST_TTL;
use reqwest::Method;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::task::JoinHandle;

/// The lease of an open bulk ingest. Windowed tables that read the table wait until it is closed.
pub struct IngestLease {
    client: Client,
    table: String,
    name: String,
    renewal: JoinHandle<()>,
}

impl IngestLease {
    /// Opens a bulk ingest, and keeps it open until it is closed or this process ends.
    pub async fn open(client: &Client, table: &str) -> anyhow::Result<Self> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        let name = format!("ingest-{}-{}", std::process::id(), now.as_micros());
        let (client, table) = (client.clone(), table.to_owned());
        renew(&client, &table, &name).await?;
        let renewal = tokio::spawn({
            let (client, table, name) = (client.clone(), table.clone(), name.clone());
            async move {
                loop {
                    tokio::time::sleep(INGEST_TTL / 4).await;
                    // One lost message costs nothing; a gateway that stays away fails the upload itself.
                    if let Err(e) = renew(&client, &table, &name).await {
                        tracing::debug!("cannot renew the ingest lease: {e:#}");
                    }
                }
            }
        });
        Ok(Self { client, table, name, renewal })
    }

    /// Closes it.
    pub async fn close(self) -> anyhow::Result<()> {
        self.renewal.abort();
        self.client.done(self.client.request(Method::DELETE, &["tables", &self.table, "ingests", &self.name])).await
    }
}

impl Drop for IngestLease {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

async fn renew(client: &Client, table: &str, name: &str) -> anyhow::Result<()> {
    client.done(client.request(Method::PUT, &["tables", table, "ingests", name])).await
}
