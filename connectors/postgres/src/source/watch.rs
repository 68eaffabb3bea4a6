//! Follows the catalog during a stream, so that no commit mixes rows from before and after DDL that has changed them.
//!
//! Before a commit is sent, each table that it may have changed after DDL is compared with a reading that sees the transaction. The
//! stream announces a table again after DDL on it, but not after DDL on a partition or a type. Tables that have those are therefore
//! compared for every transaction. One reading serves all transactions that it sees. Idle tables are compared every few seconds.
//!
//! Before version 15, a replication session that has decoded a change of an unpublished table omits that table for good, even after
//! it is attached to a published one. A barrier is an LSN after a possible `ATTACH PARTITION`, from which on the partition's changes
//! are needed. They must come from a session that began at the barrier or later.

use super::alignment::{self, MISALIGNED};
use super::catalog::Reading;
use super::evidence::{self, Verdict};
use super::origin::Origin;
use super::position::History;
use super::server::Server;
use super::table::Table;
use super::visibility::Visibility;
use super::{checks, publication};
use connector_api::{Event, EventSender, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// The runtime's poll usually provides newer readings.
const MAX_IDLE_AGE: Duration = Duration::from_secs(5);
/// The pause between two readings for commits, as a multiple of the last one's duration, and its bounds.
const PAUSE_FACTOR: u32 = 20;
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(250));

/// What the stream has shown of a table since its last comparison.
#[derive(Default)]
pub(super) struct Observed {
    /// Whether the table was announced, as after DDL.
    pub is_announced: bool,
    pub is_truncated: bool,
    /// The partitions with changes, and the first commit record of each.
    pub partitions: BTreeMap<u32, u64>,
    /// The labels of each enum. One that was added and renamed between two readings shows only here.
    pub labels: BTreeMap<u32, BTreeSet<String>>,
    /// The column names that changes were logged with. A rename that was undone between two readings shows only here.
    names: BTreeSet<Vec<String>>,
}

struct Watched {
    origin: Origin,
    /// Whether the runtime has the origin, apart from its horizon.
    is_stored: bool,
    /// The description that the origin was last found to match.
    matched: Option<(Arc<Table>, Arc<Visibility>)>,
    observed: Observed,
}

impl Watched {
    fn needs_reading(&self, transaction: u32) -> bool {
        self.matched.as_ref().is_none_or(|(table, visibility)| {
            (self.observed.is_announced || table.is_partitioned || !table.types.is_empty()) && !visibility.sees(transaction)
        })
    }

    /// Applies what the stream has shown, which the matched description must be new enough for.
    fn absorb(&mut self, excluded: &[String]) -> Result<(), String> {
        let Observed { partitions, labels, names, .. } = std::mem::take(&mut self.observed);
        for logged in &names {
            let columns = self.matched.as_ref().map(|(table, _)| table.columns.as_slice()).unwrap_or_default();
            let is_hidden = |name: &str| columns.iter().any(|column| !column.is_captured && column.name == name);
            let logged: Vec<&str> = logged.iter().map(String::as_str).filter(|name| !is_hidden(name)).collect();
            if !alignment::is_earlier(&logged, &self.origin.column_names(), excluded) {
                return Err(MISALIGNED.into());
            }
        }
        for (partition, commit) in partitions {
            self.is_stored &= self.origin.has_rows(partition);
            self.origin.fill(partition, commit)?;
        }
        let types = self.matched.iter().flat_map(|(table, _)| &table.types);
        for (ty, seen) in types.filter_map(|ty| Some((ty, labels.get(&ty.oid)?))) {
            if seen.iter().any(|label| ty.parts.iter().all(|(_, present)| present != label)) {
                return Err("a label of an enum was renamed".into());
            }
        }
        Ok(())
    }
}

pub(super) struct Watch<'a> {
    server: &'a Server,
    history: History,
    /// The tables that are followed, by index.
    tables: BTreeMap<usize, Watched>,
    /// Those with changes in the open transaction.
    changed: BTreeSet<usize>,
    barriers: BTreeSet<u64>,
    is_pruned: bool,
    next_reading: Instant,
    next_idle: Instant,
}

impl<'a> Watch<'a> {
    pub fn new(server: &'a Server, history: History) -> Self {
        let now = Instant::now();
        Self {
            server,
            history,
            tables: BTreeMap::new(),
            changed: BTreeSet::new(),
            barriers: BTreeSet::new(),
            is_pruned: false,
            next_reading: now,
            next_idle: now,
        }
    }

    pub fn add(&mut self, index: usize, origin: Origin, is_stored: bool) {
        self.tables.insert(index, Watched { origin, is_stored, matched: None, observed: Observed::default() });
    }

    pub fn add_barriers(&mut self, lsns: impl IntoIterator<Item = u64>) {
        if !self.server.catalog.notices_attached_partitions() {
            self.barriers.extend(lsns);
        }
    }

    /// Removes the barriers up to this LSN, and returns whether there were any.
    pub fn pass_barriers(&mut self, lsn: u64) -> bool {
        let count = self.barriers.len();
        self.barriers.retain(|barrier| *barrier > lsn);
        self.barriers.len() < count
    }

    pub fn announce(&mut self, index: usize) {
        if let Some(table) = self.tables.get_mut(&index) {
            table.observed.is_announced = true;
        }
    }

    /// Takes the column names of the next changes. The origin can be older or newer than those, so the commit checks them again.
    ///
    /// A plain rename gives the table up at once, so that no private value is written under another column's rules.
    pub async fn name_columns(&mut self, index: usize, names: Vec<String>, events: &mut EventSender) {
        let Some(table) = self.tables.get_mut(&index) else { return };
        let (logged, known): (Vec<&str>, _) = (names.iter().map(String::as_str).collect(), table.origin.column_names());
        if alignment::is_later(&logged, &known) || alignment::is_earlier(&logged, &known, &self.server.config.tables[index].excluded) {
            table.observed.names.insert(names);
        } else {
            self.give_up(index, MISALIGNED, events).await;
        }
    }

    /// Records a change of the open transaction. `None` if the table is no longer followed.
    pub fn change(&mut self, index: usize) -> Option<&mut Observed> {
        let table = self.tables.get_mut(&index)?;
        self.changed.insert(index);
        Some(&mut table.observed)
    }

    /// Records a `TRUNCATE` of the open transaction. Returns whether the table is still followed.
    pub fn truncate(&mut self, index: usize) -> bool {
        let Some(table) = self.tables.get_mut(&index) else { return false };
        table.origin.truncate();
        table.observed.partitions.clear();
        (table.is_stored, table.observed.is_truncated) = (false, true);
        self.changed.insert(index);
        true
    }

    /// Records a partition of a transaction that is omitted. The stream will not announce it again for later rows.
    pub fn pass_over(&mut self, index: usize, partition: u32) {
        if let Some(table) = self.tables.get_mut(&index).filter(|table| !table.origin.has_rows(partition)) {
            table.is_stored &= table.origin.fill(partition, u64::MAX).is_err();
        }
    }

    /// Has the table copied again, and stops following it.
    pub async fn give_up(&mut self, index: usize, reason: &str, events: &mut EventSender) {
        tracing::info!(table = self.server.config.tables[index].name, reason, "the table must be copied again");
        self.tables.remove(&index);
        self.changed.remove(&index);
        events.send(Event::Resnapshot(index)).await;
    }

    /// Must precede the commit of a transaction.
    pub async fn before_commit(&mut self, transaction: u32, events: &mut EventSender) -> Result<()> {
        let changed = std::mem::take(&mut self.changed);
        let due: Vec<usize> =
            changed.iter().copied().filter(|index| self.tables.get(index).is_some_and(|table| table.needs_reading(transaction))).collect();
        if !due.is_empty() {
            for (index, reading) in due.iter().zip(self.read_after(transaction, &due, events).await?) {
                self.compare(*index, &reading, true, events).await?;
            }
        }
        for index in changed {
            let excluded = &self.server.config.tables[index].excluded;
            match self.tables.get_mut(&index).map(|table| table.absorb(excluded)) {
                Some(Err(reason)) => self.give_up(index, &reason, events).await,
                _ => self.store(index, events).await,
            }
        }
        Ok(())
    }

    /// A transaction is streamed before queries see it, above all while it waits for a synchronous standby.
    async fn read_after(&mut self, transaction: u32, indexes: &[usize], events: &mut EventSender) -> Result<Vec<Reading>> {
        loop {
            tokio::time::sleep_until(self.next_reading).await;
            let start = Instant::now();
            let readings = self.server.read(indexes, Duration::ZERO).await?;
            self.next_reading = Instant::now() + (start.elapsed() * PAUSE_FACTOR).clamp(PAUSES.0, PAUSES.1);
            if readings.iter().all(|reading| reading.visibility.sees(transaction)) {
                return Ok(readings);
            }
            events.send(Event::Alive).await;
        }
    }

    /// Compares all tables if that is due. It must be called between transactions.
    pub async fn when_idle(&mut self, events: &mut EventSender) -> Result<()> {
        if Instant::now() < self.next_idle {
            return Ok(());
        }
        if !self.is_pruned {
            self.is_pruned = publication::prune(self.server, &self.server.read_all(Duration::ZERO).await?).await?;
        }
        for (index, reading) in self.server.read_all(MAX_IDLE_AGE).await?.into_iter().enumerate() {
            self.compare(index, &reading, false, events).await?;
            self.store(index, events).await;
        }
        self.next_idle = Instant::now() + if self.is_pruned { IDLE_INTERVAL } else { MAX_IDLE_AGE };
        Ok(())
    }

    /// `is_urgent` gives up a table whose rows are locked, because a commit waits for the verdict.
    async fn compare(&mut self, index: usize, reading: &Reading, is_urgent: bool, events: &mut EventSender) -> Result<()> {
        let Some(watched) = self.tables.get_mut(&index) else { return Ok(()) };
        publication::verify(self.server, &self.history, reading)?;
        if let (Some((matched, visibility)), Some(table)) = (&mut watched.matched, &reading.table)
            && Arc::ptr_eq(matched, table)
        {
            (*visibility, watched.origin.horizon) = (reading.visibility.clone(), reading.visibility.horizon);
            return Ok(());
        }
        match judge(self.server, index, watched, reading).await? {
            Verdict::Changed(reason) => self.give_up(index, &reason, events).await,
            Verdict::Locked if is_urgent => self.give_up(index, "it has a new file, whose rows are locked", events).await,
            Verdict::Unchanged(lsn) if lsn > 0 && reading.table.as_ref().is_some_and(|table| table.is_partitioned) => {
                self.add_barriers([lsn]);
            }
            Verdict::Locked | Verdict::Unchanged(_) => {}
        }
        Ok(())
    }

    async fn store(&mut self, index: usize, events: &mut EventSender) {
        if let Some(table) = self.tables.get_mut(&index).filter(|table| !table.is_stored) {
            table.is_stored = true;
            events.send(Event::Origin(index, table.origin.to_text())).await;
        }
    }
}

/// Compares a table whose description has changed, and advances its origin if its rows have not.
async fn judge(server: &Server, index: usize, watched: &mut Watched, reading: &Reading) -> Result<Verdict> {
    watched.matched = None;
    let table = match checks::suitable_one(server, index, reading) {
        Ok(table) => table,
        Err(obstacle) => return Ok(Verdict::Changed(obstacle.message)),
    };
    let doubts = match watched.origin.compare(&table, &server.config.tables[index].excluded, watched.observed.is_truncated) {
        Ok(doubts) => doubts,
        Err(reason) => return Ok(Verdict::Changed(reason)),
    };
    let horizon = reading.visibility.horizon;
    let verdict = match doubts.moved.is_empty() && doubts.unlogged.is_empty() {
        true => Verdict::Unchanged(0),
        false => evidence::examine(&server.session().await?, &table, &doubts, (watched.origin.horizon, horizon)).await?,
    };
    if let Verdict::Unchanged(lsn) = verdict {
        let next = watched.origin.advance(&table, horizon, &doubts, lsn);
        watched.origin.horizon = horizon;
        watched.is_stored &= next == watched.origin;
        (watched.origin, watched.matched) = (next, Some((table.clone(), reading.visibility.clone())));
    }
    Ok(verdict)
}
