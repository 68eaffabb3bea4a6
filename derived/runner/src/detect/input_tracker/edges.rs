//! Pins the inputs of one definition, and turns their changes since its cursors into windows.

use super::{InputTracker, NewChanges, Scan};
use crate::detect::change_scan::{InputChanges, SharedScans, TrackedInput, computed_since};
use crate::detect::confirm_ranges::{CandidateRanges, ReaderState};
use crate::detect::definition_cache::CompiledDefinition;
use crate::detect::followed::{cursor, sees_expired_rows};
use crate::detect::lookup_windows::LookupChanges;
use crate::detect::probe;
use crate::plan::lookback;
use common::Result;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::version::{RangeSet, VersionMap};
use derived::artifact::{Input, Strategy};
use derived::definition::OnChange;
use derived::due::{self, Decision};
use protocol::catalog::FollowedInput;
use std::collections::HashMap;
use std::sync::Arc;

/// The dependency of one derived table on one input.
struct InputEdge<'a> {
    key: (TableId, TableId),
    compiled: &'a CompiledDefinition,
    input: &'a Input,
    table: &'a Arc<Table>,
    cursor: &'a FollowedInput,
    /// Of the tick before.
    decision: &'a Decision,
}

/// A scan that was brought up to a pin.
struct Scanned {
    scan: Scan,
    /// Windows that no earlier tick had seen.
    new: RangeSet,
    /// Whether a lookup query must find further windows.
    lookups: bool,
}

impl InputTracker {
    /// Turns what changed of a definition's inputs since its cursors into windows.
    pub(super) async fn follow(
        &mut self,
        compiled: &CompiledDefinition,
        busy: bool,
        decision: &Decision,
        scans: &mut SharedScans,
    ) -> Result<Vec<NewChanges>> {
        let (catalog, name) = (self.catalog.clone(), &compiled.artifact.name);
        let Some(own) = catalog.table(name).map(|t| t.id) else { return Ok(Vec::new()) };
        let (mut lookups, mut found, mut pins) = (LookupChanges::default(), Vec::new(), HashMap::new());
        for input in &compiled.artifact.inputs {
            let Some(table) = catalog.table(&input.name) else { continue };
            let key = (own, table.id);
            let cursor = cursor(&catalog, name, table.id);
            let at_cut = self.targets.all().get(&own).and_then(|target| match target.cut {
                Some(_) => target.inputs.get(&table.id).map(|span| &span.contents.version),
                None => self.pins.get(&key).or(cursor.map(|followed| &followed.cursor)),
            });
            let Some(newest) = compiled.artifact.fixed(table.id).or(at_cut).cloned().or_else(|| self.newest(table)) else { continue };
            let to = match (cursor, self.scans.get(&key)) {
                (Some(cursor), Some(scan)) if busy && scan.from == cursor.cursor => scan.to.clone(),
                // Its run has just been published: what came since is looked at when it has ended here too.
                (Some(cursor), _) if busy => cursor.cursor.clone(),
                // Another runner has polled later, or the input is a clone that is not there yet. A captured table has the empty version
                // until its first checkpoint is polled.
                (Some(cursor), _) if newest.is_empty() || newest.is_behind(&cursor.cursor) => cursor.cursor.clone(),
                _ => newest,
            };
            self.pins.insert(key, to.clone());
            pins.insert(table.id, to.clone());
            let Some(cursor) = cursor else {
                // Nothing was computed yet, or everything is due by force.
                self.scans.remove(&key);
                self.pending.remove(&key);
                continue;
            };
            let edge = InputEdge { key, compiled, input, table, cursor, decision };
            found.push((key, self.scan(&edge, to, &mut lookups, scans).await?));
        }
        let reached = match found.iter().any(|(_, s)| s.lookups) {
            true => lookups.windows(&self.sql, &compiled.artifact, pins).await?,
            false => RangeSet::empty(),
        };
        let reached = lookback::with_first_window(&compiled.artifact, catalog.published(own), reached);
        let mut news = Vec::new();
        for (key, Scanned { mut scan, mut new, lookups }) in found {
            if lookups {
                scan.windows = scan.windows.union(&reached);
                new = reached.clone();
            }
            if !new.is_empty() {
                news.push(NewChanges { table: key.0, windows: new });
            }
            self.pending.insert(key, scan.windows.clone());
            self.scans.insert(key, scan);
        }
        Ok(news)
    }

    fn newest(&self, table: &Table) -> Option<VersionMap> {
        match self.versions.pin(table.id) {
            Some(pin) if table.kind != TableKind::Derived => Some(pin.clone()),
            None if table.kind != TableKind::Derived => None,
            _ => Some(VersionMap::whole(self.catalog.published(table.id).map(|p| p.version).unwrap_or_default())),
        }
    }

    async fn scan(
        &mut self,
        edge: &InputEdge<'_>,
        to: VersionMap,
        lookups: &mut LookupChanges,
        scans: &mut SharedScans,
    ) -> Result<Scanned> {
        let InputEdge { key, compiled, input, table, cursor, decision } = *edge;
        // Windows that stayed pending at the cursor would be due for ever, because no run would move that cursor.
        let known = self.scans.get(&key).filter(|scan| scan.from == cursor.cursor && to != cursor.cursor);
        // A new hold can move a target back.
        let known = known.filter(|scan| scan.to == to || !to.is_behind(&scan.to)).cloned();
        let blank = || Scan { from: cursor.cursor.clone(), to: cursor.cursor.clone(), windows: RangeSet::empty(), late_rows: 0 };
        let mut scanned = Scanned { scan: known.unwrap_or_else(blank), new: RangeSet::empty(), lookups: false };
        if scanned.scan.to == to {
            return Ok(scanned);
        }
        // A search for changes would hold up this loop, and cost as much as the delta that it might save.
        let is_busy = self.streaming.contains(&key.0) && compiled.artifact.window.is_none() && compiled.artifact.timing.schedule.is_none();
        if input.on_change == OnChange::Exact && (is_busy || sees_expired_rows(&self.catalog, key.0, table)) {
            (scanned.new, scanned.scan.windows) = (RangeSet::all(), RangeSet::all());
        } else if input.on_change == OnChange::Exact {
            let followed = TrackedInput { table, input, columns: compiled.columns(&input.name) };
            let between = (&scanned.scan.to, &to);
            let (changed, leading) = match LookupChanges::applies_to(&compiled.artifact, input) {
                true => lookups.changed(&self.cluster, &compiled.artifact, &followed, between).await?,
                false => (self.changed(edge, &followed, &scanned.scan.windows, between, scans).await?, false),
            };
            self.versions.lower_earliest(table.id, changed.earliest);
            scanned.lookups = leading;
            if !leading {
                scanned.scan.late_rows += changed.rows_for(&compiled.artifact, input, &decision.closed);
                let read_until = decision.read_until.get(&input.name).copied();
                scanned.new = due::pending(&compiled.artifact, input, &changed.times, read_until, &cursor.dirty);
                scanned.scan.windows = scanned.scan.windows.union(&scanned.new);
            }
        }
        scanned.scan.to = to;
        Ok(scanned)
    }

    /// What changed of an input, as exactly as it matters to a reader of which the `pending` windows are due already.
    async fn changed(
        &self,
        edge: &InputEdge<'_>,
        followed: &TrackedInput<'_>,
        pending: &RangeSet,
        between: (&VersionMap, &VersionMap),
        scans: &mut SharedScans,
    ) -> Result<InputChanges> {
        let InputEdge { key: (reader, _), compiled, input, table, decision, .. } = *edge;
        if let Some(changed) = self.changed_ahead(edge, between.0, between.1) {
            return Ok(changed);
        }
        let reported = scans.times(&self.cluster, followed, between).await?;
        let expired = due::expired_changes(&compiled.artifact, &self.catalog, reported.as_ref(), self.cluster.clock().now());
        let Some(reported) = reported else {
            return Ok(self.filtered(edge, followed, None, between, scans).await?.and(input, &expired));
        };
        let computed = self.catalog.published(reader).map(|p| p.windows.subtract(pending)).unwrap_or_default();
        let at_rest = computed.union(&decision.failed);
        let reader_state = ReaderState { at_rest, closed: decision.closed.clone(), earliest: self.versions.begin(table.id) };
        let Some(candidates) = CandidateRanges::of(&compiled.artifact, input, &reported, &reader_state) else {
            return Ok(InputChanges::default().and(input, &reported));
        };
        let unconfirmed = reported.subtract(&candidates.times).union(&expired);
        Ok(self.filtered(edge, followed, Some(&candidates), between, scans).await?.and(input, &unconfirmed))
    }

    /// The changes without the rows that the reader's SQL filters out, where filtering may save a run. Readers share the first,
    /// unfiltered scan, and most changes reach only windows that are due anyway.
    async fn filtered(
        &self,
        edge: &InputEdge<'_>,
        followed: &TrackedInput<'_>,
        candidates: Option<&CandidateRanges>,
        between: (&VersionMap, &VersionMap),
        scans: &mut SharedScans,
    ) -> Result<InputChanges> {
        let InputEdge { key: (reader, _), compiled, input, .. } = *edge;
        let changed = scans.changed(&self.cluster, followed, candidates, between).await?;
        let reached = compiled.artifact.dirty(input, &changed.times);
        let is_computed = self.catalog.published(reader).is_some_and(|p| !p.windows.intersect(&reached).is_empty());
        if self.filters_changes
            && is_computed
            && compiled.has_change_filter(&self.sql, &input.name).await
            && let Some(filtered) = probe::filter_changes(&self.sql, &compiled.artifact, followed, candidates, between).await?
        {
            // Where the reader begins does not depend on its conditions.
            return Ok(InputChanges { earliest: changed.earliest, ..filtered });
        }
        Ok(changed)
    }

    /// What changed of a derived input in `(from, to]` at most, where that reaches no window that its reader has computed: all of those
    /// are due whichever rows it was, so no tablet need be asked. `None`: it may reach one.
    fn changed_ahead(&self, edge: &InputEdge<'_>, from: &VersionMap, to: &VersionMap) -> Option<InputChanges> {
        let InputEdge { key: (reader, _), compiled, input, table, .. } = *edge;
        // A run writes rows of its own windows, unless it folds them into those of others.
        let is_cut = input.time.as_ref().is_some_and(|time| time.windows.is_some());
        let folds = matches!(self.definitions.compiled.get(&table.name)?.artifact.strategy, Strategy::Merge(_));
        if !is_cut || folds || compiled.artifact.window.is_none() {
            return None;
        }
        let times = input.changes(&computed_since(&self.catalog, table.id, from, to)?);
        let reached = compiled.artifact.dirty(input, &times);
        let is_ahead = reached.intersect(&self.catalog.published(reader)?.windows).is_empty();
        is_ahead.then(|| InputChanges { earliest: times.ranges().first().map(|range| range.0), times, written: Vec::new() })
    }
}
