//! Consistent comparison snapshot: finds versions of two tables that were computed from the same input rows.
//!
//! Raw inputs keep changing while tables are compared. Both tables must be fresh, so they reflect all changes up to some moment.
//! Windows that later changes reach, up to the compared versions, are excluded. For an environment that reads clones, that moment
//! is the time of its apply. Windows before the start of a sample are excluded too.

use cluster_client::Cluster;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use common::{Error, Result};
use derived::artifact::{Artifact, Input};
use protocol::catalog::Catalog;
use runner::Runner;
use runner::detect::change_scan::{TrackedInput, changed};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long to wait for the tables to reflect all changes so far.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// Versions of two tables that were computed from the same input rows, except in some windows.
pub struct ComparableVersions {
    /// The catalog that has both versions.
    pub catalog: Arc<Catalog>,
    /// Windows that were not.
    pub moved: RangeSet,
}

/// Waits until these tables have followed all changes so far.
///
/// # Errors
/// `FailedPrecondition`, saying why they cannot be compared.
pub async fn comparable_versions(cluster: &Arc<Cluster>, runner: &Arc<Runner>, tables: [&Arc<Table>; 2]) -> Result<ComparableVersions> {
    let upstream = UpstreamTables::of(&cluster.catalog(), tables)?;
    let mut before = Vec::new();
    for table in upstream.raw.iter().chain(upstream.derived.iter().map(|(table, _)| table)) {
        match upstream.derived.iter().find_map(|(_, artifact)| artifact.fixed(table.id)) {
            Some(version) => before.push((table, version.clone())),
            None if table.kind != TableKind::Derived => before.push((table, cluster.snapshot(table).await?)),
            None => {}
        }
    }
    let derived: Vec<_> = upstream.derived.iter().map(|(table, _)| table.name.as_str()).collect();
    let lagging = runner.lagging(&derived, CATCH_UP_TIMEOUT).await;
    if let Some(stale) = derived.iter().find_map(|name| lagging.iter().find(|t| t.table == *name)) {
        return Err(Error::refused(format!(
            "'{}' is {}: its rows were computed from other versions of its inputs; compare again when it has caught up",
            stale.table, stale.state
        )));
    }
    let catalog = cluster.catalog();
    let (mut moved, mut names) = (RangeSet::empty(), Vec::new());
    for (table, before) in &before {
        let after = cluster.snapshot(table).await?;
        if *before != after {
            names.push(table.name.as_str());
            let reached = upstream.reached(cluster, table, (before, &after)).await?;
            let of_both = tables.iter().filter_map(|t| reached.get(t.name.as_str()));
            moved = of_both.fold(moved, |all, windows| all.union(windows));
        }
    }
    if moved.covers(Micros::MIN, Micros::MAX) {
        let names = names.join(", ");
        return Err(Error::refused(format!("{names} changed meanwhile, which may affect any row: try again")));
    }
    let unsampled = upstream.spread(|artifact| artifact.sample_from().map_or_else(RangeSet::empty, |from| RangeSet::of(Micros::MIN, from)));
    let moved = tables.iter().filter_map(|t| unsampled.get(t.name.as_str())).fold(moved, |all, windows| all.union(windows));
    if moved.covers(Micros::MIN, Micros::MAX) {
        return Err(Error::refused("any row may depend on windows that a sample omits: apply the whole environment again"));
    }
    Ok(ComparableVersions { catalog, moved })
}

/// Two tables and all of their ancestors.
struct UpstreamTables {
    /// Definitions, inputs first.
    derived: Vec<(Arc<Table>, Artifact)>,
    raw: Vec<Arc<Table>>,
}

impl UpstreamTables {
    fn of(catalog: &Catalog, tables: [&Arc<Table>; 2]) -> Result<Self> {
        let (mut upstream, mut seen) = (Self { derived: Vec::new(), raw: Vec::new() }, BTreeSet::new());
        tables.into_iter().try_for_each(|table| upstream.add(catalog, table, &mut seen))?;
        Ok(upstream)
    }

    fn add(&mut self, catalog: &Catalog, table: &Arc<Table>, seen: &mut BTreeSet<TableId>) -> Result<()> {
        if !seen.insert(table.id) {
            return Ok(());
        }
        if table.kind != TableKind::Derived {
            self.raw.push(table.clone());
            return Ok(());
        }
        let definition =
            catalog.definition(&table.name).ok_or_else(|| Error::refused(format!("'{}' has no active definition", table.name)))?;
        let artifact = Artifact::from_document(&definition.document)?.placed(&table.name, |input| {
            catalog.resolve(definition.environment(), input).map_or_else(|| input.to_owned(), |t| t.name.clone())
        })?;
        for input in artifact.inputs.iter().filter_map(|i| catalog.table(&i.name)) {
            self.add(catalog, input, seen)?;
        }
        self.derived.push((table.clone(), artifact));
        Ok(())
    }

    /// The windows of each definition that changes of one table reach.
    async fn reached(
        &self,
        cluster: &Arc<Cluster>,
        origin: &Arc<Table>,
        (from, to): (&VersionMap, &VersionMap),
    ) -> Result<BTreeMap<&str, RangeSet>> {
        let columns: Vec<String> = origin.arrow_schema().fields().iter().map(|f| f.name().clone()).collect();
        let mut first = BTreeMap::new();
        for (_, artifact) in &self.derived {
            if let Some(input) = artifact.input(&origin.name) {
                let times = changed(cluster, &TrackedInput { table: origin, input, columns: &columns }, from, to).await?.times;
                first.insert(&artifact.name, artifact.dirty(input, &times));
            }
        }
        Ok(self.spread(|artifact| first.remove(&artifact.name).unwrap_or_default()))
    }

    /// Some windows of each definition, and those that they reach of its readers.
    fn spread(&self, mut own: impl FnMut(&Artifact) -> RangeSet) -> BTreeMap<&str, RangeSet> {
        let mut reached: BTreeMap<&str, RangeSet> = BTreeMap::new();
        for (table, artifact) in &self.derived {
            let through = |input: &Input| Some(artifact.dirty(input, &input.changes(reached.get(input.name.as_str())?)));
            let mut windows = artifact.inputs.iter().filter_map(through).fold(own(artifact), |all, more| all.union(&more));
            if let Some(&(first, _)) = windows.ranges().first().filter(|_| artifact.reads_itself()) {
                windows = RangeSet::of(first, Micros::MAX);
            }
            reached.insert(&table.name, windows);
        }
        reached
    }
}
