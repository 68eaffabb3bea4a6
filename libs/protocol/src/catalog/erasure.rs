//! The replicated records of erasure that the master and the cluster client read.

use super::Catalog;
use common::ids::{ProcedureId, TableId};
use common::schema::Table;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The prefix of the ledger's keys and entries.
pub const LEDGER: &str = "ledger/";
/// The record with the secret key of the ledger's hashes. It exists from the first erasure on.
pub const LEDGER_KEY: &str = "ledger/key";
/// The prefix of the ledger's entries. A keyed hash of the subject follows, and the value is the id of its erasure.
pub const LEDGER_ENTRIES: &str = "ledger/s/";
/// The prefix of the secret keys of imported ledgers. An [id](common::schema::ImportedErasures::ledger) follows.
pub const IMPORTED_KEYS: &str = "imported/key/";
/// The prefix of the [`QuarantinedTable`] records.
pub const QUARANTINE: &str = "erasure/quarantine/";
/// The prefix of the tables whose rows are older than their subject, and have yet to be compared with the ledger. The value is the
/// table's id and a number that differs for each declaration.
pub const UNCHECKED: &str = "erasure/unchecked/";
/// The record that changes whenever an [`UNCHECKED`] table has been compared with the ledger.
pub const CHECKED: &str = "erasure/checked";
/// The prefix of unfinished erasures. There are at most two: one has started, and the other collects new requests.
pub const OPEN: &str = "erasure/open/";
/// The prefix of finished erasures.
pub const DONE: &str = "erasure/done/";

/// The record of the [`RestoreStep`]. Clients read no rows while it exists.
pub const RESTORE_STEP: &str = "erasure/restored";
/// The runner's name in the claims of an erasure.
pub const ERASURE_RUNNER: &str = "erasure";

/// The prefix of the entries of an imported ledger. A keyed hash follows, and the value is the ledger's version that added it.
#[must_use]
pub fn imported_entries(ledger: &str) -> String {
    format!("imported/s/{ledger}/")
}

/// How far a restored cluster is in applying its ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreStep {
    /// The rows of erased subjects are being deleted. Only that work may write derived tables.
    Deleting,
    /// Derived tables are being recomputed.
    Recomputing,
}

/// Checks that a restored cluster has applied its ledger.
///
/// # Errors
/// `Unavailable`.
pub fn check_restored(catalog: &Catalog) -> common::Result<()> {
    match catalog.record(RESTORE_STEP) {
        None => Ok(()),
        Some(_) => Err(common::Error::unavailable("the cluster was restored, and is deleting the rows of erased subjects: retry later")),
    }
}

/// A number that changes with each step of an erasure. A cache of rows is valid only while it stays the same.
#[must_use]
pub fn progress(catalog: &Catalog) -> u64 {
    let last_done = catalog.records.range(DONE.to_owned()..format!("{DONE}~")).next_back().map(|(_, record)| record);
    catalog.records_under(OPEN).chain(last_done).map(|record| record.version).max().unwrap_or(0)
}

/// The members of an unfinished erasure that say which tables it has yet to purge.
#[derive(Deserialize)]
struct Pending {
    id: u64,
    kinds: BTreeSet<String>,
    copies: BTreeSet<u64>,
    tables: Vec<Progress>,
}

#[derive(Deserialize)]
struct Progress {
    id: u64,
    purged: bool,
}

/// The id of an erasure whose subjects may still be in the history of a table. A record that does not decode counts as erasure 0.
#[must_use]
pub fn unpurged(catalog: &Catalog, table: TableId) -> Option<u64> {
    catalog.records_under(OPEN).find_map(|record| {
        let Ok(erasure) = record.parse::<Pending>() else { return Some(0) };
        // The erasure also lists the tables that read the subjects only under an earlier definition.
        let listed = erasure.tables.iter().find(|progress| progress.id == table.0);
        listed.map_or_else(|| erasure.reaches(catalog, table), |progress| !progress.purged).then_some(erasure.id)
    })
}

impl Pending {
    /// Whether the table or one upstream of it has rows of the subjects.
    fn reaches(&self, catalog: &Catalog, table: TableId) -> bool {
        upstream(catalog, table).iter().any(|table| {
            let mut kinds = table.spec.subject.iter().map(|subject| &subject.kind).chain(&table.former_inputs.kinds);
            self.copies.contains(&table.id.0) || kinds.any(|kind| self.kinds.contains(kind))
        })
    }
}

/// A table, and all that it reads or has read, directly or through others.
#[must_use]
pub fn upstream(catalog: &Catalog, table: TableId) -> Vec<&Arc<Table>> {
    let (mut waiting, mut seen, mut found) = (vec![table], BTreeSet::from([table]), Vec::new());
    while let Some(id) = waiting.pop() {
        let Some(table) = catalog.tables.stored(id) else { continue };
        let inputs = catalog.published(id).into_iter().flat_map(|state| &state.inputs).map(|followed| followed.input);
        waiting.extend(inputs.chain(table.former_inputs.tables.iter().copied()).filter(|input| seen.insert(*input)));
        found.push(table);
    }
    found
}

/// A restored or cloned table that has a temporary name until the rows of erased subjects are deleted from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuarantinedTable {
    /// The table.
    pub table: TableId,
    /// The name that it gets on release.
    pub name: String,
    /// The restore or clone.
    pub procedure: ProcedureId,
    /// Whether it comes from a backup or a named snapshot, whose files no erasure has rewritten.
    pub restored: bool,
}
