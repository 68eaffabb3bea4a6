//! The ledger of a repository: the records that no restore may turn back. They say who is erased, and which tokens are valid.

use crate::state::tables::renames;
use crate::state::{ClusterState, differences, retain};
use common::ids::{SchemaVersion, TableId};
use common::schema::{FormerColumn, SubjectSpec, Table, TableSpec};
use common::value::ValueType;
use protocol::catalog::Record;
use protocol::catalog::erasure::{DONE, LEDGER, LEDGER_KEY, OPEN, UNCHECKED};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The key prefixes of its records. `erasure/last` numbers the erasures.
const PREFIXES: [&str; 4] = ["auth/", DONE, "erasure/last", LEDGER];
/// The [original](Declaration::is_original) subjects of dropped tables that it keeps, newest first. It keeps all other ones.
const MAX_DROPPED_SUBJECTS: usize = 10_000;

/// Whether a record belongs to the ledger.
fn is_ledger_record(key: &str) -> bool {
    PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// One version of a repository's ledger.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Ledger {
    /// The cluster that owns the repository.
    pub cluster: String,
    /// The catalog version that it was taken from.
    pub version: u64,
    /// In key order.
    pub records: Vec<Record>,
    /// By table id. A backup can be older than the declaration of a subject, and the table may have been dropped since.
    subjects: Vec<Declaration>,
    /// The former and the last id of the tables that were rewritten or replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    replacements: Vec<(TableId, TableId)>,
}

/// The subject of a table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Declaration {
    table: TableId,
    name: String,
    subject: SubjectSpec,
    ty: ValueType,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    former_columns: Vec<FormerColumn>,
    /// Whether the table was created with it. Every backup of that table then has it too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_original: bool,
}

impl Declaration {
    fn of(table: &Table) -> Option<Self> {
        let subject = table.spec.subject.as_deref()?.clone();
        let ty = table.spec.type_of(&subject.column)?;
        let is_original = table.schema_version == SchemaVersion(1);
        Some(Self { table: table.id, name: table.name.clone(), subject, ty, former_columns: table.former_columns.clone(), is_original })
    }
}

impl Ledger {
    /// The version that follows this one, with the records of `state`.
    #[must_use]
    pub fn updated(&self, cluster: &str, state: &ClusterState) -> Self {
        let records = PREFIXES.iter().flat_map(|prefix| state.records_under(prefix)).cloned().collect();
        let dropped = self.subjects.iter().rev().filter(|known| !state.tables.contains_key(&known.table));
        let (original, later): (Vec<&Declaration>, Vec<&Declaration>) = dropped.partition(|known| known.is_original);
        let dropped = original.into_iter().take(MAX_DROPPED_SUBJECTS).chain(later);
        let mut subjects: Vec<_> = dropped.cloned().chain(state.tables.values().filter_map(|table| Declaration::of(table))).collect();
        subjects.sort_by_key(|declaration| declaration.table);
        Self { cluster: cluster.to_owned(), version: state.version, records, subjects, replacements: renames::replacements(state) }
    }

    /// Whether both say the same.
    #[must_use]
    pub fn has_content_of(&self, other: &Self) -> bool {
        (&self.cluster, &self.records, &self.subjects) == (&other.cluster, &other.records, &other.subjects)
    }

    /// Whether the ledgers of two states may differ.
    #[must_use]
    pub fn differs(before: &ClusterState, after: &ClusterState) -> bool {
        let declared = |table: Option<&Arc<Table>>| table.and_then(|table| Declaration::of(table));
        differences(&before.records, &after.records).any(|(key, _)| is_ledger_record(key))
            || differences(&before.tables, &after.tables).any(|(id, table)| declared(table) != declared(before.tables.get(id)))
    }

    /// Its keys and entries of erasures.
    pub fn erasures(&self) -> impl Iterator<Item = &Record> {
        self.records.iter().filter(|record| record.key.starts_with(LEDGER))
    }

    /// Whether it has an erased subject that `state` does not know.
    #[must_use]
    pub fn is_ahead_of(&self, state: &ClusterState) -> bool {
        let is_known =
            |record: &Record| state.records.get(&record.key).is_some_and(|known| record.key != LEDGER_KEY || known.value == record.value);
        !self.erasures().all(is_known)
    }

    /// An older form of a table with its newest subject, if that is another one.
    #[must_use]
    pub fn with_newest_subject(&self, table: &Table) -> Option<Table> {
        let successor = || self.subjects.iter().rfind(|declaration| declaration.name == table.name && declaration.table > table.id);
        let of = |id: TableId| self.subjects.iter().find(|declaration| declaration.table == id);
        let replacement = self.replacements.iter().find(|(former, _)| *former == table.id).and_then(|(_, id)| of(*id));
        let newest = replacement.or_else(|| of(table.id)).or_else(successor)?;
        let (old, new) = (table.spec.subject.as_deref(), &newest.subject);
        let column = table.column_of_origin(&new.column, newest.ty, &newest.former_columns)?;
        if old.is_some_and(|old| (&old.column, &old.kind) == (&column, &new.kind)) {
            return None;
        }
        // The SQL of the table's readers was compiled with the old opt-out.
        let (opt_out, exempt) = old.map(|old| (old.opt_out.clone(), old.exempt.clone())).unwrap_or_default();
        let spec = TableSpec { subject: Some(Box::new(SubjectSpec { column, opt_out, exempt, ..new.clone() })), ..table.spec.clone() };
        Some(Table { spec, schema_version: table.schema_version.next(), ..table.clone() })
    }

    /// Replaces the records and subjects of a restored state. Returns whether its tables may hold erased subjects.
    pub(super) fn apply(&self, state: &mut ClusterState) -> bool {
        let is_unfinished = state.records_under(OPEN).chain(state.records_under(UNCHECKED)).next().is_some();
        let has_new_entries = !self.erasures().eq(state.records_under(LEDGER));
        let redeclared: Vec<_> = state.tables.values().filter_map(|table| self.with_newest_subject(table)).collect();
        let may_hold = is_unfinished || has_new_entries || !redeclared.is_empty();
        state.tables.extend(redeclared.into_iter().map(|table| (table.id, Arc::new(table))));
        let done: BTreeSet<&str> = self.records.iter().filter_map(|record| record.key.strip_prefix(DONE)).collect();
        retain(&mut state.records, |key, _| !is_ledger_record(key) && !key.strip_prefix(OPEN).is_some_and(|id| done.contains(id)));
        state.records.extend(self.records.iter().map(|record| (record.key.clone(), record.clone())));
        state.version = state.version.max(self.version);
        // Without a key, the unfinished work is that of imported erasures.
        may_hold && (is_unfinished || state.records.contains_key(LEDGER_KEY))
    }
}
