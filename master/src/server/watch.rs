use super::node::{Node, stopped};
use crate::state::{self, ClusterState};
use common::{Error, Result};
use protocol::catalog::{CatalogChanges, StageWorker};
use protocol::rpc::Json;
use protocol::rpc::master::WatchRequest;
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::Status;

/// The minimum time between two messages, so that a burst of changes is sent as one.
const MIN_SEND_INTERVAL: Duration = Duration::from_millis(5);
/// Extra time between messages for each tablet, because the watcher indexes all tablets again if one has changed.
const SEND_INTERVAL_PER_TABLET: Duration = Duration::from_micros(2);
/// How often leadership is confirmed while nothing changes. It bounds how long a partitioned master keeps gateways on a stale
/// catalog.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The minimum time between two comparisons of the stage workers, each of which visits all servers.
const STAGE_WORKERS_INTERVAL: Duration = Duration::from_millis(250);

/// The list of stage workers that a watcher has, and when it was last compared. The list travels with any message of the watch.
#[derive(Default)]
struct SentStageWorkers(Option<(Vec<StageWorker>, Instant)>);

impl SentStageWorkers {
    /// The current list, if the watcher does not have it.
    fn update(&mut self, node: &Node) -> Option<Vec<StageWorker>> {
        if self.0.as_ref().is_some_and(|(_, compared)| compared.elapsed() < STAGE_WORKERS_INTERVAL) {
            return None;
        }
        let applied = node.state();
        let current = node.soft_state().stage_workers(&applied.state);
        let changed = self.0.as_ref().is_none_or(|(sent, _)| *sent != current).then(|| current.clone());
        self.0 = Some((current, Instant::now()));
        changed
    }
}

/// Sends what changes in the catalog, or the part of it that was asked for, whenever it is newer than what the caller knows, until
/// either side ends.
pub(super) async fn serve(node: Arc<Node>, request: WatchRequest, down: mpsc::Sender<Result<Json, Status>>) {
    let end = tokio::select! {
        end = follow(&node, &request, &down) => end,
        () = down.closed() => return,
    };
    if let Err(e) = end {
        let _ = down.send(Err(e.into())).await;
    }
}

async fn follow(node: &Node, request: &WatchRequest, down: &mpsc::Sender<Result<Json, Status>>) -> Result<()> {
    let over = || Error::unavailable("this master is shutting down");
    let mut known = request.known;
    let mut applied = node.applied.clone();
    let mut stop = node.stop.clone();
    node.read_index.confirm_leadership().await?;
    // The catalog follows from the state, so one of this version is this one, whoever has sent it.
    let mut sent = Some(node.state()).filter(|now| now.state.version == known);
    let mut workers = SentStageWorkers::default();
    keep_alive(node, known, workers.update(node), down).await?;
    loop {
        let newer = tokio::select! {
            () = stopped(&mut stop) => return Err(over()),
            newer = applied.wait_for(|a| a.state.version > known) => Some(newer.map_err(|_| over())?.clone()),
            () = tokio::time::sleep(LEADER_CHECK_INTERVAL) => None,
        };
        let Some(newer) = newer else {
            node.read_index.confirm_leadership().await?;
            keep_alive(node, known, workers.update(node), down).await?;
            continue;
        };
        known = newer.state.version;
        let changes = {
            let before = sent.as_ref().map(|sent| shown(&sent.state, request));
            state::catalog_changes(before.as_deref(), &shown(&newer.state, request))
        };
        let indexed = if changes.tablets.is_empty() { 0 } else { newer.state.tablets.len() };
        let stage_workers = workers.update(node);
        send(node, CatalogChanges { stage_workers, ..changes }, down).await?;
        let burst = MIN_SEND_INTERVAL + SEND_INTERVAL_PER_TABLET * u32::try_from(indexed).unwrap_or(u32::MAX);
        sent = Some(newer);
        tokio::time::sleep(burst).await;
    }
}

/// Sends a change without a new version.
async fn keep_alive(
    node: &Node,
    known: u64,
    stage_workers: Option<Vec<StageWorker>>,
    down: &mpsc::Sender<Result<Json, Status>>,
) -> Result<()> {
    send(node, CatalogChanges { base: Some(known), version: known, stage_workers, ..CatalogChanges::default() }, down).await
}

async fn send(node: &Node, changes: CatalogChanges, down: &mpsc::Sender<Result<Json, Status>>) -> Result<()> {
    let message = Json::of(&CatalogChanges { cluster: Some(node.cluster.as_str().into()), ..changes })?;
    down.send(Ok(message)).await.map_err(|_| Error::unavailable("the watcher has disconnected"))
}

/// What of a state was asked for.
fn shown<'a>(state: &'a ClusterState, request: &WatchRequest) -> Cow<'a, ClusterState> {
    match &request.only {
        None => Cow::Borrowed(state),
        Some(table) => Cow::Owned(state::upstream_state(state, table)),
    }
}
