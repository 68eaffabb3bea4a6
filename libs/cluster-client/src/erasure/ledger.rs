//! The erasure ledger: the keyed hashes of all erased subjects. It recognizes a subject without storing its identifier.

use super::place::{SubjectCell, SubjectPlace};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use common::conditional::Predicate;
use common::ids::{FamilyId, TableId};
use common::key::KeyRange;
use common::row::packed::PackedRows;
use common::row::{Mutation, Row};
use common::schema::{ImportedErasures, Table};
use common::value::Value;
use common::{Error, Result};
use protocol::catalog::erasure::{IMPORTED_KEYS, LEDGER_ENTRIES, LEDGER_KEY, imported_entries};
use protocol::catalog::{Catalog, Record, RecordWrite};
use protocol::rpc::tablet::Conditional;
use ring::hmac;
use std::sync::Arc;

/// Bytes of HMAC-SHA-256 that an entry keeps.
const HASH_BYTES: usize = 18;

/// The secret key of the ledger's hashes.
#[derive(Debug)]
pub struct LedgerKey(hmac::Key);

impl LedgerKey {
    /// The cluster's key, or `None` before its first erasure.
    #[must_use]
    pub fn of(catalog: &Catalog) -> Option<Self> {
        catalog.record(LEDGER_KEY).map(|record| Self::from_record(record))
    }

    fn from_record(record: &Record) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, record.value.0.as_bytes()))
    }

    /// The write that gives a cluster a random key, unless it has one.
    ///
    /// # Errors
    /// As [`RecordWrite::put`].
    pub fn create() -> Result<RecordWrite> {
        Ok(RecordWrite::put(LEDGER_KEY, &URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>()))?.if_version(0))
    }

    /// The record key of a subject, whose identifier is written as [`Value::to_text`] does.
    #[must_use]
    pub fn entry(&self, kind: &str, subject: &str) -> String {
        format!("{LEDGER_ENTRIES}{}", self.hash(kind, subject))
    }

    fn hash(&self, kind: &str, subject: &str) -> String {
        let hash = hmac::sign(&self.0, format!("{kind}\0{subject}").as_bytes());
        URL_SAFE_NO_PAD.encode(&hash.as_ref()[..HASH_BYTES])
    }
}

/// Recognizes the rows of erased subjects in one table.
#[derive(Debug)]
pub struct ErasedRows {
    catalog: Arc<Catalog>,
    table: Arc<Table>,
    /// The cluster's own key.
    key: Option<LedgerKey>,
    /// The erasures that came with the table from other clusters. They precede all of this cluster's.
    imports: Vec<(LedgerKey, ImportedErasures)>,
    kind: String,
    place: SubjectPlace,
    /// Whether the default of the subject column is an erased subject. Tablets add it to a new row that omits the column.
    has_erased_default: bool,
    /// Subjects of later erasures do not count.
    last_erasure: u64,
    /// The last subject, and whether it is erased. Neighbouring rows often have the same one.
    last: Option<(Value, bool)>,
}

impl ErasedRows {
    /// `None` if the table has no subject, or no erasure applies to it.
    ///
    /// It takes an id, because the declaration must be the catalog's. A long-lived writer's copy of the table can be older.
    #[must_use]
    pub fn of(catalog: &Arc<Catalog>, table: TableId) -> Option<Self> {
        let table = catalog.tables.stored(table)?;
        let subject = table.spec.subject.as_ref()?;
        let with_key = |import: &ImportedErasures| {
            catalog.record(&format!("{IMPORTED_KEYS}{}", import.ledger)).map(|record| (LedgerKey::from_record(record), import.clone()))
        };
        let (key, imports) = (LedgerKey::of(catalog), Vec::from_iter(table.imported_erasures.iter().filter_map(with_key)));
        if key.is_none() && imports.is_empty() {
            return None;
        }
        let (place, kind) = (SubjectPlace::of(table, &subject.column)?, subject.kind.clone());
        let default = table.column(&subject.column).and_then(|column| {
            let text = table.spec.constraints.get(&column.name)?.default.as_deref()?;
            Value::parse(column.ty, text).ok()
        });
        let (catalog, table) = (catalog.clone(), table.clone());
        let mut rows = Self { catalog, table, key, imports, kind, place, has_erased_default: false, last_erasure: u64::MAX, last: None };
        rows.has_erased_default = default.is_some_and(|default| rows.is_erased(default));
        Some(rows)
    }

    /// Leaves out the subjects of erasures after this one.
    #[must_use]
    pub fn up_to(self, last_erasure: u64) -> Self {
        Self { last_erasure, last: None, ..self }
    }

    /// The position of the key part that holds the subject.
    #[must_use]
    pub fn key_part(&self) -> Option<usize> {
        if let SubjectPlace::Key(at) = self.place { Some(at) } else { None }
    }

    /// The families and stored qualifiers of the cells that can hold the subject, in order. Empty if the key holds it.
    #[must_use]
    pub fn cells(&self) -> Vec<(FamilyId, Bytes)> {
        let mut cells: Vec<_> = self.place.cells().iter().map(|cell| (cell.family, cell.qualifier.clone())).collect();
        cells.sort();
        cells
    }

    /// Whether a row, read with the newest version of its [subject cells](Self::cells), belongs to an erased subject.
    pub fn contains(&mut self, row: &Row) -> bool {
        self.matches(&row.key, row.cells.iter().map(|cell| (cell.family, &cell.qualifier, &cell.value[..])))
    }

    /// Whether a row key holds an erased subject.
    pub(crate) fn contains_key(&mut self, key: &[u8]) -> bool {
        self.matches(key, std::iter::empty())
    }

    /// Whether all keys of a range hold one erased subject.
    pub(crate) fn contains_range(&mut self, range: &KeyRange) -> bool {
        let (Some(at), mut parts) = (self.key_part(), Vec::new()) else { return false };
        // A bound need not be a whole key.
        _ = self.table.key_schema().decode_each(&range.start, |part| parts.push(part));
        let prefix = parts.get(..=at).and_then(|leading| self.table.key_schema().encode_prefix(leading).ok());
        prefix.is_some_and(|prefix| KeyRange::prefix(&prefix).intersect(range).as_ref() == Some(range))
            && parts.swap_remove(at).is_some_and(|subject| self.is_erased(subject))
    }

    /// Rejects mutations that store data of an erased subject. Deletes pass.
    pub(crate) fn check(&mut self, key: &[u8], mutations: &[Mutation]) -> Result<()> {
        self.check_change(key, mutations, false)
    }

    /// [`Self::check`], where `exists` says that the tablet applies the mutations only to an existing row. That takes no default.
    pub(crate) fn check_change(&mut self, key: &[u8], mutations: &[Mutation], exists: bool) -> Result<()> {
        for mutation in mutations {
            if let Mutation::Combine { family, qualifier, .. } = mutation {
                self.check_computed(*family, qualifier)?;
            }
        }
        let cells = mutations.iter().filter_map(|mutation| match mutation {
            Mutation::Set { family, qualifier, value, .. } => Some((*family, qualifier, &value[..])),
            _ => None,
        });
        if mutations.iter().any(stores) && self.matches(key, cells) {
            return Err(self.rejection());
        }
        let Some(column) = self.erased_default() else { return Ok(()) };
        let deleted = mutations.iter().rposition(|mutation| matches!(mutation, Mutation::DeleteRow));
        let rest = &mutations[deleted.map_or(0, |at| at + 1)..];
        let is_new = (!exists || deleted.is_some()) && rest.iter().any(stores);
        if is_new && !rest.iter().any(|mutation| assigns(mutation, column)) { Err(self.default_rejection()) } else { Ok(()) }
    }

    /// [`Self::check`] of a packed row.
    pub(crate) fn check_packed(&mut self, rows: &PackedRows, index: usize) -> Result<()> {
        let row = rows.row(index);
        let cells = || row.cells().filter_map(|(at, value)| rows.columns().get(at).map(|(family, qualifier)| (*family, qualifier, value)));
        if row.cell_count() == 0 {
            return Ok(());
        }
        if self.matches(row.head.key, cells()) {
            return Err(self.rejection());
        }
        match self.erased_default() {
            Some(column) if !cells().any(|(family, qualifier, _)| column.is(family, qualifier)) => Err(self.default_rejection()),
            _ => Ok(()),
        }
    }

    /// [`Self::check`] of a conditional write.
    pub(crate) fn check_conditional(&mut self, write: &Conditional) -> Result<()> {
        match write {
            _ if self.contains_key(write.key()) => Err(self.rejection()),
            Conditional::Check(check) => {
                self.check_change(&check.key, &check.then, needs_row(&check.predicate))?;
                self.check(&check.key, &check.otherwise)
            }
            // It creates a row that does not exist.
            Conditional::Modify(_) if self.has_erased_default => Err(self.default_rejection()),
            Conditional::Modify(modify) => modify.rules.iter().try_for_each(|rule| self.check_computed(rule.family, &rule.qualifier)),
        }
    }

    /// The subject column, if its default is an erased subject.
    fn erased_default(&self) -> Option<&SubjectCell> {
        self.place.cells().first().filter(|_| self.has_erased_default)
    }

    fn default_rejection(&self) -> Error {
        let (table, kind) = (&self.table.name, &self.kind);
        Error::refused(format!(
            "table '{table}': the default of the subject column is a {kind} that was erased: write that column, or change its default"
        ))
    }

    /// Only the tablet server learns the result of an append or an increment, and it has no ledger.
    fn check_computed(&self, family: FamilyId, qualifier: &Bytes) -> Result<()> {
        if self.place.cells().iter().any(|cell| cell.is(family, qualifier)) {
            return Err(Error::refused(format!(
                "table '{}': a computed value of the subject column cannot be checked against erasures: write the whole value",
                self.table.name
            )));
        }
        Ok(())
    }

    fn rejection(&self) -> Error {
        Error::refused(format!("table '{}': the row's {} was erased, so the row is not stored", self.table.name, self.kind))
    }

    fn matches<'a>(&mut self, key: &[u8], cells: impl Iterator<Item = (FamilyId, &'a Bytes, &'a [u8])>) -> bool {
        if let SubjectPlace::Key(at) = self.place {
            let subject = self.table.key_schema().decode(key).ok().and_then(|mut parts| parts.swap_remove(at));
            return subject.is_some_and(|subject| self.is_erased(subject));
        }
        let (mut in_column, mut in_attribute) = (None, false);
        for (family, qualifier, value) in cells {
            let Some((at, cell)) = self.place.cells().iter().enumerate().find(|(_, cell)| cell.is(family, qualifier)) else { continue };
            let is_erased = cell.subject(value).is_some_and(|subject| self.is_erased(subject));
            if at == 0 {
                in_column = in_column.max(Some(is_erased));
            } else {
                in_attribute |= is_erased;
            }
        }
        // The declared column hides an attribute of its name.
        in_column.unwrap_or(in_attribute)
    }

    /// Whether a subject is erased. Its type does not matter, only its text.
    pub fn is_erased(&mut self, subject: Value) -> bool {
        if let Some((_, erased)) = self.last.as_ref().filter(|(last, _)| *last == subject) {
            return *erased;
        }
        let text = subject.to_text();
        let is_entered = |entry: String, last: u64| self.catalog.record(&entry).is_some_and(|entry| entry.parse().unwrap_or(0_u64) <= last);
        let is_imported = |(key, import): &(LedgerKey, ImportedErasures)| {
            is_entered(imported_entries(&import.ledger) + &key.hash(&import.kind, &text), import.version)
        };
        let erased = self.key.as_ref().is_some_and(|key| is_entered(key.entry(&self.kind, &text), self.last_erasure))
            || self.imports.iter().any(is_imported);
        self.last = Some((subject, erased));
        erased
    }
}

fn stores(mutation: &Mutation) -> bool {
    matches!(mutation, Mutation::Set { .. } | Mutation::Combine { .. })
}

/// Whether a mutation gives a column a value or an explicit null.
fn assigns(mutation: &Mutation, column: &SubjectCell) -> bool {
    match mutation {
        Mutation::Set { family, qualifier, .. } | Mutation::DeleteColumn { family, qualifier, .. } => column.is(*family, qualifier),
        Mutation::DeleteFamily { family } => *family == column.family,
        Mutation::Combine { .. } | Mutation::DeleteRow => false,
    }
}

/// Whether a predicate holds only for a row that exists.
fn needs_row(predicate: &Predicate) -> bool {
    match predicate {
        Predicate::Cell(_) | Predicate::Filter(..) => true,
        Predicate::All(all) => all.iter().any(needs_row),
        Predicate::OneOf(any) => any.iter().all(needs_row),
        Predicate::Not(_) => false,
    }
}
