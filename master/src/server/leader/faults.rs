//! Fault reporting: lists partial failures for the status, the metrics and the log, and logs why tablets are not open.

use crate::policy::{server_faults, server_name, wait_reason, wal_replicas};
use crate::server::node::{Node, stopped};
use common::ids::{ServerId, TabletId};
use common::metrics::collect;
use parking_lot::Mutex;
use protocol::links::{Fault, FaultKind, GatewayLinks};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// A closed tablet is logged in this round of its wait, which is before requests give up, and then once a minute.
const FIRST_LOGGED_ROUND: u64 = 3;
const ROUNDS_PER_MINUTE: u64 = 60 / ROUND_INTERVAL.as_secs();
/// The most closed tablets that one round logs.
const MAX_LOGGED_TABLETS: usize = 10;

/// The partial failures that this leader knows of.
pub(in crate::server) fn list(node: &Node) -> Vec<Fault> {
    let (applied, now, group) = (node.state(), node.now(), node.control.group());
    let mut faults = node.links.faults(&group);
    faults.extend(server_faults(&applied.state, &node.soft_state(), now));
    let seals = node.fencing.seals.borrow().clone();
    faults.extend(wal_replicas::faults(&applied.state, &node.soft_state(), &seals));
    faults.extend(node.cluster_clock.faults(&group.name(node.id)));
    faults
}

/// Records a gateway's probes. Returns what it lacks although other gateways have it.
pub(in crate::server) fn record_gateway(node: &Node, report: GatewayLinks) -> Option<String> {
    let (applied, now) = (node.state(), node.now());
    node.cluster_clock.record(format!("gateway {}", report.name), report.wall);
    let missed = node.soft_state().record_links(&applied.state, report, now);
    let name = |id: ServerId| Some(server_name(id, &applied.state.servers.get(&id)?.address));
    let names: Vec<_> = missed.into_iter().filter_map(name).collect();
    (!names.is_empty()).then(|| format!("cannot reach {}", names.join(", ")))
}

/// Runs until the master stops.
pub(in crate::server) async fn run(node: Arc<Node>) {
    let known = Arc::new(Mutex::new(BTreeSet::<(FaultKind, String)>::new()));
    let exported = known.clone();
    let _metrics = collect(move |samples| {
        for kind in FaultKind::ALL {
            let count = exported.lock().iter().filter(|(found, _)| *found == kind).count();
            samples.gauge(
                "stele_partial_failures",
                "Processes with a broken link, a wrong clock or too little redundancy",
                &[("kind", kind.as_str())],
                count as f64,
            );
        }
    });
    let (mut stop, mut waits) = (node.stop.clone(), BTreeMap::new());
    while tokio::time::timeout(ROUND_INTERVAL, stopped(&mut stop)).await.is_err() {
        if node.leads_in().is_some() {
            let faults = list(&node);
            log_changes(&mut known.lock(), faults);
            log_closed_tablets(&node, &mut waits);
        } else {
            known.lock().clear();
            waits.clear();
        }
    }
}

fn log_changes(known: &mut BTreeSet<(FaultKind, String)>, faults: Vec<Fault>) {
    let before = std::mem::take(known);
    for Fault { kind, process, problem, .. } in faults {
        if !before.contains(&(kind, process.clone())) {
            tracing::warn!(kind = kind.as_str(), "{process} {problem}");
        }
        known.insert((kind, process));
    }
    for (kind, process) in before.difference(known) {
        tracing::info!(kind = kind.as_str(), process, "a partial failure has ended");
    }
}

/// `waits` counts the rounds for which each tablet has been closed.
fn log_closed_tablets(node: &Node, waits: &mut BTreeMap<TabletId, u64>) {
    let (applied, now) = (node.state(), node.now());
    let closed = applied.state.tablets.iter().filter(|(_, tablet)| !tablet.open);
    *waits = closed.map(|(id, _)| (*id, waits.get(id).map_or(1, |rounds| rounds + 1))).collect();
    for (id, _) in waits.iter().filter(|(_, rounds)| **rounds % ROUNDS_PER_MINUTE == FIRST_LOGGED_ROUND).take(MAX_LOGGED_TABLETS) {
        let Some(tablet) = applied.state.tablets.get(id) else { continue };
        let reason = wait_reason(&applied.state, &node.soft_state(), *id, tablet, now);
        tracing::warn!(tablet = id.0, table = tablet.table.0, closed_tablets = waits.len(), reason, "a tablet is not open");
    }
}
