//! Backfill of added columns: computes only a definition's new columns and adds their cells to the existing rows.
//!
//! The query is projected to those columns and the key. It neither reads nor computes what only other columns need, and no other
//! column is written.

use super::diff::Diff;
use super::encode::{Output, OutputCell, OutputRow};
use super::stored_row::{StoredRow, checksum};
use super::window_records::{RowDigest, contains_time};
use crate::run_spec::RunSpec;
use common::Result;
use common::edit::RowEdit;
use common::row::Row;
use common::schema::{ROW_MARKER, Table};
use common::time::Micros;
use common::version::RangeSet;
use derived::artifact::Artifact;
use derived::definition::row_test::RowTest;
use std::sync::Arc;

/// A work that gives the [added](RunSpec::added) columns of this one; `None` if it has none.
#[must_use]
pub fn alone(work: &RunSpec) -> Option<RunSpec> {
    if work.added.is_empty() {
        return None;
    }
    let artifact = &work.artifact;
    // Tests in the SQL may have come with the columns; the others have held for the old ones.
    let is_asked = |test: &&RowTest| test.answer().is_some() || test.columns().iter().any(|column| work.added.contains(column));
    let tests: Vec<RowTest> = artifact.tests.iter().filter(is_asked).cloned().collect();
    let is_needed = |name: &String| {
        work.added.contains(name)
            || work.table.key_part(name).is_some()
            || artifact.window.as_ref().is_some_and(|window| window.time_column == *name)
    };
    let columns: Vec<_> = artifact.columns.iter().filter(|c| is_needed(&c.name)).cloned().collect();
    let sql = sql_dialect::parse::only(
        &artifact.sql,
        columns.iter().map(|c| &c.name).chain(tests.iter().filter_map(RowTest::answer)).map(String::as_str),
    );
    let stored = work.table.columns.iter().filter(|c| work.added.contains(&c.name)).cloned().collect();
    Some(RunSpec {
        artifact: Arc::new(Artifact { sql, columns, tests, ..Artifact::clone(artifact) }),
        table: Arc::new(Table { columns: stored, ..Table::clone(&work.table) }),
        ..work.clone()
    })
}

/// Builds the delta that adds the sorted output of [`alone`] to the table's rows, which must arrive in key order.
pub struct AddedColumnsDelta<'a> {
    work: &'a RunSpec,
    windows: RangeSet,
    output: &'a Output,
    timestamp: Micros,
    /// `None` once a row is not as it was expected.
    found: Option<Diff>,
}

impl<'a> AddedColumnsDelta<'a> {
    /// New cells get `timestamp`, or the time of their row where rows are dropped by their age.
    #[must_use]
    pub fn new(work: &'a RunSpec, output: &'a Output, timestamp: Micros) -> Self {
        Self { work, windows: work.windows(), output, timestamp, found: Some(Diff::default()) }
    }

    /// Takes the table's next row.
    ///
    /// # Errors
    /// `Corrupt` if it does not decode.
    pub fn stored(&mut self, row: Row) -> Result<()> {
        let Some(found) = &mut self.found else { return Ok(()) };
        let (stored, window) = (StoredRow::of(&self.work.table, row), self.work.artifact.window.as_ref());
        let time = window.map(|window| stored.time(&self.work.table, window)).transpose()?.unwrap_or_default();
        if !contains_time(&self.windows, time) {
            return Ok(());
        }
        let Some(new) = self.output.get(found.after.len()).filter(|new| new.key == stored.key && new.time == time) else {
            self.found = None;
            return Ok(());
        };
        let item = |cells: &[OutputCell]| RowDigest { time, checksum: checksum(&stored.key, &OutputCell::pack(cells)) };
        found.before.push(item(&stored.shown));
        let mut cells = OutputCell::unpack(new.cells)?;
        // A test may compare an added column with an old one.
        let mut note = |cells: &[OutputCell]| {
            if !self.work.artifact.tests.is_empty() {
                found.whole_rows.push(OutputRow { key: &stored.key, cells: &OutputCell::pack(cells), time });
            }
        };
        if is_blank(&cells) {
            note(&stored.shown);
            found.after.push(item(&stored.shown));
            return Ok(());
        }
        let clears = is_blank(&stored.shown);
        cells.extend(stored.shown.iter().filter(|_| !clears).cloned());
        cells.sort();
        note(&cells);
        found.after.push(item(&cells));
        let timestamp = if window.is_some_and(|window| window.keep.is_some()) { time } else { self.timestamp };
        found.push(RowEdit { key: new.key, clears, deletes: &[], sets: new.cells, timestamp });
        Ok(())
    }

    /// The cells to add; `None` if the table has other rows than the output, so that all columns have to be computed.
    #[must_use]
    pub fn finish(self) -> Option<Diff> {
        self.found.filter(|found| found.after.len() == self.output.rows().len())
    }
}

/// Whether all that these cells say is that their row is there.
fn is_blank(cells: &[OutputCell]) -> bool {
    cells.iter().all(|cell| cell.qualifier == ROW_MARKER)
}
