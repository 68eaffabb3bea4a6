//! Input change tracker: maintains the pinned versions and pending windows that scheduling decisions depend on.
//!
//! The state is kept between ticks. No change is scanned twice, and tables whose inputs have not changed are skipped.
//!
//! A tick reads the catalog and the clock first, then the snapshots of the inputs, then their changes. Every watermark that it sees
//! is therefore covered by a later snapshot. The pending windows are those that changes between the published cursor and the pin
//! reach. That set is exact for all windows that were ever computed.

use super::change_scan::{InputChanges, SharedScans, TrackedInput, computed_since};
use super::confirm_ranges::{CandidateRanges, ReaderState};
use super::definition_cache::{CompiledDefinition, DefinitionCache};
use super::followed::{cursor, sees_expired_rows};
use super::input_versions::InputVersions;
use super::lookup_windows::LookupChanges;
use super::probe;
use super::referenced_tables::ReferencedTables;
use crate::plan::lookback;
use cluster_client::Cluster;
use common::Result;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use derived::artifact::{Artifact, Input, Strategy};
use derived::definition::OnChange;
use derived::due::{self, Decider, Decision};
use imbl::ordmap::DiffItem;
use protocol::catalog::{Catalog, FollowedInput};
use query::Sql;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

/// What lies between a published cursor and a pin.
#[derive(Clone, Debug)]
struct Scan {
    from: VersionMap,
    to: VersionMap,
    windows: RangeSet,
    /// Rows that came for windows which no change makes due.
    late_rows: u64,
}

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

/// Windows that this tick is the first to find dirty.
pub struct NewChanges {
    /// The derived table.
    pub table: TableId,
    /// Its windows that they reach.
    pub windows: RangeSet,
}

/// What one tick found.
pub struct Tick {
    /// Wall clock before anything was read.
    pub now: Micros,
    /// Tables, published versions, watermarks.
    pub catalog: Arc<Catalog>,
    /// The tables some fact of which is other than in the tick before; `None`: any may be.
    pub touched: Option<BTreeSet<String>>,
    /// What is new.
    pub news: Vec<NewChanges>,
}

/// Tracks the input changes of all definitions.
pub struct InputTracker {
    cluster: Arc<Cluster>,
    sql: Arc<Sql>,
    filters_changes: bool,
    /// As of the last tick.
    catalog: Arc<Catalog>,
    definitions: DefinitionCache,
    versions: InputVersions,
    /// The tables that data tests read.
    pub referenced: ReferencedTables,
    /// Monotonic: every change that was visible by then is taken into account.
    as_of: Duration,
    scans: HashMap<(TableId, TableId), Scan>,
    /// To be followed again: their inputs could not be read, or a run was under way.
    again: BTreeSet<String>,
    /// Why inputs of definitions could not be followed.
    lost: BTreeMap<String, String>,
    artifacts: BTreeMap<String, Arc<Artifact>>,
    earliest: BTreeMap<TableId, Micros>,
    pending: BTreeMap<(TableId, TableId), RangeSet>,
    pins: BTreeMap<(TableId, TableId), VersionMap>,
}

impl InputTracker {
    /// An empty tracker. Unless `filters_changes` is set, changed rows count even if their reader's SQL filters them out.
    #[must_use]
    pub fn new(cluster: Arc<Cluster>, sql: Arc<Sql>, filters_changes: bool) -> Self {
        Self {
            cluster,
            sql,
            filters_changes,
            catalog: Arc::default(),
            definitions: DefinitionCache::default(),
            versions: InputVersions::default(),
            referenced: ReferencedTables::default(),
            as_of: Duration::ZERO,
            scans: HashMap::new(),
            again: BTreeSet::new(),
            lost: BTreeMap::new(),
            artifacts: BTreeMap::new(),
            earliest: BTreeMap::new(),
            pending: BTreeMap::new(),
            pins: BTreeMap::new(),
        }
    }

    /// The definition of this table.
    #[must_use]
    pub fn compiled(&self, name: &str) -> Option<&Arc<CompiledDefinition>> {
        self.definitions.compiled.get(name)
    }

    /// The definitions as of the last tick.
    #[must_use]
    pub fn definitions(&self) -> &DefinitionCache {
        &self.definitions
    }

    /// Definitions that decode and whose inputs could be read.
    #[must_use]
    pub fn artifacts(&self) -> &BTreeMap<String, Arc<Artifact>> {
        &self.artifacts
    }

    /// Why a definition cannot be run.
    #[must_use]
    pub fn broken(&self, name: &str) -> Option<&String> {
        self.definitions.broken.get(name).or_else(|| self.lost.get(name))
    }

    /// See [`derived::due::Facts::earliest`].
    #[must_use]
    pub fn earliest(&self) -> &BTreeMap<TableId, Micros> {
        &self.earliest
    }

    /// See [`derived::due::Facts::pinned_watermarks`].
    #[must_use]
    pub fn watermarks(&self) -> &BTreeMap<TableId, Micros> {
        self.versions.watermarks()
    }

    /// See [`derived::due::Facts::pending`].
    #[must_use]
    pub fn pending(&self) -> &BTreeMap<(TableId, TableId), RangeSet> {
        &self.pending
    }

    /// The version of an input that a run of a derived table reads now.
    #[must_use]
    pub fn pin(&self, table: TableId, input: TableId) -> Option<&VersionMap> {
        self.pins.get(&(table, input))
    }

    /// Rows of an input past the cursor of a table that came for its [closed](Decision::closed) windows.
    #[must_use]
    pub fn late_rows(&self, table: TableId, input: TableId) -> u64 {
        self.scans.get(&(table, input)).map_or(0, |scan| scan.late_rows)
    }

    /// The results of the last poll of each input.
    #[must_use]
    pub fn versions(&self) -> &InputVersions {
        &self.versions
    }

    /// Monotonic: every change that was visible by then is taken into account.
    #[must_use]
    pub fn as_of(&self) -> Duration {
        self.as_of
    }

    /// Looks at what may have moved: at the catalog, and with `inputs` at tables that others write. Inputs of tables in `busy` are
    /// left as they were. `decisions` are those of the tick before.
    pub async fn collect(&mut self, busy: &BTreeSet<TableId>, inputs: bool, decisions: &Decider) -> Tick {
        let (now, as_of, catalog) = (self.cluster.clock().now(), self.cluster.clock().monotonic(), self.cluster.catalog());
        let (before, followed_until) = (std::mem::replace(&mut self.catalog, catalog.clone()), self.as_of);
        let renewed = !before.definitions.ptr_eq(&catalog.definitions) || !before.tables.is_same(&catalog.tables);
        if renewed {
            self.definitions.renew(&self.sql, &catalog).await;
            self.referenced.renew(&self.definitions, &catalog, now);
            self.forget();
        }
        let mut follow = if renewed { self.definitions.compiled.keys().cloned().collect() } else { self.moved(&before) };
        // What a loader calls complete is so only at a version that is fixed afterwards.
        let marks = before.watermarks == catalog.watermarks && before.ingesting == catalog.ingesting;
        let has_expired = self.versions.expire(&self.definitions, &follow, &before, &catalog);
        let polls = inputs || renewed || !marks || has_expired;
        follow.extend(self.referenced.poll(&self.cluster, &catalog, polls).await);
        if polls {
            follow.extend(self.poll(as_of).await);
        }
        follow.extend(self.again.iter().filter(|name| !self.is_busy(name, busy)).cloned());
        let lost: Vec<String> = self.lost.keys().cloned().collect();
        let news = self.follow_all(&follow, busy, decisions).await;
        if let Err(e) = self.refresh_earliest().await {
            tracing::warn!(error = %e, "cannot find the earliest row of an input");
            self.as_of = followed_until;
        }
        let same_artifacts = !renewed && self.lost.keys().eq(&lost);
        if !same_artifacts {
            let compiled = self.definitions.compiled.iter().filter(|(name, _)| !self.lost.contains_key(*name));
            self.artifacts = compiled.map(|(name, c)| (name.clone(), c.artifact.clone())).collect();
        }
        let earliest = std::mem::replace(&mut self.earliest, self.versions.earliest());
        let same = same_artifacts && marks && earliest == self.earliest;
        Tick { now, catalog, touched: same.then_some(follow), news }
    }

    fn is_busy(&self, name: &str, busy: &BTreeSet<TableId>) -> bool {
        self.catalog.definition(name).is_some_and(|d| busy.contains(&d.table))
    }

    /// The definitions whose due windows may differ from `before`: their refresh state changed, or an input has a new version.
    fn moved(&self, before: &Catalog) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for item in before.published.diff(&self.catalog.published) {
            let (id, has_moved) = match item {
                DiffItem::Add(id, _) | DiffItem::Remove(id, _) => (*id, true),
                DiffItem::Update { old, new } => (*new.0, old.1.version != new.1.version),
            };
            names.extend(self.catalog.table_by_id(id).map(|t| t.name.clone()));
            if has_moved {
                names.extend(self.definitions.readers_of(id).iter().cloned());
            }
        }
        names
    }

    /// Polls each input without windows. Returns the readers of the inputs that changed.
    async fn poll(&mut self, begun: Duration) -> BTreeSet<String> {
        let (mut names, mut as_of) = (BTreeSet::new(), begun);
        for (table, readers) in &self.definitions.unwindowed {
            let unknown = !self.versions.knows_earliest(table.id);
            // Nobody else asks for the earliest row, and to find it rows are read.
            let compiled = &self.definitions.compiled;
            let mut led = readers.iter().filter(|name| compiled.get(*name).is_some_and(|c| c.begins_with_its_inputs()));
            // A reader that follows no changes so far has yet to learn where to begin.
            let first = table.time_column.is_some() && led.any(|name| unknown || cursor(&self.catalog, name, table.id).is_none());
            match self.versions.poll(&self.cluster, &self.catalog, table, first).await {
                Ok(true) => names.extend(readers.iter().cloned()),
                Ok(false) => {}
                Err(e) => tracing::warn!(table = %table.name, error = %e, "cannot poll an input"),
            }
            as_of = as_of.min(self.versions.at(table.id));
        }
        self.as_of = as_of;
        names
    }

    /// Finds the earliest row again in the inputs whose changes did not tell it. This happens before any decision is made, because
    /// a table would count as fresh while windows before its known start are due.
    async fn refresh_earliest(&mut self) -> Result<()> {
        let compiled = &self.definitions.compiled;
        for (table, readers) in &self.definitions.unwindowed {
            let is_needed = || readers.iter().any(|name| compiled.get(name).is_some_and(|c| c.begins_with_its_inputs()));
            if self.versions.is_earliest_stale(table.id) && is_needed() {
                self.versions.refresh_earliest(&self.cluster, table).await?;
            }
        }
        Ok(())
    }

    async fn follow_all(&mut self, names: &BTreeSet<String>, busy: &BTreeSet<TableId>, decisions: &Decider) -> Vec<NewChanges> {
        let (mut news, mut scans, undecided) = (Vec::new(), SharedScans::default(), Decision::default());
        for name in names {
            self.again.remove(name);
            let Some(compiled) = self.definitions.compiled.get(name).cloned() else { continue };
            let is_busy = self.is_busy(name, busy);
            match self.follow(&compiled, is_busy, decisions.of(name).unwrap_or(&undecided), &mut scans).await {
                Ok(found) => {
                    self.lost.remove(name);
                    news.extend(found);
                    if is_busy {
                        self.again.insert(name.clone());
                    }
                }
                Err(e) => {
                    // Tried again at each tick, and told once.
                    if self.lost.get(name) != Some(&e.message) {
                        tracing::warn!(table = %name, error = %e, "cannot track input changes");
                    }
                    self.lost.insert(name.clone(), e.message);
                    self.again.insert(name.clone());
                }
            }
        }
        news
    }

    /// Turns what changed of a definition's inputs since its cursors into windows.
    async fn follow(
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
            let Some(newest) = compiled.artifact.fixed(table.id).cloned().or_else(|| self.newest(table)) else { continue };
            let cursor = cursor(&catalog, name, table.id);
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
        let known = self.scans.get(&key).filter(|scan| scan.from == cursor.cursor && to != cursor.cursor).cloned();
        let blank = || Scan { from: cursor.cursor.clone(), to: cursor.cursor.clone(), windows: RangeSet::empty(), late_rows: 0 };
        let mut scanned = Scanned { scan: known.unwrap_or_else(blank), new: RangeSet::empty(), lookups: false };
        if scanned.scan.to == to {
            return Ok(scanned);
        }
        if input.on_change == OnChange::Exact && sees_expired_rows(&self.catalog, key.0, table) {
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
        let Some(reported) = scans.times(&self.cluster, followed, between).await? else {
            return self.filtered(edge, followed, None, between, scans).await;
        };
        let computed = self.catalog.published(reader).map(|p| p.windows.subtract(pending)).unwrap_or_default();
        let at_rest = computed.union(&decision.failed);
        let reader_state = ReaderState { at_rest, closed: decision.closed.clone(), earliest: self.versions.begin(table.id) };
        let Some(candidates) = CandidateRanges::of(&compiled.artifact, input, &reported, &reader_state) else {
            return Ok(InputChanges::default().and(input, &reported));
        };
        Ok(self.filtered(edge, followed, Some(&candidates), between, scans).await?.and(input, &reported.subtract(&candidates.times)))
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

    /// Forgets what belongs to tables that are no more, and to inputs that nobody follows any more.
    fn forget(&mut self) {
        self.versions.forget(&self.catalog);
        let compiled = &self.definitions.compiled;
        self.lost.retain(|name, _| compiled.contains_key(name));
        self.again.retain(|name| compiled.contains_key(name));
        let inputs = compiled.values().flat_map(|c| c.artifact.inputs.iter().map(|i| (&c.artifact.name, &i.name)));
        let id = |name: &String| self.catalog.table(name).map(|t| t.id);
        let followed: HashSet<(TableId, TableId)> = inputs.filter_map(|(table, input)| Some((id(table)?, id(input)?))).collect();
        self.scans.retain(|key, _| followed.contains(key));
        self.pending.retain(|key, _| followed.contains(key));
        self.pins.retain(|key, _| followed.contains(key));
    }
}
