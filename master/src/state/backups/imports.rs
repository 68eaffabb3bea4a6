//! Imported erasures: the ledgers that came with tables from the backups of other clusters.
//!
//! An id can name different people in two clusters, so an imported ledger applies only to the tables that name it in
//! [`Table::imported_erasures`]. Tables of one origin share its records, which are deleted with the last of these tables.

use super::Ledger;
use crate::state::ClusterState;
use common::Result;
use common::schema::{ImportedErasures, Table};
use protocol::catalog::erasure::{IMPORTED_KEYS, LEDGER_ENTRIES, LEDGER_KEY, imported_entries};
use protocol::catalog::{Record, RecordWrite};
use std::collections::BTreeSet;

/// Bytes of SHA-256 in the id of a ledger.
const ID_BYTES: usize = 12;

/// Gives `table` the erasures of its repository that `state` lacks. Returns the writes that must be committed with its restore.
///
/// `origin` is the backed-up state, which has the ledgers that the table had imported there.
///
/// # Errors
/// `Internal` if a record does not decode.
pub(super) fn import_erasures(table: &mut Table, ledger: &Ledger, origin: &ClusterState, state: &ClusterState) -> Result<Vec<RecordWrite>> {
    let mut writes = Vec::new();
    // Existing records are written too, because their last table may be dropped before the commit.
    for import in &table.imported_erasures {
        let (key, entries) = (key_of(&import.ledger), imported_entries(&import.ledger));
        writes.extend(origin.records.get(&key).map(|record| copy(key.clone(), record)));
        for record in origin.records_under(&entries) {
            writes.push(entry(state, record.key.clone(), record.parse()?)?);
        }
    }
    let key = ledger.erasures().find(|record| record.key == LEDGER_KEY).filter(|_| ledger.is_ahead_of(state));
    let (Some(key), Some(subject)) = (key, &table.spec.subject) else { return Ok(writes) };
    let digest = ring::digest::digest(&ring::digest::SHA256, format!("{}\0{}", ledger.cluster, key.value.0).as_bytes());
    let id: String = digest.as_ref()[..ID_BYTES].iter().map(|byte| format!("{byte:02x}")).collect();
    writes.push(copy(key_of(&id), key));
    let mut version = 0;
    for (hash, record) in ledger.erasures().filter_map(|record| Some((record.key.strip_prefix(LEDGER_ENTRIES)?, record))) {
        writes.push(entry(state, imported_entries(&id) + hash, record.version)?);
        version = record.version.max(version);
    }
    table.imported_erasures.push(ImportedErasures { ledger: id, kind: subject.kind.clone(), version });
    Ok(writes)
}

fn key_of(ledger: &str) -> String {
    format!("{IMPORTED_KEYS}{ledger}")
}

fn copy(key: String, record: &Record) -> RecordWrite {
    RecordWrite { key, value: Some(record.value.clone()), expected: None }
}

/// A subject that was erased twice keeps its first version, which the tables of earlier restores cover.
fn entry(state: &ClusterState, key: String, version: u64) -> Result<RecordWrite> {
    let known: Option<u64> = state.records.get(&key).map(Record::parse).transpose()?;
    RecordWrite::put(key, &known.map_or(version, |known| known.min(version)))
}

/// Deletes the imported ledgers that no table, snapshot or running restore names.
pub(crate) fn collect(before: &ClusterState, state: &mut ClusterState) {
    let is_same = before.tables.ptr_eq(&state.tables) && before.copies.ptr_eq(&state.copies) && before.snapshots.ptr_eq(&state.snapshots);
    if is_same || state.records_under(IMPORTED_KEYS).next().is_none() {
        return;
    }
    let planned = state.copies.values().filter(|procedure| procedure.is_under_way()).filter_map(|procedure| procedure.new_table());
    let tables = state.tables.values().chain(state.snapshots.values().map(|snapshot| &snapshot.table)).chain(planned);
    let used: BTreeSet<&str> = tables.flat_map(|table| &table.imported_erasures).map(|import| import.ledger.as_str()).collect();
    let ledgers = state.records_under(IMPORTED_KEYS).filter_map(|record| record.key.strip_prefix(IMPORTED_KEYS));
    let mut unused = Vec::new();
    for ledger in ledgers.filter(|ledger| !used.contains(ledger)) {
        unused.push(key_of(ledger));
        unused.extend(state.records_under(&imported_entries(ledger)).map(|record| record.key.clone()));
    }
    for key in &unused {
        state.records.remove(key);
    }
}

impl ClusterState {
    /// Whether any erasure, of this cluster or an imported one, can apply to a table.
    pub(crate) fn has_erasures_for(&self, table: &Table) -> bool {
        self.records.contains_key(LEDGER_KEY) || !table.imported_erasures.is_empty()
    }
}
