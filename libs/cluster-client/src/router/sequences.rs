//! Sequences of serial columns. A process reserves blocks of numbers in a replicated record, and hands them out from memory.
//!
//! A restart can hand out a number again that an open transaction still holds. A table's restart record therefore changes before
//! and after the commit of a restart. No transaction begins to draw in between, and each compares the record's version at its commit.

use crate::Cluster;
use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use common::ids::TableId;
use common::key::KeyRange;
use common::row::ReadSpec;
use common::schema::{Generated, Table};
use common::time::Micros;
use common::{Error, ErrorKind, Reason, Result};
use futures::TryStreamExt;
use protocol::catalog::RecordWrite;
use protocol::catalog::ddl::{Sequence, sequence_key, table_prefix};
use protocol::rpc::master::Command;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// The numbers that a process reserves ahead. A restart skips those that are left.
const BLOCK: i64 = 1_000;
/// Attempts to reserve a block while other processes do the same.
const MAX_ATTEMPTS: usize = 32;
/// How long the commit of a restart holds up other writers. Its process may have died.
const RESTART_TIMEOUT: Duration = Duration::from_secs(15);
const RESTART_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The blocks of this process, by record. The lock is held while one is reserved.
#[derive(Debug, Default)]
pub(crate) struct Sequences(Mutex<HashMap<String, Block>>);

#[derive(Clone, Debug, Default)]
struct Block {
    epoch: u64,
    free: Range<i64>,
}

/// The restart record of a table.
#[derive(Debug, Serialize, Deserialize)]
struct Restart {
    /// Set while the restart commits.
    pending_until: Option<Micros>,
    /// Makes each write distinct, so that it changes the record's version.
    nonce: u64,
}

fn restart_key(table: TableId) -> String {
    table_prefix(table) + "sequence-restart"
}

/// New restart records for those of the tables that have a serial column.
fn restart_writes(tables: &[&Table], pending_until: Option<Micros>) -> Result<Vec<RecordWrite>> {
    let has_serial = |table: &Table| table.spec.constraints.values().any(|rule| rule.generated == Some(Generated::Serial));
    let ids: BTreeSet<_> = tables.iter().filter(|table| has_serial(table)).map(|table| table.id).collect();
    ids.into_iter().map(|id| RecordWrite::put(restart_key(id), &Restart { pending_until, nonce: rand::random() })).collect()
}

impl Cluster {
    /// The next `count` numbers of a serial column. A new sequence begins above the column's highest value.
    ///
    /// # Errors
    /// `Unavailable` if a block is needed and no master answers; `InvalidArgument` if the numbers are used up.
    pub async fn next_serials(self: &Arc<Self>, table: &Table, column: &str, count: usize) -> Result<Range<i64>> {
        let key = sequence_key(table, column).ok_or_else(|| Error::internal(format!("'{}' has no column '{column}'", table.name)))?;
        let (count, mut blocks) = (i64::try_from(count).unwrap_or(i64::MAX), self.sequences.0.lock().await);
        for _ in 0..MAX_ATTEMPTS {
            let catalog = self.catalog();
            let stored = catalog.record(&key).map(|record| record.parse::<Sequence>()).transpose()?;
            let mut block =
                blocks.get(&key).filter(|block| stored.is_some_and(|stored| stored.epoch == block.epoch)).cloned().unwrap_or_default();
            if block.free.end - block.free.start < count {
                let (epoch, next) = match stored {
                    Some(stored) if stored.is_restored => {
                        (stored.epoch, stored.next.max(self.highest(table, column).await?.saturating_add(1)))
                    }
                    Some(stored) => (stored.epoch, stored.next),
                    None => {
                        let start = table.spec.constraints.get(column).and_then(|rule| rule.start).unwrap_or(1);
                        (rand::random(), self.highest(table, column).await?.saturating_add(1).max(start))
                    }
                };
                let end = next.checked_add(count.saturating_add(BLOCK));
                let end = end.ok_or_else(|| {
                    Reason::NumericValueOutOfRange.error(format!("the sequence of column '{column}' has no numbers left"))
                })?;
                let version = catalog.record(&key).map_or(0, |record| record.version);
                let write =
                    RecordWrite::put(&key, &Sequence { epoch, next: end, nonce: rand::random(), is_restored: false })?.if_version(version);
                match self.submit(Command::write_records(vec![write])).await {
                    Err(e) if e.kind == ErrorKind::FailedPrecondition => {
                        self.refresh_catalog().await;
                        continue;
                    }
                    outcome => outcome?,
                };
                let start = if block.free.end == next { block.free.start } else { next };
                block = Block { epoch, free: start..end };
                blocks.retain(|key, _| catalog.record(key).is_some());
            }
            let taken = block.free.start..block.free.start + count;
            block.free.start = taken.end;
            blocks.insert(key, block);
            return Ok(taken);
        }
        Err(Error::unavailable(format!("other writers keep reserving numbers of column '{column}': try again")))
    }

    /// Sets the next number of a serial column, and voids the blocks of all processes.
    ///
    /// # Errors
    /// Those of a command.
    pub async fn set_sequence(&self, table: &Table, column: &str, next: i64) -> Result<()> {
        let key = sequence_key(table, column).ok_or_else(|| Error::internal(format!("'{}' has no column '{column}'", table.name)))?;
        let sequence = Sequence { epoch: rand::random(), next, nonce: rand::random(), is_restored: false };
        self.submit(Command::write_records(vec![RecordWrite::put(&key, &sequence)?])).await.map(drop)
    }

    /// The writes that make the serial columns of `new` go on after every number that its predecessor has handed out.
    /// They belong in the Raft entry of the replacement.
    ///
    /// # Errors
    /// Those of a record's encoding.
    pub async fn continued_sequences(&self, old: &Table, new: &Table) -> Result<Vec<RecordWrite>> {
        let (catalog, mut writes) = (self.catalog(), Vec::new());
        for column in new.spec.constraints.keys() {
            let Some((from, to)) = sequence_key(old, column).zip(sequence_key(new, column)) else { continue };
            let Some(stored) = catalog.record(&from).map(|record| record.parse::<Sequence>()).transpose()? else { continue };
            let own = self.sequences.0.lock().await.get(&from).cloned();
            let last = own.filter(|block| block.epoch == stored.epoch && block.free.end == stored.next);
            let next = last.map_or(stored.next, |block| block.free.start);
            writes.push(RecordWrite::put(&to, &Sequence { next, is_restored: true, ..stored })?);
        }
        Ok(writes)
    }

    /// A number that changes when a restart of the table's sequences begins or ends.
    #[must_use]
    pub fn restart_version(&self, table: TableId) -> u64 {
        self.catalog().record(&restart_key(table)).map_or(0, |record| record.version)
    }

    /// [`Self::restart_version`], once no restart is committing.
    pub async fn settled_restart_version(&self, table: TableId) -> u64 {
        let (key, deadline) = (restart_key(table), tokio::time::Instant::now() + RESTART_TIMEOUT);
        loop {
            let Some(record) = self.catalog().record(&key).cloned() else { return 0 };
            let pending_until = record.parse::<Restart>().ok().and_then(|restart| restart.pending_until);
            if pending_until.is_none_or(|until| until <= self.clock().now()) || tokio::time::Instant::now() >= deadline {
                return record.version;
            }
            tokio::time::sleep(RESTART_POLL_INTERVAL).await;
        }
    }

    /// Announces the commit of a restart. [`Self::restart_sequences`] or [`Self::cancel_restart`] must follow.
    ///
    /// # Errors
    /// Those of a command.
    pub async fn begin_restart(&self, tables: &[&Table]) -> Result<()> {
        self.write_sequence_records(restart_writes(tables, Some(self.clock().now().after(RESTART_TIMEOUT)))?).await
    }

    /// Lets other writers go on after the commit of a restart has failed.
    ///
    /// # Errors
    /// Those of a command.
    pub async fn cancel_restart(&self, tables: &[&Table]) -> Result<()> {
        self.write_sequence_records(restart_writes(tables, None)?).await
    }

    /// Makes the serial columns of a table go on after their highest stored values.
    ///
    /// # Errors
    /// Those of a command.
    pub async fn restart_sequences(&self, table: &Table) -> Result<()> {
        let (catalog, mut writes) = (self.catalog(), restart_writes(&[table], None)?);
        let keys = table.spec.constraints.keys().filter_map(|column| sequence_key(table, column));
        writes.extend(keys.filter(|key| catalog.record(key).is_some()).map(RecordWrite::delete));
        self.write_sequence_records(writes).await
    }

    async fn write_sequence_records(&self, writes: Vec<RecordWrite>) -> Result<()> {
        if writes.is_empty() { Ok(()) } else { self.submit(Command::write_records(writes)).await.map(drop) }
    }

    async fn highest(self: &Arc<Self>, table: &Table, column: &str) -> Result<i64> {
        let mut batches = self.scan(&Arc::new(table.clone()), vec![column.to_owned()], ReadSpec::range(KeyRange::ALL), None);
        let mut highest = 0;
        while let Some(batch) = batches.try_next().await? {
            highest = highest.max(batch.column(0).as_primitive_opt::<Int64Type>().and_then(arrow::compute::max).unwrap_or(0));
        }
        Ok(highest)
    }
}
