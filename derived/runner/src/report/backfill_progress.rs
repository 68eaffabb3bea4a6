//! Backfill progress: counts the published windows of a backfill, and ends a backfill whose remaining windows cannot be computed.

use common::time::Micros;
use common::version::RangeSet;
use derived::Artifact;
use derived::due::{self, Decider, Decision};
use protocol::catalog::{Catalog, Definition, RefreshState};
use protocol::rpc::master::{Command, RunCommand};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use utoipa::ToSchema;

/// A backfill under way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackfillStatus {
    /// The number of windows in the backfill. 1 for a table without windows.
    pub windows: u64,
    /// The number of those windows that are published.
    pub done: u64,
    /// Whether downstream tables wait until all windows are published. They do not wait while this table is paused or out of retries.
    #[serde(default)]
    #[schema(required = true)]
    pub holds_downstream: bool,
    /// When the backfill started.
    pub since: String,
}

impl BackfillStatus {
    /// How far a table's backfill is; `None`: there is none, or what is left of it is never computed.
    #[must_use]
    pub fn of(artifact: &Artifact, published: &RefreshState, catalog: &Catalog, now: Micros) -> Option<Self> {
        let backfill = published.backfill.as_ref()?;
        let asked = backfill.windows.subtract(&lost(artifact, published, catalog, now));
        let count = |times: &RangeSet| match &artifact.window {
            Some(w) => w.windows.align_out(times).ranges().iter().map(|(start, end)| w.windows.count(*start, *end)).sum(),
            None => u64::from(!times.is_empty()),
        };
        let left = asked.intersect(&published.forced);
        // Incomplete windows may be postponed, so they count only once they are published.
        let grid = artifact.window.as_ref().filter(|_| !artifact.timing.eager);
        let certain = grid.map_or_else(|| left.clone(), |w| left.intersect(&w.windows.align_in(&published.complete)));
        let done: u64 = count(&asked).saturating_sub(count(&left));
        let (holds_downstream, since) = (backfill.hold, backfill.since.to_rfc3339());
        (!left.is_empty()).then(|| Self { windows: done + count(&certain), done, holds_downstream, since })
    }
}

/// The orders that take windows out of backfills: those that wait for the watermark, and in the end those that no run computes.
#[must_use]
pub fn given_up(catalog: &Catalog, artifacts: &BTreeMap<String, Arc<Artifact>>, decisions: &Decider, now: Micros) -> Vec<Command> {
    let order = |definition: &Arc<Definition>| {
        let (artifact, published) = (artifacts.get(&definition.name)?, catalog.published(definition.table)?);
        let backfill = published.backfill.as_ref()?;
        let windows = match BackfillStatus::of(artifact, published, catalog, now) {
            None => lost(artifact, published, catalog, now),
            Some(_) => postponed(artifact, published, decisions.of(&definition.name)?, now)
                .filter(|windows| catalog.ingesting.is_empty() && !windows.intersect(&backfill.windows).is_empty())?,
        };
        Some(Command::OrderRuns { name: definition.name.clone(), order: RunCommand::GiveUp { windows } })
    };
    catalog.definitions.values().filter_map(order).collect()
}

/// Incomplete windows beyond the watermark. They are published if the table was eager, or had shorter windows.
fn postponed(artifact: &Artifact, published: &RefreshState, decision: &Decision, now: Micros) -> Option<RangeSet> {
    let first = decision.beyond_watermark.filter(|_| decision.held_by.is_empty())?;
    let complete = artifact.window.as_ref()?.windows.align_in(&published.complete.intersect(&RangeSet::of(Micros::MIN, now)));
    Some(RangeSet::of(first.start, Micros::MAX).subtract(&complete))
}

/// Windows that no run computes any more, whoever asks for it.
fn lost(artifact: &Artifact, published: &RefreshState, catalog: &Catalog, now: Micros) -> RangeSet {
    let Some(window) = &artifact.window else { return RangeSet::empty() };
    let start = window.kept_from(now).max(window.start.map(|start| window.windows.floor(start)));
    let early = start.map_or_else(RangeSet::empty, |start| RangeSet::of(Micros::MIN, start));
    due::frozen(artifact, catalog, now).union(&artifact.kept(&published.windows)).union(&early)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::compiled;
    use common::ids::{Seq, TableId};
    use protocol::catalog::Backfill;

    const FILES: [(&str, &str); 2] = [
        ("sources/events.yaml", "name: raw.events\nkey: [user_id: string, at: timestamp]\ncolumns: {cents: int64}\ntime_column: at\n"),
        (
            "derived/days.yaml",
            "name: app.days\nwindow: {every: day}\ntime_column: day\nkeep: 2 days\nkey: {partition: [day], unique: [day]}\nsql: select at::date as day, count(*) as n from raw.events group by 1\n",
        ),
    ];

    #[test]
    fn windows_whose_rows_have_gone_are_not_waited_for() {
        let compiled = compiled(&FILES);
        let artifact = compiled.artifacts().next().unwrap();
        let day = |n: i64| Micros(n * 86_400_000_000);
        let with = |forced| RefreshState {
            table: TableId(1),
            version: Seq(1),
            windows: RangeSet::of(day(0), day(10)),
            complete: RangeSet::of(day(0), day(10)),
            forced,
            backfill: Some(Backfill { windows: RangeSet::of(day(0), day(10)), hold: false, since: Micros(0) }),
            ..RefreshState::default()
        };
        let status = |until: i64| BackfillStatus::of(artifact, &with(RangeSet::of(day(0), day(until))), &Catalog::default(), day(10));
        assert_eq!(status(10).map(|s| (s.windows, s.done)), Some((2, 0)));
        assert_eq!(status(9).map(|s| (s.windows, s.done)), Some((2, 1)));
        assert!(status(8).is_none());
        let text = String::new;
        let definition = Definition {
            name: artifact.name.clone(),
            table: TableId(1),
            document: text(),
            fingerprint: text(),
            paused: false,
            applied_at: Micros(0),
        };
        let mut catalog = Catalog::default();
        catalog.definitions.insert(artifact.name.clone(), Arc::new(definition));
        let artifacts = BTreeMap::from([(artifact.name.clone(), Arc::new(artifact.clone()))]);
        let mut ended = |until: i64| {
            catalog.published.insert(TableId(1), Arc::new(with(RangeSet::of(day(0), day(until)))));
            given_up(&catalog, &artifacts, &Decider::default(), day(10))
        };
        assert!(ended(9).is_empty(), "it goes on");
        let ended = ended(8);
        let is_whole = |windows: &RangeSet| windows.covers(day(0), day(8)) && !windows.meets(day(8), day(9));
        assert!(matches!(&ended[..], [Command::OrderRuns { order: RunCommand::GiveUp { windows }, .. }] if is_whole(windows)), "{ended:?}");
    }
}
