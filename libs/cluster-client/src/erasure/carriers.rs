//! Copy lineage of row writes: finds the carriers that a write overwrites, and stores that before the write is sent.
//!
//! A carrier is a column into which SQL has copied a column unchanged. A row whose carrier changes, and which keeps other copied
//! values, no longer says whose they are. Receipts then list the table. No row is read, so a write of a new row counts too.

use crate::Cluster;
use bytes::Bytes;
use common::ids::{FamilyId, TableId};
use common::row::Mutation;
use common::row::columnar::ColumnarRows;
use common::row::packed::{PackedColumn, PackedRows};
use common::schema::{Column, CopySource, SubjectSpec, Table, TableKind};
use common::time::TimeRange;
use common::{Error, Reason, Result};
use protocol::rpc::master::{Command, TableAdminCommand};
use protocol::rpc::tablet::Conditional;
use std::sync::Arc;

/// Attempts to store a lineage while other requests change it.
const MAX_ATTEMPTS: usize = 32;

/// The copied columns of one table, and what a write does to them.
pub(crate) struct Carriers {
    table: Arc<Table>,
    /// Sorted by cell.
    copied: Vec<CopiedCell>,
    /// Whether a family has copied attributes. Their names are unknown, so only a replacement of the row removes them for certain.
    has_copied_family: bool,
}

struct CopiedCell {
    cell: PackedColumn,
    name: String,
    is_carrier: bool,
    /// Whether a row changes it, and keeps copied values.
    is_overwritten: bool,
}

/// What a row does to the copied column at a position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Replace(usize),
    /// The result can depend on the copied value.
    Modify(usize),
}

/// A subject can be declared later, so each carrier of a fitting type counts.
fn is_carrier(table: &Table, column: &Column) -> bool {
    SubjectSpec::allows(column.ty) && table.lineage.sources.iter().any(|source| source.carried_by(&column.name).next().is_some())
}

impl Carriers {
    /// `None` unless the table is a copy with an unchanged carrier. It takes an id, because a writer's copy of the table can be older.
    pub(crate) fn of(cluster: &Cluster, table: TableId) -> Option<Self> {
        let catalog = cluster.catalog();
        let table = catalog.tables.stored(table).filter(|table| table.kind == TableKind::Raw && !table.lineage.is_empty())?;
        if !table.columns.iter().any(|column| is_carrier(table, column)) {
            return None;
        }
        let is_copied = |name: &str| table.lineage.sources.iter().any(|source| source.columns.contains_key(name));
        let copied_cell = |column: &Column| CopiedCell {
            cell: (column.family, column.stored()),
            name: column.name.clone(),
            is_carrier: is_carrier(table, column),
            is_overwritten: false,
        };
        let mut copied: Vec<_> = table.columns.iter().filter(|column| is_copied(&column.name)).map(copied_cell).collect();
        copied.sort_by(|a, b| a.cell.cmp(&b.cell));
        let has_copied_family = table.families.iter().any(|family| is_copied(family.column_name()));
        Some(Self { table: table.clone(), copied, has_copied_family })
    }

    fn position(&self, family: FamilyId, qualifier: &Bytes) -> Option<usize> {
        self.copied.binary_search_by(|copied| (copied.cell.0, &copied.cell.1).cmp(&(family, qualifier))).ok()
    }

    fn add_row(&mut self, mut changes: Vec<Change>) {
        changes.sort_unstable();
        changes.dedup();
        if self.has_copied_family || changes.iter().filter(|change| matches!(change, Change::Replace(_))).count() < self.copied.len() {
            for change in changes {
                let (Change::Replace(at) | Change::Modify(at)) = change;
                self.copied[at].is_overwritten = true;
            }
        }
    }

    /// Adds the mutations of one row.
    pub(crate) fn add_mutations(&mut self, mutations: &[Mutation]) {
        let mut changes = Vec::new();
        for mutation in mutations {
            match mutation {
                Mutation::DeleteRow => return,
                Mutation::Set { family, qualifier, .. } => changes.extend(self.position(*family, qualifier).map(Change::Replace)),
                Mutation::Combine { family, qualifier, .. } => changes.extend(self.position(*family, qualifier).map(Change::Modify)),
                Mutation::DeleteColumn { family, qualifier, timestamps } => {
                    let change = |at| if *timestamps == TimeRange::ALL { Change::Replace(at) } else { Change::Modify(at) };
                    changes.extend(self.position(*family, qualifier).map(change));
                }
                Mutation::DeleteFamily { family } => {
                    changes.extend((0..self.copied.len()).filter(|at| self.copied[*at].cell.0 == *family).map(Change::Replace));
                }
            }
        }
        self.add_row(changes);
    }

    pub(crate) fn add_packed(&mut self, rows: &PackedRows) {
        let positions: Vec<_> = rows.columns().iter().map(|(family, qualifier)| self.position(*family, qualifier)).collect();
        for row in rows.iter().filter(|row| !row.head.replaces) {
            self.add_row(row.cells().filter_map(|(at, _)| positions.get(at).copied().flatten()).map(Change::Replace).collect());
        }
    }

    pub(crate) fn add_columnar(&mut self, rows: &ColumnarRows) {
        if rows.replaces() {
            return;
        }
        let columns: Vec<_> =
            rows.columns().iter().filter_map(|column| Some((self.position(column.name().0, &column.name().1)?, column))).collect();
        for row in 0..rows.rows() {
            let written = columns.iter().filter(|(_, column)| column.clears() || column.has(row));
            self.add_row(written.map(|(at, _)| Change::Replace(*at)).collect());
        }
    }

    /// Adds both branches of a check, because only the tablet learns which one applies.
    pub(crate) fn add_conditional(&mut self, write: &Conditional) {
        match write {
            Conditional::Check(check) => {
                self.add_mutations(&check.then);
                self.add_mutations(&check.otherwise);
            }
            Conditional::Modify(modify) => {
                let positions = modify.rules.iter().filter_map(|rule| self.position(rule.family, &rule.qualifier));
                let changes = positions.map(Change::Modify).collect();
                self.add_row(changes);
            }
        }
    }

    /// Stores the overwritten carriers. Only the first change of each needs the masters.
    ///
    /// Without them it fails for the carrier of a declared subject. Other writes go on.
    pub(crate) async fn record(self, cluster: &Cluster) -> Result<()> {
        let names: Vec<String> =
            self.copied.into_iter().filter(|copied| copied.is_carrier && copied.is_overwritten).map(|copied| copied.name).collect();
        let subject = names.iter().find(|name| identifies_subjects(&self.table, name));
        if names.is_empty() || (subject.is_none() && cluster.contact.borrow().check().is_err()) {
            return Ok(());
        }
        match (mark_overwritten(cluster, self.table.id, &names).await, subject) {
            (Ok(()), _) => Ok(()),
            (Err(error), Some(column)) => {
                Err(error.context(format!("cannot record that the copied subject column '{column}' of '{}' is written", self.table.name)))
            }
            (Err(error), None) => {
                tracing::warn!(table = %self.table.name, %error, "cannot record that a copied column is overwritten");
                Ok(())
            }
        }
    }
}

/// Whether a column is the subject column of a copy, or carries that of a source.
fn identifies_subjects(table: &Table, column: &str) -> bool {
    let carries_subject = |source: &CopySource| source.carried_by(column).any(|from| source.subject_column.as_ref() == Some(from));
    table.spec.subject.as_ref().is_some_and(|subject| subject.column == column) || table.lineage.sources.iter().any(carries_subject)
}

async fn mark_overwritten(cluster: &Cluster, table: TableId, columns: &[String]) -> Result<()> {
    for _ in 0..MAX_ATTEMPTS {
        let Some(expected) = cluster.catalog().tables.stored(table).map(|stored| stored.lineage.clone()) else { return Ok(()) };
        let mut lineage = expected.clone();
        for source in &mut lineage.sources {
            source.overwritten.extend(source.carriers.iter().filter(|(_, to)| columns.contains(to)).map(|(from, _)| from.clone()));
        }
        if lineage == expected {
            return Ok(());
        }
        match cluster.submit(Command::TableAdmin { action: TableAdminCommand::SetLineage { table, expected, lineage } }).await {
            Err(e) if e.has_reason(Reason::SerializationFailure) => cluster.refresh_catalog().await,
            outcome => return outcome.map(drop),
        }
    }
    Err(Error::unavailable("other requests keep changing the lineage of the table: try again"))
}
