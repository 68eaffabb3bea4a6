//! Alerts of sources and exports. An alert belongs to the connector's first table.

use common::time::Micros;
use common::version::RangeSet;
use protocol::catalog::{Alert, AlertKind, Catalog};
use protocol::connectors::{ConnectorState, ConnectorStatus};
use protocol::rpc::master::Command;
use std::collections::{BTreeMap, BTreeSet};

/// A shorter error raises no alert, because databases restart.
const GRACE_PERIOD_MS: u64 = 10_000;

/// Returns the commands that raise new alerts and resolve finished ones.
pub(super) fn check(catalog: &Catalog, now: Micros) -> Vec<Command> {
    let (trouble, mut errors, mut unwell) = (AlertKind::Connector, BTreeMap::<_, Vec<String>>::new(), BTreeSet::new());
    for status in ConnectorStatus::all(catalog, now) {
        let Some(table) = status.tables.first().and_then(|link| catalog.table(&link.table)) else { continue };
        unwell.extend((status.error.is_some() || status.state == ConnectorState::Starting).then_some(table.id));
        if let Some(error) = status.error.filter(|_| status.state == ConnectorState::Paused || status.failing_ms >= Some(GRACE_PERIOD_MS)) {
            errors.entry(table.id).or_default().push(format!("{}: {error}", status.id));
        }
    }
    let over = catalog.alerts.values().filter(|alert| alert.trouble == trouble && !unwell.contains(&alert.table));
    let new = errors.into_iter().filter(|(table, _)| !catalog.alerts.contains_key(&(*table, trouble)));
    let new = new.map(|(table, errors)| Alert {
        table,
        trouble,
        since: now,
        windows: RangeSet::all(),
        error: errors.join("; "),
        ..Alert::default()
    });
    let settled = over.map(|alert| Command::Settle { table: alert.table, trouble, since: alert.since });
    settled.chain(new.map(|alert| Command::Raise { alert })).collect()
}
