//! The traits of an export driver.
//!
//! An export is a sequence of *passes*. A pass brings the target to one version of the table, with at most one change for each key.
//! The runtime calls `inspect`, `acquire` and `prepare`, and then `begin` and one or more `write` for each pass. After any failure it
//! starts again with a new [`Target`], so a driver never retries. Any call can be cancelled by dropping its future.
//!
//! The target stores a *marker* beside its rows: the owner, the epoch and the checkpoint. A target that is restored from a backup
//! therefore resumes from what it really has.

use crate::connection::Connection;
use crate::failure::{Failure, Result};
use async_trait::async_trait;
use common::connection::Address;
use common::value::{Value, ValueType};

/// One kind of target database.
#[async_trait]
pub trait TargetDriver: Send + Sync {
    /// The names of its connection options. A plan rejects all others.
    fn options(&self) -> &'static [&'static str];

    /// Checks the address and the target's name for a plan, without connecting.
    ///
    /// # Errors
    /// What is wrong, and what to write instead.
    fn validate(&self, address: &Address, name: &str) -> Result<(), String>;

    /// Connects, and changes nothing.
    async fn open(&self, config: TargetConfig) -> Result<Box<dyn Target>>;
}

/// What a driver knows of an export.
#[derive(Clone, Debug)]
pub struct TargetConfig {
    /// How to connect.
    pub connection: Connection,
    /// The table, topic, key prefix or folder: the export's `to`.
    pub name: String,
    /// Identifies the export and its cluster.
    pub owner: String,
    /// Higher than that of every earlier [`Target`] of this owner. It is below 2^53.
    pub epoch: u64,
    /// The exported columns. When they change, the runtime opens the target again and sends a snapshot.
    pub schema: Schema,
}

/// The columns of exported rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schema {
    /// Names and types, with the key first.
    pub columns: Vec<(String, ValueType)>,
    /// The number of key columns, at least 1.
    pub key_len: usize,
}

impl Schema {
    /// The key columns.
    #[must_use]
    pub fn key(&self) -> &[(String, ValueType)] {
        &self.columns[..self.key_len]
    }

    /// The other columns. There may be none.
    #[must_use]
    pub fn values(&self) -> &[(String, ValueType)] {
        &self.columns[self.key_len..]
    }
}

/// Values in the order of [`Schema::columns`]. A key value can be null too.
pub type Values = Vec<Option<Value>>;

/// The final state of one key in a pass.
#[derive(Clone, Debug, PartialEq)]
pub enum RowChange {
    /// A row that replaces any row of its key.
    Upsert {
        /// All columns.
        row: Values,
        /// The target's row before this pass, or `None` if it had none. It is always `None` in a snapshot, and without
        /// [`Target::needs_previous`].
        previous: Option<Values>,
    },
    /// The key columns of a row to delete. The target may not have it.
    Delete(Values),
}

/// What a target holds before it is acquired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Occupant {
    /// It does not exist, or has neither rows nor a marker.
    Nobody,
    /// It has a marker with this owner.
    Export(String),
    /// It has data and no marker.
    Unknown,
}

/// One pass. A resumed pass has the same fields and the same changes, but its batches may end at other keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pass {
    /// Microseconds since 1970, at least 2 above the stamp of every earlier pass.
    pub stamp: i64,
    /// Whether it sends all rows. Its last batch must then remove every row that the pass has not written. A snapshot can follow an
    /// unfinished pass of either kind.
    pub is_snapshot: bool,
    /// The published version that it leads to.
    pub version: u64,
}

/// Consecutive changes of a pass, in Stele's key order.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    /// Its pass.
    pub pass: Pass,
    /// At most [`Target::batch_rows`] changes, or about 16 MiB. There may be none.
    pub changes: &'a [RowChange],
    /// The number of earlier batches in the pass. A batch whose checkpoint was not stored is repeated under the same number.
    pub index: u64,
    /// Whether it completes the pass.
    pub is_last: bool,
    /// The checkpoint to store with the changes, or after they are durable.
    pub checkpoint: &'a str,
}

/// A connected target. Once a higher epoch or another owner has acquired it, `begin` and `write` must fail with [`fenced`], and must
/// not damage what the successor writes.
#[async_trait]
pub trait Target: Send + Sync {
    /// Finds out whose data the target holds, and changes nothing.
    async fn inspect(&mut self) -> Result<Occupant>;

    /// Writes the owner and the epoch to the marker, unless it has the same owner and a higher epoch. It drops the checkpoint of another
    /// owner. The runtime calls it on the data of others only with `overwrite: true`.
    async fn acquire(&mut self) -> Result<()>;

    /// Creates the target, or adapts it to the schema. A difference that it cannot follow is an incompatible change. If it creates the
    /// target, it drops the checkpoint first.
    async fn prepare(&mut self) -> Result<()>;

    /// Reads the stored checkpoint. `None` leads to a snapshot. An idle export calls it every few seconds, to notice an outage or a loss.
    async fn checkpoint(&mut self) -> Result<Option<String>>;

    /// Why the target cannot store a value of the column with this index, without quoting the value. The row then becomes a dead
    /// letter, and its key is deleted. No refused value reaches [`Self::write`].
    fn refuses(&self, column: usize, value: Option<&Value>) -> Option<String>;

    /// As [`Self::refuses`], for limits on the key as a whole.
    fn refuses_key(&self, _key: &[Option<Value>]) -> Option<String> {
        None
    }

    /// As [`Self::refuses`], for limits on a row as a whole.
    fn refuses_row(&self, _row: &[Option<Value>]) -> Option<String> {
        None
    }

    /// Stores the checkpoint at the start of a new pass. A target that stores each batch atomically with its checkpoint can do nothing.
    async fn begin(&mut self, pass: Pass, checkpoint: &str) -> Result<()>;

    /// Applies a batch idempotently, and stores its checkpoint. A last batch may take an hour, and any other call a minute.
    async fn write(&mut self, batch: Batch<'_>) -> Result<()>;

    /// Removes temporary data when the export is removed. The rows and the marker's owner stay.
    async fn release(&mut self) -> Result<()> {
        Ok(())
    }

    /// The most changes in a batch.
    fn batch_rows(&self) -> usize {
        5_000
    }

    /// Whether upserts carry the previous row, which costs a read.
    fn needs_previous(&self) -> bool {
        false
    }

    /// Whether old rows stay readable until the next snapshot, as in files of changes. An erasure then causes a snapshot.
    fn keeps_old_rows(&self) -> bool {
        false
    }

    /// Whether the next pass should be a snapshot, for example to compact files of changes.
    fn wants_snapshot(&self) -> bool {
        false
    }
}

/// The failure of a writer whose marker has been taken or removed.
#[must_use]
pub fn fenced() -> Failure {
    Failure::transient("another writer has taken the target, or its marker was removed")
}
