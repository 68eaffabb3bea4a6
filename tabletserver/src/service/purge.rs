//! Purges: runs the physical removal of deleted data in the background, and answers polls.
//!
//! A purge can take hours, and must not be aborted when its caller disconnects.

use crate::host::Host;
use common::ids::Seq;
use common::{Error, Result};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use protocol::rpc::tablet::{PurgeRequest, PurgeResponse};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a poll waits for the end of its purge.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);

type Outcome = Shared<BoxFuture<'static, Result<PurgeResponse>>>;

/// The purges whose outcome has not been fetched, with their ids. There is at most one for each tablet, and one for the server.
#[derive(Debug, Default)]
pub struct Purges(Mutex<BTreeMap<Option<u64>, (u64, Outcome)>>);

impl Purges {
    /// Starts the purge unless it is known, and waits a while for its end.
    pub async fn poll(&self, host: &Arc<Host>, request: PurgeRequest) -> Result<PurgeResponse> {
        let tablet = request.target.map(|target| target.tablet);
        let wanted = request.id;
        let (id, outcome) = self.0.lock().entry(tablet).or_insert_with(|| (wanted, start(host.clone(), request))).clone();
        let Ok(outcome) = tokio::time::timeout(POLL_TIMEOUT, outcome).await else { return Ok(PurgeResponse::default()) };
        self.0.lock().retain(|key, (known, _)| (*key, *known) != (tablet, id));
        // After the purge of an earlier caller, the next poll starts this one.
        if id == wanted { outcome } else { Ok(PurgeResponse::default()) }
    }
}

fn start(host: Arc<Host>, request: PurgeRequest) -> Outcome {
    let task = tokio::spawn(run(host, request));
    task.map(|ended| ended.unwrap_or_else(|e| Err(Error::unavailable(format!("a purge ended early: {e}"))))).boxed().shared()
}

async fn run(host: Arc<Host>, request: PurgeRequest) -> Result<PurgeResponse> {
    if request.target.is_none() {
        // Before the disk cache is emptied, which a replica would fill again from old SSTables.
        host.read_replicas.purge(&host.clock).await;
        let keeps_versions = host.engine.keeps_deleted_objects().await?;
        return Ok(PurgeResponse { done: true, remaining: host.replication.purge_with(host.engine.purge()).await?, keeps_versions });
    }
    let tablet = host.tablet(request.target)?;
    let outcome = if request.sweep { tablet.sweep().await } else { tablet.purge(Seq(request.horizon)).await.map(|()| Vec::new()) };
    Ok(PurgeResponse { done: true, remaining: outcome.map_err(|e| host.refuse(&tablet, e))?, keeps_versions: false })
}
