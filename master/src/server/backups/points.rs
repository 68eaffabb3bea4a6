//! The recording of restore points, while the next backup can be expected to have their versions.

use super::versions;
use crate::backup::cluster::{POLL_TIMEOUT, Recorder, Repository};
use crate::raft::Applied;
use crate::server::node::Node;
use crate::state::{ClusterState, Tablet, Versions};
use common::Result;
use common::ids::{Seq, TabletId};
use common::time::Micros;
use protocol::rpc::master::TabletState;
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Recording ends this long after the last backup. Tablets hold its versions no longer.
pub(super) const MAX_BACKUP_AGE: Duration = Duration::from_secs(7 * 86_400);
/// The limit on writing one point. A backup's cut waits for it.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a cut waits for the reports of tablets that are moving.
const REPORT_ATTEMPTS: u32 = 20;
const REPORT_DELAY: Duration = Duration::from_millis(100);

pub(super) async fn run(node: &Node) {
    let mut is_failing = false;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let outcome = record(node, false).await.1;
        if let Some(e) = outcome.as_ref().err().filter(|_| !is_failing) {
            tracing::warn!(error = %e, "cannot record a restore point; these times will not be restorable");
        }
        is_failing = outcome.is_err();
    }
}

/// The state of a backup's cut, and a time at which it was current. It ends the restore points of that backup.
pub(super) async fn cut_state(node: &Node) -> (Arc<Applied>, Micros) {
    for _ in 0..REPORT_ATTEMPTS {
        if reported_versions(node, &node.state().state).is_some() {
            break;
        }
        tokio::time::sleep(REPORT_DELAY).await;
    }
    let (cut, outcome) = record(node, true).await;
    if let Err(e) = outcome {
        tracing::warn!(error = %e, "cannot record the restore point of a backup");
    }
    cut
}

/// The seq that the owner of an open tablet has reported.
pub(super) fn reported_seq(node: &Node, id: TabletId, tablet: &Tablet) -> Option<Seq> {
    node.soft_state().report_on(id, tablet).filter(|report| report.state == TabletState::Open).map(|report| report.visible_seq)
}

fn reported_versions(node: &Node, state: &ClusterState) -> Option<Versions> {
    // No restore needs the version of a dropped table, which may be too damaged to open.
    Versions::of(state, |id, tablet| reported_seq(node, id, tablet).or(state.live_table(tablet.table).is_none().then_some(Seq::ZERO)))
}

/// Servers report at different times, so the reported versions could tear a commit.
async fn polled_versions(node: &Node, state: &ClusterState) -> Option<Versions> {
    let polled = versions::poll(&versions::client(node), state).await;
    Versions::of(state, |id, tablet| match state.live_table(tablet.table) {
        Some(_) => Some(polled.get(&tablet.table)?.as_ref().ok()?.lowest(&tablet.range)),
        None => Some(reported_seq(node, id, tablet).unwrap_or(Seq::ZERO)),
    })
}

async fn record(node: &Node, is_cut: bool) -> ((Arc<Applied>, Micros), Result<()>) {
    let mut slot = node.backups.recorder.lock().await;
    let (applied, now) = (node.state(), node.clock.now());
    let Some((term, location)) = node.leads_in().and_then(|term| Some((term, location(&applied.state, now)?))) else {
        *slot = None;
        return ((applied, now), Ok(()));
    };
    if slot.as_ref().is_none_or(|(known, recorder)| *known != term || recorder.location() != location) {
        match Repository::open(&location, node.backup_key_file()).await {
            Ok(repository) => *slot = Some((term, Recorder::new(repository, &node.cluster))),
            Err(e) => return ((applied, now), Err(e)),
        }
    }
    let Some((_, recorder)) = slot.as_mut().filter(|(_, recorder)| is_cut || recorder.is_ready(&applied.state, now)) else {
        return ((applied, now), Ok(()));
    };
    // The time comes last, so that the point has nothing later.
    let applied = node.state();
    let mut versions = reported_versions(node, &applied.state);
    if versions.as_ref().is_some_and(|reported| !recorder.has(&applied.state, reported)) {
        versions = tokio::time::timeout(POLL_TIMEOUT, polled_versions(node, &applied.state)).await.ok().flatten();
    }
    let now = node.clock.now();
    let write = async {
        match versions {
            Some(versions) if is_cut => recorder.record_cut(&applied.state, versions, now).await,
            Some(versions) => recorder.offer(&applied.state, versions, now).await,
            None => Ok(()),
        }
    };
    let written = tokio::time::timeout(WRITE_TIMEOUT, write).await;
    ((applied, now), written.unwrap_or_else(|_| Err(common::Error::deadline(format!("'{location}' does not respond")))))
}

/// The repository that gets points: that of the schedule, or else that of the newest backup if some table has a history.
fn location(state: &ClusterState, now: Micros) -> Option<String> {
    let backups = state.backups();
    let running = state.cluster_operations().find_map(|(_, operation)| operation.backup_location());
    let newest = backups.finished.last().map(|backup| backup.location.as_str());
    let location = match &backups.schedule {
        Some((schedule, _)) => (schedule.point_in_time && !schedule.paused).then_some(schedule.location.as_str()),
        None => running.or(newest).filter(|_| state.tables.values().any(|table| table.history().is_some())),
    }?;
    let is_owned = backups.repositories.iter().any(|known| known.location == location && known.ledger_error.is_none());
    let is_recent =
        running == Some(location) || backups.at(location).next_back().is_some_and(|last| now < last.begun_at.after(MAX_BACKUP_AGE));
    (is_owned && is_recent).then(|| location.to_owned())
}
