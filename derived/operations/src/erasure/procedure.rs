//! The erasure procedure: delete, recompute, purge, verify.
//!
//! An interrupted erasure starts again at the first step, and skips the tables that it has purged. The order matters:
//!
//! 1. Derived tables need the old images of deleted rows, so no table is purged before its readers have caught up.
//! 2. Clones share SSTables, so obsolete files are swept only after all tables are purged.
//! 3. Reads fill the disk caches, so these are emptied after the old SSTables are out of use.

use super::propagation::{Horizons, Propagation, closed_windows};
use super::receipt::{self, Erasure, ErasureState};
use super::remains::{self, Leftovers};
use super::scope::{DerivedTable, Scope};
use super::{derived_rows, exports, raw_rows};
use cluster_client::Cluster;
use common::ids::ServerId;
use common::schema::Table;
use common::version::VersionMap;
use common::{Error, Result};
use derived::due::TableClock;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use protocol::catalog::{Tablet, table_state};
use protocol::rpc::master::{Command, Reply};
use runner::report::time_requests;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The polls after which the receipt shows a wait.
const POLLS_BEFORE_NOTICE: u64 = 8;
/// Tablets that are rewritten at once.
const CONCURRENT_PURGES: usize = 4;
/// Tablets whose folders are swept at once.
const CONCURRENT_SWEEPS: usize = 32;

/// One attempt to execute an erasure.
pub(super) struct Procedure<'a> {
    cluster: &'a Arc<Cluster>,
    id: u64,
}

impl<'a> Procedure<'a> {
    pub(super) fn new(cluster: &'a Arc<Cluster>, id: u64) -> Self {
        Self { cluster, id }
    }

    /// Runs all steps. The erasure stays open if one fails, or if the verification finds new rows or copies.
    pub(super) async fn execute(&self) -> Result<()> {
        let outcome = self.steps().await;
        if let Err(e) = &outcome {
            self.waiting_for(Some(format!("a retry after this error: {e}"))).await?;
        }
        outcome
    }

    async fn steps(&self) -> Result<()> {
        self.update(|erasure| erasure.started = true).await?;
        let scope = self.delete_raw_rows().await?;
        self.enter(ErasureState::Recomputing).await?;
        self.drop_environments(&scope).await?;
        let horizons = self.recompute(&scope).await?;
        exports::deliver(self.cluster, &scope).await?;
        self.enter(ErasureState::Purging).await?;
        for table in scope.tables() {
            self.purge_table(&table, &horizons[&table.id]).await?;
        }
        // Later copies are made from purged files. Earlier ones have appeared once the master has nothing pending.
        self.wait_for_master().await?;
        if !self.covers_all_tables()? {
            return Ok(());
        }
        let mut leftovers = self.delete_files(&scope).await?;
        for table in scope.tables() {
            // Another attempt would not help if the runs of a table keep computing these rows.
            if scope.derived.iter().any(|derived| derived.table.id == table.id && derived.has_declared_subject) {
                if self.exists(&table) && raw_rows::has_erased(self.cluster, &table, self.id).await? {
                    leftovers.recomputed.push(table.name.clone());
                }
            } else if self.has_rows(&table).await? {
                return Ok(());
            }
        }
        self.finish(&scope, &leftovers).await
    }

    fn erasure(&self) -> Result<Erasure> {
        receipt::find(&self.cluster.catalog(), self.id)
    }

    async fn update(&self, change: impl Fn(&mut Erasure)) -> Result<()> {
        receipt::update(self.cluster, self.id, change).await.map(drop)
    }

    async fn enter(&self, state: ErasureState) -> Result<()> {
        self.update(|erasure| (erasure.state, erasure.waiting_for) = (state, None)).await
    }

    async fn waiting_for(&self, what: Option<String>) -> Result<()> {
        self.update(|erasure| erasure.waiting_for.clone_from(&what)).await
    }

    /// Whether a table has rows to delete. All purges are then void, because other tables may be derived from those rows.
    async fn has_rows(&self, table: &Arc<Table>) -> Result<bool> {
        let found = self.exists(table) && raw_rows::has_erased(self.cluster, table, self.id).await?;
        if found {
            self.update(|erasure| erasure.tables.iter_mut().for_each(|table| table.purged = false)).await?;
        }
        Ok(found)
    }

    fn exists(&self, table: &Table) -> bool {
        self.cluster.catalog().tables.stored(table.id).is_some()
    }

    /// The first step. Returns the scope that it has worked on.
    pub(super) async fn delete_raw_rows(&self) -> Result<Scope> {
        let scope = Scope::of(&self.cluster.catalog(), &self.erasure()?)?;
        self.update(|erasure| scope.hold_histories(erasure)).await?;
        for table in &scope.raw {
            if self.has_rows(table).await? {
                let deleted = raw_rows::delete(self.cluster, table, self.id).await?;
                self.update(|erasure| erasure.table(table).rows_deleted += deleted).await?;
            }
        }
        Ok(scope)
    }

    async fn drop_environments(&self, scope: &Scope) -> Result<()> {
        for environment in &scope.detached {
            self.update(|erasure| _ = erasure.dropped_environments.insert(environment.clone())).await?;
            self.cluster.submit(Command::DropEnvironment { environment: environment.clone() }).await?;
        }
        Ok(())
    }

    async fn recompute(&self, scope: &Scope) -> Result<Horizons> {
        let mut horizons = Horizons::new();
        for table in &scope.raw {
            horizons.insert(table.id, self.raw_horizon(table).await?);
        }
        for derived in &scope.derived {
            let table = &derived.table;
            self.wait_for_runs(derived, &horizons).await?;
            if self.has_rows(table).await? {
                let deleted = derived_rows::delete(self.cluster, derived, self.id).await?;
                self.update(|erasure| erasure.table(table).rows_deleted += deleted).await?;
            }
            derived_rows::delete_stale_state(self.cluster, derived).await?;
            // In a table that reads itself, each run can make the next window due.
            loop {
                let version = self.cluster.snapshot(table).await?;
                if horizons.insert(table.id, version.clone()) == Some(version) || !derived.artifact.reads_itself() {
                    break;
                }
                self.wait_for_runs(derived, &horizons).await?;
            }
        }
        Ok(horizons)
    }

    /// A version of a raw table after the deletes. The source of a captured table must publish it first.
    async fn raw_horizon(&self, table: &Table) -> Result<VersionMap> {
        let horizon = self.cluster.latest_version(table).await?;
        while Some(self.cluster.snapshot(table).await?).is_some_and(|version| !version.is_empty() && version.is_behind(&horizon)) {
            self.waiting_for(Some(format!("the source of {} to publish a checkpoint: see `stele source list`", table.name))).await?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(horizon)
    }

    async fn wait_for_runs(&self, derived: &DerivedTable, horizons: &Horizons) -> Result<()> {
        let (name, mut propagation) = (&derived.table.name, Propagation::default());
        let began = self.cluster.clock().now();
        for polls in 0_u64.. {
            let catalog = self.cluster.catalog();
            let definition = catalog.definition(name).filter(|d| d.table == derived.table.id && d.fingerprint == derived.fingerprint);
            let state = definition.and_then(|definition| catalog.published(definition.table));
            let state = state.ok_or_else(|| Error::refused(format!("the definition of {name} has changed")))?;
            // The deletes have not seen the subjects' expired rows, whose results the table may still have.
            let (has_expired, now) = (TableClock::of(&derived.artifact, &catalog).has_rows_expired_by(began), self.cluster.clock().now());
            if !has_expired && propagation.is_done(state, horizons, &closed_windows(&derived.artifact, &catalog, now)) {
                break;
            }
            // A request opens a schedule only until the table has caught up, and its runner may not have seen the deletes by then.
            let reopens = derived.artifact.timing.schedule.is_some() && polls % POLLS_BEFORE_NOTICE == 0;
            if reopens || has_expired {
                time_requests::request(self.cluster, &[state.table], if reopens { now } else { began }).await?;
            }
            self.cluster.wake(&[state.table]).await?;
            if polls == POLLS_BEFORE_NOTICE {
                self.waiting_for(Some(format!("{name} to catch up: see `stele derived status {name}`"))).await?;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.waiting_for(None).await
    }

    /// Rewrites all tablets of a table. The successors of tablets that split or merge meanwhile are rewritten too.
    async fn purge_table(&self, table: &Table, horizon: &VersionMap) -> Result<()> {
        if self.erasure()?.table(table).purged {
            return Ok(());
        }
        // An index can have entries of rows that have expired, so it is built again. Its tablets are deleted like those of a dropped table.
        let indexes = self.cluster.catalog().tables.indexes_of(table.id).map(|index| index.id).collect();
        self.cluster.rebuild_indexes(indexes, false).await?;
        // The purge also removes what a shorter retention hides, so that change can no longer be taken back.
        if self.cluster.catalog().tables.stored(table.id).is_some_and(|table| table.grace.is_some()) {
            self.cluster.submit(Command::EndGracePeriod { table: table.id }).await?;
        }
        self.cluster.raise_read_floors(&[table.id]).await?;
        let mut purged = BTreeSet::new();
        loop {
            let mut left = self.cluster.catalog().tablets_of(table.id).to_vec();
            let was_split = left.len() > 1;
            left.retain(|tablet| purged.insert(tablet.id));
            if left.is_empty() {
                return self.update(|erasure| (erasure.table(table).purged, erasure.table(table).was_split) = (true, was_split)).await;
            }
            let purges = stream::iter(left).map(|tablet| self.purge_tablet(tablet, horizon));
            purges.buffer_unordered(CONCURRENT_PURGES).try_collect::<()>().await?;
        }
    }

    async fn purge_tablet(&self, tablet: Tablet, horizon: &VersionMap) -> Result<()> {
        let overlapping = horizon.entries().iter().filter(|(range, _)| range.intersect(&tablet.range).is_some());
        let seq = overlapping.map(|(_, seq)| *seq).max().unwrap_or_default();
        match self.cluster.purge_tablet(&tablet, seq).await {
            Err(_) if self.cluster.catalog().tablets.get(tablet.id).is_none() => Ok(()),
            outcome => outcome,
        }
    }

    /// Whether no affected table or environment has appeared since this attempt began.
    fn covers_all_tables(&self) -> Result<bool> {
        let mut erasure = self.erasure()?;
        let scope = Scope::of(&self.cluster.catalog(), &erasure)?;
        Ok(scope.detached.is_empty() && scope.tables().iter().all(|table| erasure.table(table).purged))
    }

    async fn delete_files(&self, scope: &Scope) -> Result<Leftovers> {
        self.waiting_for(Some("tablet servers to delete old WAL segments and SSTables, which takes about a minute".into())).await?;
        let servers = self.cluster.catalog().servers.clone();
        let purges: Vec<_> = servers.values().map(|server| self.cluster.purge_server(server)).collect();
        let purged = try_join_all(purges).await?;
        let is_versioned = purged.iter().any(|server| server.keeps_versions);
        let mut files: Vec<_> = purged.into_iter().flat_map(|server| server.remaining).collect();
        let catalog = self.cluster.catalog();
        let tablets: Vec<Tablet> = scope.tables().iter().flat_map(|table| catalog.tablets_of(table.id)).cloned().collect();
        let sweeps = stream::iter(tablets).map(|tablet| async move { self.cluster.sweep_tablet(&tablet).await });
        files.extend(sweeps.buffer_unordered(CONCURRENT_SWEEPS).try_concat().await?);
        let mut missed_servers = self.wait_for_master().await?;
        missed_servers.extend(self.cluster.catalog().servers.keys());
        missed_servers.retain(|server| !servers.contains_key(server));
        let split_tables = self.erasure()?.tables.iter().filter(|table| table.was_split).map(|table| table.id).collect();
        Ok(Leftovers { files, missed_servers, is_versioned, recomputed: Vec::new(), split_tables })
    }

    /// Waits until no table is being copied, and the master has deleted obsolete tablets. Returns the stopped tablet servers.
    async fn wait_for_master(&self) -> Result<Vec<ServerId>> {
        loop {
            match self.cluster.submit(Command::ListLeftovers).await? {
                Reply::Leftovers { pending: 0, stopped_servers } => return Ok(stopped_servers),
                _ => self.waiting_for(Some("running clones and backups, and the deletion of dropped tablets".into())).await?,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn finish(&self, scope: &Scope, leftovers: &Leftovers) -> Result<()> {
        // The error of a failed run may quote the subject's rows.
        let tables = scope.tables();
        let redactions = table_state::redactions(&self.cluster.catalog(), |id| tables.iter().any(|table| table.id == id));
        if !redactions.is_empty() {
            self.cluster.submit(Command::write_records(redactions)).await?;
        }
        let remains = remains::list(self.cluster, scope, leftovers).await?;
        // A table that has got its subject since the purge is neither erased nor listed.
        if !self.covers_all_tables()? {
            return Ok(());
        }
        let (catalog, now) = (self.cluster.catalog(), self.cluster.clock().now());
        self.update(|erasure| {
            (erasure.state, erasure.finished_at, erasure.waiting_for) = (ErasureState::Done, Some(now.to_rfc3339()), None);
            erasure.remains.clone_from(&remains);
            // A quarantined table has got its name meanwhile.
            for table in tables.iter().filter_map(|table| catalog.table_by_id(table.id)) {
                erasure.table(table).table.clone_from(&table.name);
            }
            // A table can lose its subject, or be replaced by one without, after its purge.
            for table in &mut erasure.tables {
                table.purged &= !remains.iter().any(|place| place.name == table.table && place.is_whole_table());
            }
        })
        .await
    }
}
