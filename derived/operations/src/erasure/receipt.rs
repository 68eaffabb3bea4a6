//! Receipts: the progress and the result of each erasure, stored as replicated records. They never name a subject.

use cluster_client::Cluster;
use common::{Error, ErrorKind, Result};
use protocol::catalog::erasure::{DONE, OPEN};
use protocol::catalog::{Catalog, Record, RecordWrite};
use protocol::rpc::master::Command;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// The oldest receipts are deleted beyond this size.
const MAX_RECEIPT_BYTES: usize = 4 << 20;
/// Attempts of a compare-and-swap.
const MAX_ATTEMPTS: u32 = 40;
/// The longest delay between two attempts.
const MAX_RETRY_DELAY: Duration = Duration::from_millis(200);

/// The step of an erasure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ErasureState {
    /// Rows are being deleted from raw tables.
    #[default]
    Deleting,
    /// The raw rows are deleted. The other steps wait for the previous erasure.
    Queued,
    /// Derived tables are being recomputed.
    Recomputing,
    /// Files are being rewritten and deleted.
    Purging,
    /// The receipt is final.
    Done,
}

impl ErasureState {
    /// Its name in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Deleting => "deleting",
            Self::Queued => "queued",
            Self::Recomputing => "recomputing",
            Self::Purging => "purging",
            Self::Done => "done",
        }
    }
}

/// An erasure. Once it is done, this is its receipt.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Erasure {
    /// The erasure id.
    pub id: u64,
    /// The current step.
    pub state: ErasureState,
    /// Whether it has started. Until then, new requests join it.
    pub started: bool,
    /// The number of subjects.
    pub subjects: u64,
    /// The kinds of the subjects.
    pub kinds: BTreeSet<String>,
    /// The ids of the tables in which it purges the subjects of earlier erasures: those that were restored, cloned or given a subject.
    pub copies: BTreeSet<u64>,
    /// The time of its first request.
    pub requested_at: String,
    /// The time at which it was done.
    pub finished_at: Option<String>,
    /// What keeps the current step from finishing.
    pub waiting_for: Option<String>,
    /// The tables that it has processed.
    pub tables: Vec<ErasedTable>,
    /// The environments that it has dropped, because their tables do not follow their inputs.
    pub dropped_environments: BTreeSet<String>,
    /// The places that may still hold data of the subjects.
    pub remains: Vec<Remainder>,
}

/// The work of an erasure on one table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ErasedTable {
    /// The table id.
    pub id: u64,
    /// The table name.
    pub table: String,
    /// The rows that it deleted. Rows that a recomputation or an interrupted attempt removed are not counted.
    pub rows_deleted: u64,
    /// Whether the table's files have been rewritten.
    pub purged: bool,
    /// Whether it had several tablets when its files were rewritten. Those files keep its split points, even after a merge.
    #[serde(default)]
    pub was_split: bool,
}

/// A place that may still hold data of erased subjects.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Remainder {
    /// The kind of place, such as `backup`, `snapshot` or `derived_rows`.
    pub kind: String,
    /// The table, snapshot, server or file.
    pub name: String,
    /// What it may hold.
    pub detail: String,
    /// A time, or the action that removes the data.
    pub until: String,
}

impl Remainder {
    /// Whether it is a table whose rows the erasure could not search.
    pub(super) fn is_whole_table(&self) -> bool {
        self.kind == "table" || self.kind == "opt_out"
    }
}

impl Erasure {
    /// The entry of a table, which is added if it is missing.
    pub(super) fn table(&mut self, table: &common::schema::Table) -> &mut ErasedTable {
        let at = self.tables.iter().position(|known| known.id == table.id.0).unwrap_or_else(|| {
            self.tables.push(ErasedTable { id: table.id.0, table: table.name.clone(), rows_deleted: 0, purged: false, was_split: false });
            self.tables.len() - 1
        });
        &mut self.tables[at]
    }

    /// The write of an unfinished erasure that was read from `catalog`.
    pub(super) fn write(&self, catalog: &Catalog) -> Result<RecordWrite> {
        let key = key(OPEN, self.id);
        let version = catalog.record(&key).map_or(0, |record| record.version);
        Ok(RecordWrite::put(key, self)?.if_version(version))
    }
}

fn key(prefix: &str, id: u64) -> String {
    format!("{prefix}{id:010}")
}

/// The unfinished erasures, oldest first.
pub(super) fn open(catalog: &Catalog) -> Result<Vec<Erasure>> {
    catalog.records_under(OPEN).map(|record| record.parse()).collect()
}

/// Whether some erasure is unfinished.
pub(super) fn any_open(catalog: &Catalog) -> bool {
    catalog.records_under(OPEN).next().is_some()
}

/// All erasures, newest first.
///
/// # Errors
/// `Internal` for a record that does not decode.
pub fn list(catalog: &Catalog) -> Result<Vec<Erasure>> {
    let records: Vec<_> = catalog.records_under(DONE).chain(catalog.records_under(OPEN)).collect();
    records.into_iter().rev().map(|record| record.parse()).collect()
}

/// The erasure with this id.
///
/// # Errors
/// `NotFound`.
pub fn find(catalog: &Catalog, id: u64) -> Result<Erasure> {
    let record = [OPEN, DONE].into_iter().find_map(|prefix| catalog.record(&key(prefix, id)));
    record.ok_or_else(|| Error::not_found(format!("there is no erasure {id}: `stele privacy list` shows them")))?.parse()
}

/// Submits the command that `build` makes from the catalog, and repeats both after a conflict.
pub(super) async fn transact<T>(cluster: &Cluster, build: impl Fn(&Catalog) -> Result<(Option<Command>, T)>) -> Result<T> {
    let mut attempts = 0;
    loop {
        let (command, value) = build(&cluster.catalog())?;
        let Some(command) = command else { return Ok(value) };
        attempts += 1;
        match cluster.submit(command).await {
            Err(e) if e.kind == ErrorKind::FailedPrecondition && attempts < MAX_ATTEMPTS => {
                tokio::time::sleep(MAX_RETRY_DELAY.mul_f64(rand::random())).await;
            }
            outcome => return outcome.map(|_| value),
        }
    }
}

/// Changes an erasure, unless it is done.
pub(super) async fn update(cluster: &Cluster, id: u64, change: impl Fn(&mut Erasure)) -> Result<Erasure> {
    let build = |catalog: &Catalog| {
        let old = find(catalog, id)?;
        let mut new = old.clone();
        change(&mut new);
        if old == new || old.state == ErasureState::Done {
            return Ok((None, old));
        }
        let writes = if new.state == ErasureState::Done { archive(catalog, &new)? } else { vec![new.write(catalog)?] };
        Ok((Some(Command::write_records(writes)), new))
    };
    transact(cluster, build).await
}

/// The writes that turn an erasure into a receipt, and delete the oldest receipts.
fn archive(catalog: &Catalog, erasure: &Erasure) -> Result<Vec<RecordWrite>> {
    let mut writes = vec![RecordWrite { value: None, ..erasure.write(catalog)? }, RecordWrite::put(key(DONE, erasure.id), erasure)?];
    let size = |record: &Arc<Record>| record.value.0.len();
    let mut bytes: usize = catalog.records_under(DONE).map(size).sum();
    for record in catalog.records_under(DONE) {
        if bytes <= MAX_RECEIPT_BYTES {
            break;
        }
        bytes -= size(record);
        writes.push(RecordWrite::delete(&record.key));
    }
    Ok(writes)
}
