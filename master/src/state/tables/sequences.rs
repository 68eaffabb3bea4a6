//! Sequences of restored tables. They need log format 7.
//!
//! The leader does not know the id of the new table. It writes the records under [`PLACEHOLDER`] in the entry that begins the restore,
//! and that entry moves them to the new id.

use crate::state::ClusterState;
use common::Result;
use common::ids::TableId;
use protocol::catalog::ddl::{Sequence, is_sequence_key, table_prefix};
use protocol::catalog::{Record, RecordWrite};

/// No table has this id.
const PLACEHOLDER: TableId = TableId(0);

/// The writes that pass the sequences of `table` in the backed-up state `origin` to its restore.
///
/// # Errors
/// `Internal` if a record does not decode.
pub(crate) fn staged(origin: &ClusterState, table: TableId) -> Result<Vec<RecordWrite>> {
    let stage = |record: &Record| {
        let sequence = Sequence { is_restored: true, ..record.parse::<Sequence>()? };
        RecordWrite::put(moved_key(&record.key, table, PLACEHOLDER), &sequence)
    };
    of_table(origin, table).iter().map(stage).collect()
}

/// Removes and returns the sequences that the present entry has staged.
pub(super) fn take_staged(state: &mut ClusterState) -> Vec<Record> {
    remove(state, PLACEHOLDER)
}

/// Gives staged sequences to a table.
pub(super) fn install(state: &mut ClusterState, records: Vec<Record>, table: TableId) {
    for record in records {
        let key = moved_key(&record.key, PLACEHOLDER, table);
        state.records.insert(key.clone(), Record { key, ..record });
    }
}

/// Removes and returns the sequences of a table.
pub(super) fn remove(state: &mut ClusterState, table: TableId) -> Vec<Record> {
    let records = of_table(state, table);
    for record in &records {
        state.records.remove(&record.key);
    }
    records
}

fn of_table(state: &ClusterState, table: TableId) -> Vec<Record> {
    let prefix = table_prefix(table);
    state.records_under(&prefix).filter(|record| is_sequence_key(&record.key)).cloned().collect()
}

fn moved_key(key: &str, from: TableId, to: TableId) -> String {
    key.replacen(&table_prefix(from), &table_prefix(to), 1)
}
