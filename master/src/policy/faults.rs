//! Diagnosis: describes the broken links of tablet servers, and why a tablet is not open.

use super::{Now, SoftState};
use crate::state::{ClusterState, Tablet};
use crate::timing::RECONNECT_GRACE;
use common::ids::{ServerId, TabletId};
use protocol::links::{Contact, Fault, FaultKind};
use protocol::rpc::master::{Assessment, TabletState};

/// The problem of a process whose store probe fails.
pub const LACKS_STORE: &str = "cannot write to the object store";

/// A tablet server as messages name it.
#[must_use]
pub fn server_name(id: ServerId, address: &str) -> String {
    format!("tablet server {id} at {address}")
}

/// The broken links of all tablet servers, and the timestamps that a fast clock has left.
#[must_use]
pub fn server_faults(state: &ClusterState, soft_state: &SoftState, now: Now) -> Vec<Fault> {
    let mut faults = Vec::from_iter(future_timestamps(state, soft_state));
    for (&id, server) in &state.servers {
        let has_tablets = soft_state.index.owned(id, server.incarnation) > 0;
        let mut add = |kind: FaultKind, problem: &str, fails_requests: bool| {
            faults.push(Fault { server: Some(id), fails_requests, ..kind.of(server_name(id, &server.address), problem) });
        };
        if !server.live {
            if soft_state.links.evicted().any(|evicted| evicted == (id, server.incarnation)) {
                add(FaultKind::StoreUnreachable, "has lost its tablets, because it could not write to the object store", false);
            }
        } else if soft_state.silence(id, server.incarnation, now) <= RECONNECT_GRACE {
            link_problems(soft_state, id).for_each(|(kind, problem)| add(kind, &problem, has_tablets));
        } else if soft_state.links.all_find(id, Contact::Answered) {
            add(FaultKind::BrokenLink, "does not reach the master leader, and serves without it", false);
        } else {
            add(FaultKind::BrokenLink, "does not reach the master leader, and no other server can take its tablets", has_tablets);
        }
    }
    faults
}

/// Names the table that is furthest ahead.
fn future_timestamps(state: &ClusterState, soft_state: &SoftState) -> Option<Fault> {
    let ahead = state.tablets.iter().filter_map(|(id, tablet)| {
        Some((soft_state.report_on(*id, tablet)?.storage?.future_timestamp?, &state.live_table(tablet.table)?.name))
    });
    let (until, table) = ahead.max()?;
    let problem = format!("was written under a clock that was ahead, and gives new cells the timestamp {until} until then");
    Some(FaultKind::WrongClock.of(format!("table {table}"), problem))
}

fn link_problems(soft_state: &SoftState, server: ServerId) -> impl Iterator<Item = (FaultKind, String)> {
    let store = soft_state.links.lack(server).store.then(|| (FaultKind::StoreUnreachable, LACKS_STORE.to_owned()));
    let gateways = match soft_state.links.missed_by(server).as_slice() {
        [] => None,
        [one] => Some(format!("cannot be reached by gateway {one}")),
        several => Some(format!("cannot be reached by gateways {}", several.join(", "))),
    };
    store.into_iter().chain(gateways.map(|problem| (FaultKind::BrokenLink, problem)))
}

/// What the leader tells a server about its links.
#[must_use]
pub fn assess(soft_state: &SoftState, server: ServerId, now: Now) -> Assessment {
    let problem = soft_state.links.is_evacuated(server).then(|| link_problems(soft_state, server).next()).flatten();
    Assessment { time: Some(now.wall), suspects_store: soft_state.links.suspects_store, unfit: problem.map(|(_, problem)| problem) }
}

/// Why a tablet is not open.
#[must_use]
pub fn wait_reason(state: &ClusterState, soft_state: &SoftState, id: TabletId, tablet: &Tablet, now: Now) -> String {
    let Some((server, incarnation)) = tablet.owner else {
        return match (tablet.procedure, tablet.waits_for_server(), state.unfenced(std::iter::once(tablet)).first()) {
            (Some(procedure), ..) => format!("procedure {procedure} has closed it"),
            (_, Some(server), _) => format!("its WAL is on the volume of tablet server {server}"),
            (.., Some(wal)) => format!("the leader has yet to fence or seal the WAL of tablet server {}", wal.server),
            _ if super::placement::candidates(state, soft_state).is_empty() => "no tablet server is live and not drained".into(),
            _ => "the leader has yet to commit its assignment".into(),
        };
    };
    match soft_state.report_on(id, tablet).map(|report| &report.state) {
        Some(TabletState::Opening) => format!("tablet server {server} is still opening it"),
        Some(TabletState::Open) => "the leader has yet to commit that it is open".into(),
        Some(TabletState::Closed) => format!("tablet server {server} has closed it"),
        Some(TabletState::Failed { reason }) => format!("tablet server {server} cannot open it: {reason}"),
        None => format!(
            "tablet server {server} has not begun to open it; its last report is {} ms old, and names version {} of {} of the assignments",
            soft_state.silence(server, incarnation, now).as_millis(),
            soft_state.report_of(server, incarnation).map_or(0, |seen| seen.report.order_version),
            state.version
        ),
    }
}
