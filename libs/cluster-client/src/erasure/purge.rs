//! Purge calls: start the physical removal of deleted data at a tablet server, and poll until it has ended.

use crate::Cluster;
use crate::call::Client;
use common::ids::Seq;
use common::{Error, Result};
use protocol::catalog::{Server, Tablet};
use protocol::rpc::tablet::{PurgeRequest, PurgeResponse};
use std::time::Duration;

/// A server answers a poll after 5 s.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);

impl Cluster {
    /// Rewrites a tablet without the data that was deleted up to `horizon`.
    ///
    /// # Errors
    /// `NotMine` if the tablet was split or merged, `Unavailable`. The call can be repeated.
    pub async fn purge_tablet(&self, tablet: &Tablet, horizon: Seq) -> Result<()> {
        self.poll_purge(tablet, horizon, false).await.map(drop)
    }

    /// Deletes a tablet's obsolete SSTables. Returns the paths of those that remain although nothing pins them.
    ///
    /// # Errors
    /// As [`Self::purge_tablet`].
    pub async fn sweep_tablet(&self, tablet: &Tablet) -> Result<Vec<String>> {
        self.poll_purge(tablet, Seq::ZERO, true).await
    }

    async fn poll_purge(&self, tablet: &Tablet, horizon: Seq, sweep: bool) -> Result<Vec<String>> {
        let (id, horizon) = (rand::random(), horizon.0);
        let send =
            |mut client: Client, target| async move { client.purge(PurgeRequest { target: Some(target), horizon, id, sweep }).await };
        loop {
            let response = self.call(tablet.table, tablet.id, send).await?;
            if response.done {
                return Ok(response.remaining);
            }
        }
    }

    /// Deletes a server's present WAL segments, and empties its disk cache. The response names the WALs that remain.
    ///
    /// # Errors
    /// `Unavailable`. The call can be repeated.
    pub async fn purge_server(&self, server: &Server) -> Result<PurgeResponse> {
        let request = PurgeRequest { id: rand::random(), ..PurgeRequest::default() };
        let mut client = self.channels.tablets(&server.address, false)?;
        let silent = |_| Error::unavailable(format!("tablet server {} does not answer", server.id));
        loop {
            let response = tokio::time::timeout(POLL_TIMEOUT, client.purge(request.clone())).await.map_err(silent)??.into_inner();
            if response.done {
                return Ok(response);
            }
        }
    }
}
