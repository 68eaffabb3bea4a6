//! Reads of several tables at one cut, and reads that wait for earlier writes to reach derived tables.

use super::warnings::{self, Sees};
use crate::Cluster;
use boxed::boxed;
use common::ids::{Seq, TableId};
use common::schema::{Table, TableKind};
use common::version::VersionMap;
use common::{Error, Reason, Result};
use protocol::catalog::Catalog;
use protocol::catalog::cuts::{CutId, MAX_READ_LOSS, Proposal, ReadBounds, ReadCut, Track};
use protocol::connectors::captured::Owner;
use protocol::rpc::master::Command;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// How long a read waits for a common cut before it takes the newest versions, or for a stalled ancestor before it fails.
const SHORT_WAIT: Duration = Duration::from_secs(3);
/// How long a `strict` or `fresh` read waits before it fails.
const LONG_WAIT: Duration = Duration::from_secs(60);
/// How often a process asks for a hold. A read whose versions were replaced longer ago asks for one too, for the reads after it.
const HOLD_INTERVAL: Duration = Duration::from_millis(250);

/// How often a wait looks for tables that rest.
const WAKE_INTERVAL: Duration = Duration::from_millis(50);

/// Which cut a read takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CutLevel {
    /// The newest that its derived tables share. Without a recent one, it takes their newest versions and warns.
    #[default]
    Recent,
    /// Raw tables are read at the cut too. Without a common cut, the read fails.
    Strict,
    /// As `Strict`, at a cut with every write that was acknowledged before the read.
    Fresh,
}

impl CutLevel {
    /// The level of this name.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        [("recent", Self::Recent), ("strict", Self::Strict), ("fresh", Self::Fresh)]
            .into_iter()
            .find(|(name, _)| *name == text)
            .map(|found| found.1)
    }

    /// The options of a statement that writes, which must not read raw tables at an earlier cut.
    #[must_use]
    pub fn for_writes(self) -> CutOptions {
        CutOptions { level: if self == Self::Recent { self } else { Self::Fresh }, ..CutOptions::default() }
    }
}

/// What a client asks of the cut of a read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutOptions {
    /// The level.
    pub level: CutLevel,
    /// The earliest cut, or 0.
    pub min_cut: CutId,
    /// The versions of derived tables that its session has read lately.
    pub min_versions: Vec<(TableId, Seq)>,
    /// The tables that its transaction has pinned at another cut than the rest.
    pub missed: Vec<TableId>,
}

impl CutOptions {
    /// Whether the read fails without a common cut.
    #[must_use]
    pub fn is_binding(&self) -> bool {
        self.level != CutLevel::Recent || self.min_cut > 0
    }
}

/// The versions for one read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutRead {
    /// The cut for which all its derived tables stand, if it has looked for one and found it.
    pub cut: Option<CutId>,
    /// Other tables are read at their newest version.
    pub versions: BTreeMap<TableId, VersionMap>,
    /// The tables that do not stand for the cut.
    pub missed: Vec<TableId>,
    /// What the client must be told.
    pub warnings: Vec<String>,
}

impl Cluster {
    /// Finds the versions for a read of distinct `tables`. Those that are `pinned` have theirs.
    ///
    /// # Errors
    /// With [binding](CutOptions::is_binding) options, `FailedPrecondition` if a table is stalled or incomplete, and
    /// `DeadlineExceeded` if it is too slow.
    #[boxed]
    pub async fn read_cut(
        self: &Arc<Self>,
        tables: &[Arc<Table>],
        pinned: &(dyn Fn(TableId) -> bool + Sync),
        options: &CutOptions,
        sees: Sees<'_>,
    ) -> Result<CutRead> {
        let derived = tables.iter().filter(|table| table.kind == TableKind::Derived).count();
        let open: Vec<Arc<Table>> = tables.iter().filter(|table| !pinned(table.id)).cloned().collect();
        let mut read = match derived {
            1.. if options.is_binding() => self.find_cut(&open, options, Some(sees)).await?,
            2.. => self.find_cut(&open, options, None).await?,
            _ => CutRead::default(),
        };
        let catalog = self.catalog();
        for table in tables {
            let is_missed = read.missed.contains(&table.id) || options.missed.contains(&table.id);
            let missed = is_missed.then(|| warnings::missed_cut(&catalog, table, sees));
            read.warnings.extend(warnings::incomplete(&catalog, table).or(missed).or_else(|| {
                // A binding read has found an exact version, whatever has stopped since.
                warnings::stopped_or_broken(&catalog, table, sees).filter(|_| !options.is_binding() || table.kind != TableKind::Derived)
            }));
        }
        if let Some(warning) = read.warnings.first().filter(|_| options.is_binding()) {
            return Err(not_ready(warning.clone()));
        }
        read.warnings.extend(tables.iter().filter_map(|table| warnings::missed_rows(&catalog, table, sees)));
        if options.level == CutLevel::Fresh {
            read.warnings.extend(tables.iter().filter_map(|table| warnings::being_replaced(&catalog, table, sees)));
        }
        Ok(read)
    }

    /// Finds the cut of a transaction, which may read any of `tables`. It does not wait for those that are far behind.
    ///
    /// # Errors
    /// `Unavailable` if a `fresh` read cannot reach a tablet or the masters.
    pub async fn transaction_cut(self: &Arc<Self>, tables: &[Arc<Table>], options: &CutOptions) -> Result<CutRead> {
        self.find_cut(tables, options, None).await
    }

    /// Keeps later reads of these tables and their ancestors from going below their present versions.
    ///
    /// # Errors
    /// `Unavailable` if the masters do not answer.
    pub async fn raise_read_floors(&self, tables: &[TableId]) -> Result<()> {
        let catalog = self.catalog();
        // Once all tables are exact at the newest cut, no read has a reason to take an earlier one.
        let is_settled =
            |table: &TableId| catalog.cuts.at(Track::Rows(*table), catalog.cuts.newest()).is_some_and(|span| span.contents.is_exact());
        if catalog.cuts.nodes.keys().all(is_settled) {
            return Ok(());
        }
        let nodes = catalog.cuts.lineage(tables, &|_| true).into_iter();
        let floors =
            nodes.filter_map(|node| Some((node.table, catalog.published(node.table)?.version)).filter(|new| new.1 > node.read_floor));
        self.propose(Proposal { read_floors: floors.collect(), ..Proposal::default() }).await
    }

    /// Asks those of `tables` to catch up that may be resting for a target lag.
    ///
    /// # Errors
    /// `Unavailable` if the masters do not answer.
    pub async fn wake(&self, tables: &[TableId]) -> Result<()> {
        let catalog = self.catalog();
        let relaxed = catalog.cuts.relaxed();
        let rests = |id: &TableId| relaxed.contains(id) && catalog.cuts.node(*id).is_some_and(|node| node.wanted < node.pending);
        self.propose(Proposal { wanted: tables.iter().copied().filter(rests).collect(), ..Proposal::default() }).await
    }

    /// Keeps `tables` [awake](Self::wake) during a wait for them.
    pub async fn awaiting<T>(&self, tables: &[TableId], wait: impl Future<Output = T>) -> T {
        let wake = async {
            loop {
                // The wait has its own deadline, and its own error.
                let _ = self.wake(tables).await;
                tokio::time::sleep(WAKE_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            done = wait => done,
            never = wake => never,
        }
    }

    async fn propose(&self, proposal: Proposal) -> Result<()> {
        if proposal.is_empty() { Ok(()) } else { self.submit(Command::Cuts(Box::new(proposal))).await.map(drop) }
    }

    /// With `binding`, it waits until all tables are exact at one cut, or fails.
    async fn find_cut(self: &Arc<Self>, tables: &[Arc<Table>], options: &CutOptions, binding: Option<Sees<'_>>) -> Result<CutRead> {
        if tables.iter().all(|table| table.kind != TableKind::Derived) {
            return Ok(CutRead::default());
        }
        let (started, began) = (Instant::now(), self.clock().now());
        if options.is_binding() {
            self.await_nodes(tables, options.min_cut).await?;
        }
        let fresh = if options.level == CutLevel::Fresh { self.cut_of_all_writes(tables).await? } else { 0 };
        let mut catalog = self.catalog();
        let (ids, min_versions) = (self.members(&catalog, tables, options), options.min_versions.iter().copied().collect());
        let bounds = ReadBounds { began, min_cut: options.min_cut.max(fresh), min_versions: &min_versions };
        let (mut next_hold, relaxed) = (started, catalog.cuts.relaxed());
        loop {
            let found = catalog.cuts.read(&ids, bounds);
            let missed: Vec<TableId> =
                ids.iter().copied().filter(|id| !found.spans.get(id).is_some_and(|span| span.contents.is_exact())).collect();
            let keeps_up = |id: &TableId| match relaxed.contains(id) {
                true => options.is_binding(),
                false => catalog.cuts.stands_for(*id, began) > Some(began.before(MAX_READ_LOSS)),
            };
            let waits = match binding {
                Some(sees) => check_progress(&catalog, &missed, &found, started.elapsed(), sees).map(|()| !missed.is_empty())?,
                None => started.elapsed() < SHORT_WAIT && missed.iter().any(|id| !found.spans.contains_key(id) && keeps_up(id)),
            };
            let is_ageing = || found.spans.values().filter_map(|span| span.replaced_at).any(|at| at.after(HOLD_INTERVAL) < began);
            if if waits { next_hold <= Instant::now() } else { is_ageing() && self.may_ask_for_hold() } {
                self.ask_for_hold(
                    ids.iter().copied().filter(|id| catalog.cuts.node(*id).is_some() && (binding.is_some() || keeps_up(id))).collect(),
                );
                next_hold = Instant::now() + HOLD_INTERVAL;
            }
            if !waits {
                let versions = found.spans.iter().map(|(id, span)| (*id, span.contents.version.clone())).collect();
                return Ok(CutRead { cut: missed.is_empty().then_some(found.cut), versions, missed, warnings: Vec::new() });
            }
            if options.is_binding() {
                self.wake(&ids).await?;
            }
            catalog = self.catalog_within(catalog, next_hold).await;
        }
    }

    /// The next catalog, or this one at the deadline.
    async fn catalog_within(&self, known: Arc<Catalog>, deadline: Instant) -> Arc<Catalog> {
        match timeout_at(deadline, self.catalog_after(known.version)).await {
            Ok(next) if next.version > known.version => return next,
            // The watch has ended.
            _ => tokio::time::sleep_until(deadline).await,
        }
        known
    }

    /// The tables that are read at the cut. A read that allows staleness takes what the read replicas have.
    fn members(&self, catalog: &Catalog, tables: &[Arc<Table>], options: &CutOptions) -> Vec<TableId> {
        let is_member = |table: &&Arc<Table>| match table.kind {
            TableKind::Derived if catalog.published(table.id).is_some_and(|state| state.resyncing) => false,
            TableKind::Derived => options.is_binding() || self.relaxed.is_none() || table.spec.read_replicas.is_none(),
            _ => options.level != CutLevel::Recent && catalog.cuts.last(Track::Rows(table.id)).is_some(),
        };
        tables.iter().filter(is_member).map(|table| table.id).collect()
    }

    /// Waits until this process knows `min_cut`, and a runner has declared the present inputs of the tables and their ancestors.
    async fn await_nodes(&self, tables: &[Arc<Table>], min_cut: CutId) -> Result<()> {
        let (deadline, mut catalog) = (Instant::now() + SHORT_WAIT, self.catalog());
        let ids: Vec<TableId> = tables.iter().filter(|table| catalog.definition(&table.name).is_some()).map(|table| table.id).collect();
        loop {
            let follows = |table: TableId, input: TableId| {
                catalog.published(table).is_some_and(|state| state.inputs.iter().any(|f| f.input == input))
            };
            let is_declared = ids.iter().all(|id| catalog.cuts.node(*id).is_some())
                && catalog
                    .cuts
                    .lineage(&ids, &|_| true)
                    .iter()
                    .all(|node| node.dependencies.inputs.iter().all(|input| follows(node.table, *input)));
            match is_declared {
                true if min_cut <= catalog.cuts.newest() => return Ok(()),
                _ if Instant::now() < deadline => catalog = self.catalog_within(catalog, deadline).await,
                true => return Err(Error::invalid(format!("cut {min_cut} does not exist: pass one that this cluster has returned"))),
                false => {
                    return Err(Error::unavailable("the tables have no cut: start a gateway that runs derived tables"));
                }
            }
        }
    }

    /// A cut with all acknowledged writes to the raw ones among `tables` and their ancestors. Only runners add a source's checkpoints.
    async fn cut_of_all_writes(&self, tables: &[Arc<Table>]) -> Result<CutId> {
        let (catalog, ids) = (self.catalog(), Vec::from_iter(tables.iter().map(|table| table.id)));
        let inputs = catalog.cuts.lineage(&ids, &|_| true).into_iter().flat_map(|node| &node.dependencies.inputs);
        let all: BTreeSet<&TableId> = inputs.chain(ids.iter().filter(|id| catalog.cuts.last(Track::Rows(**id)).is_some())).collect();
        // Other views read at this cut too, and must not get a part of a commit.
        let all: BTreeSet<TableId> = all.into_iter().copied().collect();
        let all = if self.has_two_phase_commits() { catalog.cuts.connected(all) } else { all };
        let mut raw: Vec<Arc<Table>> = all.into_iter().filter_map(|id| catalog.table_by_id(id)).cloned().collect();
        raw.retain(|table| table.kind != TableKind::Derived && Owner::of(&catalog, &table.name).is_none());
        let (owners, mut versions) = (Self { connection: self.connection.clone(), relaxed: None }, Vec::new());
        for (id, snapshot) in owners.snapshots(&raw, None).await {
            versions.extend(Some((id, snapshot?.version)).filter(|(id, version)| !catalog.cuts.includes(*id, version)));
        }
        let outdated = outdated(&self.catalog(), &ids);
        self.propose(Proposal { versions, outdated, ..Proposal::default() }).await?;
        Ok(self.catalog().cuts.newest())
    }

    fn may_ask_for_hold(&self) -> bool {
        let mut last = self.last_hold.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= HOLD_INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }

    /// Reads do not wait for the masters.
    fn ask_for_hold(self: &Arc<Self>, tables: Vec<TableId>) {
        if tables.len() > 1 {
            let cluster = self.clone();
            tokio::spawn(async move { timeout(SHORT_WAIT, cluster.propose(Proposal { read: tables, ..Proposal::default() })).await });
        }
    }
}

/// The tables and ancestors that still count as exact, because no runner has yet reported their new definition or their backfill.
fn outdated(catalog: &Catalog, tables: &[TableId]) -> Vec<TableId> {
    let is_outdated = |table: &TableId| {
        catalog.published(*table).is_some_and(|state| !state.forced.intersect(&state.windows).is_empty())
            && catalog.cuts.at(Track::Rows(*table), catalog.cuts.newest()).is_some_and(|span| span.contents.is_exact())
    };
    catalog.cuts.lineage(tables, &|_| true).into_iter().map(|node| node.table).filter(is_outdated).collect()
}

/// Fails if a binding read has no reason to wait any longer for the `missed` tables.
fn check_progress(catalog: &Catalog, missed: &[TableId], found: &ReadCut, waited: Duration, sees: Sees<'_>) -> Result<()> {
    for table in missed.iter().map(|id| catalog.table_by_id(*id)) {
        let table = table.filter(|table| table.kind != TableKind::Derived || catalog.definition(&table.name).is_some());
        let table = table.ok_or_else(|| Error::unavailable("a table of this read was dropped or replaced: run it again"))?;
        if let Some(why) = warnings::stopped(catalog, table, sees) {
            return Err(not_ready(why));
        }
        if waited >= SHORT_WAIT && found.spans.contains_key(&table.id) {
            return Err(not_ready(warnings::missed_cut(catalog, table, sees)));
        }
        if waited >= LONG_WAIT {
            return Err(Error::deadline(format!("after {} s, {}", LONG_WAIT.as_secs(), warnings::missed_cut(catalog, table, sees))));
        }
    }
    Ok(())
}

fn not_ready(why: String) -> Error {
    Error::refused(format!("{why}, or read at the cut `recent`")).with_reason(Reason::ObjectNotInPrerequisiteState)
}
