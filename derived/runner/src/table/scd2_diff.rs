//! Diff of an SCD type 2 table: the query's rows and the stored versions go in, and the versions to close and to add come out.
//!
//! No stored version is ever lost, and the versions of an entity never overlap.
//! The delta depends on the published versions, so a repeated run adds nothing.
//!
//! A row key consists of the entity, which is the encoded `key` columns, and of the version's start.

use super::diff::{Diff, DiffBuilder, Scope};
use super::encode::{Output, OutputCell, OutputRow, describe};
use super::stored_row::StoredRow;
use crate::run_spec::RunSpec;
use common::key::PartCodec;
use common::row::Row;
use common::schema::{Column, ROW_MARKER, Table};
use common::time::{DAY_MICROS, Micros};
use common::value::{Value, ValueType};
use common::{Error, Result};
use derived::definition::{CheckedColumns, Scd2Spec};

/// The encoding of the last key part, the start of a version.
const START: PartCodec = PartCodec { ty: ValueType::Timestamp, descending: false, nullable: false };
/// The length of an encoded [`START`].
const START_BYTES: usize = 8;

/// A stored version, with the validity that it has after the run.
struct Version {
    row: Row,
    from: Micros,
    to: Option<Micros>,
    is_changed: bool,
}

impl Version {
    /// The earliest start of the next version. Starts must be distinct, because they are in the row key.
    fn earliest_successor(&self) -> Micros {
        Micros(self.from.0.saturating_add(1)).max(self.to.unwrap_or(Micros::MIN))
    }

    fn close(&mut self, at: Micros) {
        (self.to, self.is_changed) = (Some(at.max(self.earliest_successor())), true);
    }

    /// Moves its start to `earliest`, if it is before that.
    fn postpone(&mut self, earliest: Micros) {
        if self.from < earliest {
            (self.from, self.is_changed) = (earliest, true);
            self.to = self.to.map(|_| self.earliest_successor());
        }
    }
}

/// Builds the [`Diff`] from the query's sorted rows and all stored rows, which must arrive in key order.
pub struct Scd2DiffBuilder<'a> {
    table: &'a Table,
    spec: &'a Scd2Spec,
    valid_to: &'a Column,
    /// The columns of `check`.
    checked: Vec<&'a Column>,
    now: Micros,
    source: &'a Output,
    /// The position of the first source row that has not been handled.
    next: usize,
    /// The newest stored version so far of the entity that is being read.
    latest: Option<Version>,
    /// The stored rows of the versions that are closed or moved.
    closed: Vec<Row>,
    /// Closed and new versions, in key order.
    written: Output,
}

impl<'a> Scd2DiffBuilder<'a> {
    /// `now` is the time of the run.
    ///
    /// # Errors
    /// `InvalidArgument` if two rows of `source` have the same key.
    pub fn new(work: &'a RunSpec, spec: &'a Scd2Spec, source: &'a Output, now: Micros) -> Result<Self> {
        let table = work.table.as_ref();
        if let Some((row, _)) = source.rows().zip(source.rows().skip(1)).find(|(a, b)| entity(a.key) == entity(b.key)) {
            let key = describe(&spec.key, &table.key_schema().decode(row.key)?);
            return Err(Error::invalid(format!(
                "table '{}': two rows have the same unique key: {key}; make the query return one row for it, or change strategy.scd2.key",
                table.name
            )));
        }
        let missing = || Error::internal(format!("table '{}' has no column '{}'", table.name, spec.valid_to()));
        let valid_to = table.column(spec.valid_to()).ok_or_else(missing)?;
        let checks_all = matches!(spec.check, Some(CheckedColumns::All(_)));
        let checked = table.columns.iter().filter(|column| checks_all || spec.listed().contains(&column.name)).collect();
        Ok(Self { table, spec, valid_to, checked, now, source, next: 0, latest: None, closed: Vec::new(), written: Output::default() })
    }

    /// Takes the table's next row.
    ///
    /// # Errors
    /// `Corrupt` for a row that does not decode.
    pub fn stored(&mut self, row: Row) -> Result<()> {
        let mut version = Version { from: start(&row.key)?, to: time(&row, self.valid_to)?, row, is_changed: false };
        match self.latest.take() {
            Some(earlier) if entity(&earlier.row.key) == entity(&version.row.key) => {
                version.postpone(earlier.earliest_successor());
                self.write(earlier)?;
            }
            other => {
                other.map(|latest| self.compare(latest)).transpose()?;
                self.add_first_versions(|new| new < entity(&version.row.key))?;
            }
        }
        self.latest = Some(version);
        Ok(())
    }

    /// The edits. Their digests cover only the rows that change.
    ///
    /// # Errors
    /// As [`Self::stored`].
    pub fn finish(mut self) -> Result<Diff> {
        if let Some(latest) = self.latest.take() {
            self.compare(latest)?;
        }
        self.add_first_versions(|_| true)?;
        let mut delta = DiffBuilder::new(self.table, Scope::Whole, &self.written, self.now);
        for row in self.closed {
            delta.stored(row)?;
        }
        Ok(delta.finish())
    }

    /// Handles an entity whose newest stored version is `latest`.
    fn compare(&mut self, mut latest: Version) -> Result<()> {
        let Some(row) = self.next_if(|other| other == entity(&latest.row.key)) else {
            if latest.to.is_none() && self.spec.invalidate_deletes {
                latest.close(self.now);
            }
            return self.write(latest);
        };
        let mut at = self.change_time(row)?;
        match latest.to {
            None if self.differs(&latest, row)? => latest.close(at),
            None => return self.write(latest),
            // A row that returns with a time before its deletion starts when it is seen again.
            Some(deleted) if at < deleted => at = self.now,
            Some(_) => {}
        }
        let from = at.max(latest.earliest_successor());
        self.write(latest)?;
        self.add(row, from)
    }

    fn differs(&self, current: &Version, row: OutputRow<'_>) -> Result<bool> {
        if self.spec.check.is_some() {
            let (cells, stored) = (OutputCell::unpack(row.cells)?, StoredRow::of(self.table, current.row.clone()));
            return Ok(self.checked.iter().any(|column| cell(&cells, column) != cell(&stored.shown, column)));
        }
        // The version of a restored row starts later than its `updated_at`.
        let column = self.spec.updated_at.as_ref().and_then(|name| self.table.column(name));
        let updated_at = column.map(|column| time(&current.row, column)).transpose()?.flatten();
        Ok(self.change_time(row)? > updated_at.unwrap_or(current.from))
    }

    fn add_first_versions(&mut self, is_new: impl Fn(&[u8]) -> bool) -> Result<()> {
        while let Some(row) = self.next_if(&is_new) {
            let at = self.change_time(row)?;
            self.add(row, at)?;
        }
        Ok(())
    }

    /// Takes the next source row, if its entity is wanted.
    fn next_if(&mut self, wanted: impl Fn(&[u8]) -> bool) -> Option<OutputRow<'a>> {
        let source: &'a Output = self.source;
        let row = source.get(self.next).filter(|row| wanted(entity(row.key)))?;
        self.next += 1;
        Some(row)
    }

    fn change_time(&self, row: OutputRow<'_>) -> Result<Micros> {
        if self.spec.updated_at.is_some() { start(row.key) } else { Ok(self.now) }
    }

    fn add(&mut self, row: OutputRow<'_>, from: Micros) -> Result<()> {
        let mut key = entity(row.key).to_vec();
        START.encode(Some(&Value::Timestamp(from)), &mut key)?;
        self.written.push(OutputRow { key: &key, cells: row.cells, time: row.time });
        Ok(())
    }

    /// Replaces the stored row of a version, if its validity has changed.
    fn write(&mut self, version: Version) -> Result<()> {
        if !version.is_changed {
            return Ok(());
        }
        let mut cells = StoredRow::of(self.table, version.row.clone()).shown;
        if let Some(to) = version.to {
            let (family, qualifier) = (self.valid_to.family, self.valid_to.stored());
            cells.retain(|cell| cell.qualifier.as_ref() != ROW_MARKER && (cell.family, &cell.qualifier) != (family, &qualifier));
            cells.push(OutputCell { family, qualifier, value: Value::Timestamp(to).to_cell() });
            cells.sort();
        }
        self.add(OutputRow { key: &version.row.key, cells: &OutputCell::pack(&cells), time: Micros::default() }, version.from)?;
        self.closed.push(version.row);
        Ok(())
    }
}

/// The value of a timestamp or date column.
fn time(row: &Row, column: &Column) -> Result<Option<Micros>> {
    let qualifier = column.stored();
    let Some(cell) = row.cells.iter().find(|cell| cell.family == column.family && cell.qualifier == qualifier) else { return Ok(None) };
    match Value::from_cell(column.ty, &cell.value)? {
        Value::Timestamp(at) => Ok(Some(at)),
        Value::Date(days) => Ok(Some(Micros(i64::from(days).saturating_mul(DAY_MICROS)))),
        _ => Err(Error::corrupt(format!("column '{}' of a version is not a time", column.name))),
    }
}

/// The row key of a version without its start.
#[must_use]
pub fn entity(key: &[u8]) -> &[u8] {
    &key[..key.len().saturating_sub(START_BYTES)]
}

fn start(key: &[u8]) -> Result<Micros> {
    let mut rest = &key[entity(key).len()..];
    match START.decode(&mut rest)? {
        Some(Value::Timestamp(at)) => Ok(at),
        _ => Err(Error::corrupt("the row key of a version does not end in a timestamp")),
    }
}

fn cell<'c>(cells: &'c [OutputCell], column: &Column) -> Option<&'c OutputCell> {
    let qualifier = column.stored();
    cells.iter().find(|cell| cell.family == column.family && cell.qualifier == qualifier)
}
