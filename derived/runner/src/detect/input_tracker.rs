//! Input change tracker: maintains the pinned versions and pending windows that scheduling decisions depend on.
//!
//! The state is kept between ticks. No change is scanned twice, and tables whose inputs have not changed are skipped.
//!
//! A tick reads the catalog and the clock first, then the snapshots of the inputs, then their changes. Every watermark that it sees
//! is therefore covered by a later snapshot. The pending windows are those that changes between the published cursor and the pin
//! reach. That set is exact for all windows that were ever computed.

mod edges;

use super::change_scan::SharedScans;
use super::definition_cache::{CompiledDefinition, DefinitionCache, UnwindowedInput};
use super::followed::cursor;
use super::input_versions::{InputVersions, Snapshots};
use super::polls::{Poll, Polls};
use super::referenced_tables::ReferencedTables;
use super::targets::{self, Moment, Targets};
use cluster_client::Cluster;
use common::Result;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use derived::artifact::Artifact;
use derived::due::Loads;
use derived::due::{Decider, Decision};
use imbl::ordmap::DiffItem;
use protocol::catalog::Catalog;
use protocol::catalog::cuts::{OPEN, Track};
use protocol::connectors::captured;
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
    /// Whether inputs are pinned at cuts. Otherwise they are pinned at their newest versions.
    uses_cuts: bool,
    /// Whether the catalog has only the definitions that one updater needs.
    pub is_partial: bool,
    /// The tables that follow a stream of writes by deltas.
    pub streaming: BTreeSet<TableId>,
    /// The polls that cuts include.
    pub polls: Polls,
    /// The cut of each table.
    pub targets: Targets,
    /// The last poll whose changes are taken into account.
    followed: Poll,
    ticks: u64,
    /// See [`Poll::declarations`].
    declarations: u64,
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
            uses_cuts: false,
            is_partial: false,
            streaming: BTreeSet::new(),
            polls: Polls::default(),
            targets: Targets::default(),
            followed: Poll::default(),
            ticks: 0,
            declarations: 0,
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

    /// See [`derived::due::Facts::loads`].
    #[must_use]
    pub fn loads(&self) -> &Loads {
        &self.followed.loads
    }

    /// Sets whether inputs are pinned at cuts. The caller then has to propose those.
    pub fn use_cuts(&mut self, uses_cuts: bool) {
        if std::mem::replace(&mut self.uses_cuts, uses_cuts) != uses_cuts {
            (self.catalog, self.polls, self.targets) = Default::default();
        }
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
        self.followed.as_of
    }

    /// Looks at what may have moved: at the catalog, and with `inputs` at tables that others write. Inputs of tables in `busy` are
    /// left as they were. `decisions` are those of the tick before.
    pub async fn collect(&mut self, busy: &BTreeSet<TableId>, inputs: bool, decisions: &Decider) -> Tick {
        let (now, as_of, catalog) = (self.cluster.clock().now(), self.cluster.clock().monotonic(), self.cluster.catalog());
        let (before, followed_until) = (std::mem::replace(&mut self.catalog, catalog.clone()), self.followed.clone());
        self.ticks += 1;
        let renewed = self.definitions.needs_renewal(&before, &catalog, as_of);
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
        self.declarations += u64::from(!marks);
        self.polls.follow(&catalog.cuts);
        if polls {
            follow.extend(self.poll(now, as_of).await);
        }
        self.followed = self.polls.at(OPEN).cloned().unwrap_or_default();
        follow.extend(self.again.iter().filter(|name| !self.is_busy(name, busy)).cloned());
        if self.uses_cuts {
            follow.extend(self.retargeted(&before, now));
            self.update_targets(&follow, now, decisions);
        }
        let lost: Vec<String> = self.lost.keys().cloned().collect();
        let news = self.follow_all(&follow, busy, decisions).await;
        if let Err(e) = self.refresh_earliest().await {
            tracing::warn!(error = %e, "cannot find the earliest row of an input");
            self.followed.as_of = followed_until.as_of;
        }
        let same_artifacts = !renewed && self.lost.keys().eq(&lost);
        if !same_artifacts {
            let compiled = self.definitions.compiled.iter().filter(|(name, _)| !self.lost.contains_key(*name));
            self.artifacts = compiled.map(|(name, c)| (name.clone(), c.artifact.clone())).collect();
        }
        let earliest = std::mem::replace(&mut self.earliest, self.versions.earliest());
        let same = same_artifacts && marks && self.followed.declarations == followed_until.declarations && earliest == self.earliest;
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
    async fn poll(&mut self, now: Micros, begun: Duration) -> BTreeSet<String> {
        let (mut names, mut as_of) = (BTreeSet::new(), begun);
        let tables = self.definitions.unwindowed.iter().map(|input| input.table.clone()).chain(self.inputs_of_others()).collect();
        let mut snapshots = self.versions.take_snapshots(&self.cluster, &self.catalog, tables).await;
        for UnwindowedInput { table, readers, readers_without_start } in &self.definitions.unwindowed {
            // Only a reader that follows no changes so far has yet to learn where to begin. Finding the earliest row reads rows.
            let is_new = |name: &String| !self.versions.knows_earliest(table.id) || cursor(&self.catalog, name, table.id).is_none();
            let first = readers_without_start.iter().any(is_new) && table.time_column.is_some();
            match self.versions.poll(&self.cluster, &self.catalog, table, first, &mut snapshots).await {
                Ok(true) => names.extend(readers.iter().cloned()),
                Ok(false) => {}
                Err(e) => tracing::warn!(table = %table.name, error = %e, "cannot poll an input"),
            }
            as_of = as_of.min(self.versions.at(table.id));
        }
        let (watermarks, ingesting) = (self.versions.watermarks().clone(), self.catalog.ingesting.iter().copied().collect());
        let poll =
            Poll { tick: self.ticks, as_of, loads: Arc::new(Loads { time: now, watermarks, ingesting }), declarations: self.declarations };
        let mut versions = self.versions_for_cut(&snapshots);
        versions.extend(snapshots.rest());
        self.polls.add(poll, versions, &self.catalog.cuts);
        names
    }

    /// The polled versions of the raw tables that some definition follows. The tables of a source are all at one checkpoint.
    fn versions_for_cut(&self, snapshots: &Snapshots) -> Vec<(TableId, VersionMap)> {
        let version = |table: &Arc<Table>| {
            if snapshots.is_captured(table) {
                Some((table.id, captured::Versions::of(&self.catalog, &table.name).published.unwrap_or_default()))
            } else {
                Some((table.id, self.versions.pin(table.id)?.clone()))
            }
        };
        self.definitions.followed_raw.iter().filter(|_| self.uses_cuts).filter_map(version).collect()
    }

    /// The tables of the cuts that an updater's own table does not read. A cut without their versions could have a part of a commit.
    fn inputs_of_others(&self) -> Vec<Arc<Table>> {
        if !(self.is_partial && self.uses_cuts && self.cluster.has_two_phase_commits()) {
            return Vec::new();
        }
        let raw =
            self.catalog.tables.iter().filter(|table| table.kind == TableKind::Raw && self.definitions.readers_of(table.id).is_empty());
        raw.filter(|table| self.catalog.cuts.last(Track::Rows(table.id)).is_some()).cloned().collect()
    }

    /// The definitions whose target may differ from that in `before`.
    fn retargeted(&self, before: &Catalog, now: Micros) -> Vec<String> {
        let (nodes, read) = targets::moved(&before.cuts, &self.catalog.cuts);
        let scheduled = self.definitions.scheduled.iter().filter(|(table, artifact)| self.targets.is_scheduled(*table, artifact, now));
        let tables = nodes.into_iter().chain(self.targets.waiting()).chain(scheduled.map(|(table, _)| *table));
        let names = tables.filter_map(|table| self.catalog.table_by_id(table)).map(|table| &table.name);
        names.chain(read.iter().flat_map(|table| self.definitions.readers_of(*table))).cloned().collect()
    }

    fn update_targets(&mut self, names: &BTreeSet<String>, now: Micros, decisions: &Decider) {
        let (at, undecided) =
            (Moment { tick: self.ticks, now, catalog: &self.catalog, polls: &self.polls, versions: &self.versions }, Decision::default());
        for name in names {
            if let Some((table, compiled)) = self.catalog.table(name).zip(self.definitions.compiled.get(name)) {
                self.targets.update(at, table.id, &compiled.artifact, decisions.of(name).unwrap_or(&undecided));
            }
        }
    }

    /// Finds the earliest row again in the inputs whose changes did not tell it. This happens before any decision is made, because
    /// a table would count as fresh while windows before its known start are due.
    async fn refresh_earliest(&mut self) -> Result<()> {
        for UnwindowedInput { table, readers_without_start, .. } in &self.definitions.unwindowed {
            if !readers_without_start.is_empty() && self.versions.is_earliest_stale(table.id) {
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

    /// Forgets what belongs to tables that are no more, and to inputs that nobody follows any more.
    fn forget(&mut self) {
        self.versions.forget(&self.catalog);
        let compiled = &self.definitions.compiled;
        self.targets.retain(|table| self.catalog.table_by_id(table).is_some_and(|table| compiled.contains_key(&table.name)));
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
