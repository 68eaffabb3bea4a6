//! The delta of one chunk: the output and stored entries of some routes go in, and the edits come out.
//!
//! A chunk has every row of its routes, so the delta builders of a run in one process apply unchanged.

use super::entry::{Entry, EntryBuilder, Kind};
use super::job::Job;
use super::stored_rows::row_of;
use crate::execute::data_tests::written_rows;
use crate::execute::recompute::appended_before;
use crate::table::diff::{Diff, DiffBuilder, Scope};
use crate::table::encode::{Output, OutputCell, OutputRow, has_tie_break, key_text, with_ordinal};
use crate::table::merge_diff::MergeDiffBuilder;
use crate::table::merge_parts::{Fold, PartsEncoder};
use crate::table::scd2_diff::Scd2DiffBuilder;
use crate::table::stored_row::StoredRow;
use crate::table::unique_check::Constraints;
use common::edit::RowEdit;
use common::row::Row;
use common::time::Micros;
use common::{Error, Result};
use derived::artifact::Strategy;
use derived::definition::fold::MergeRules;
use std::borrow::Cow;

/// The rows of some routes.
pub struct Chunk {
    /// In route order.
    pub output: Vec<Entry>,
    /// In key order.
    stored: Vec<Entry>,
}

impl Chunk {
    /// Separates entries that are sorted by route.
    ///
    /// # Errors
    /// `Internal` if a stored row was read twice.
    pub fn of(mut entries: Vec<Entry>) -> Result<Self> {
        let mut stored: Vec<_> = entries.extract_if(.., |entry| entry.kind != Kind::Output).collect();
        stored.sort_by(|a, b| a.key.cmp(&b.key));
        if stored.array_windows().any(|[a, b]| a.key == b.key) {
            return Err(Error::internal("two tasks of the run have read the same stored row"));
        }
        Ok(Self { output: entries, stored })
    }

    /// Compares the output with the stored rows.
    ///
    /// # Errors
    /// `InvalidArgument` for two rows with one key, and for a fold that overflows.
    pub fn delta(&self, job: &Job) -> Result<Diff> {
        match &job.work.artifact.strategy {
            Strategy::Merge(rules) => self.merge_diff(job, rules),
            Strategy::Scd2(spec) => {
                let rows = self.rows(job)?;
                let mut versions = Scd2DiffBuilder::new(&job.work, spec, &rows, job.started_at)?;
                self.each_replaced(job, |row| versions.stored(row))?;
                versions.finish()
            }
            _ => self.plain_delta(job, &self.rows(job)?),
        }
    }

    /// Adds the unique values of the chunk's rows, as they are after `delta`.
    ///
    /// # Errors
    /// `Corrupt` if a row does not decode.
    pub fn add_claims(&self, job: &Job, delta: &Diff, entries: &mut EntryBuilder) -> Result<()> {
        let constraints = Constraints::of(&job.work.table, &job.work.artifact);
        if constraints.is_empty() {
            return Ok(());
        }
        let mut add = |kind: Kind, key: &[u8], cells: &[u8]| -> Result<()> {
            for (claim, shown) in constraints.claims(key, cells)? {
                entries.push(kind, &claim, key, Micros::default(), &shown);
            }
            Ok(())
        };
        let edits = RowEdit::unpack(&delta.edits).collect::<Result<Vec<_>>>()?;
        delta.written()?.iter().try_for_each(|row| add(Kind::ChangedClaim, row.key, row.cells))?;
        for entry in self.stored.iter().filter(|entry| edits.binary_search_by(|edit| edit.key.cmp(&entry.key[..])).is_err()) {
            let shown = StoredRow::of(&job.work.table, row_of(entry)?).shown;
            add(Kind::UnchangedClaim, &entry.key, &OutputCell::pack(&shown))?;
        }
        Ok(())
    }

    /// All stored rows, as readers see them.
    ///
    /// # Errors
    /// `Corrupt` if a row does not decode.
    pub fn stored_rows(&self, job: &Job) -> Result<Output> {
        let mut rows = Output::default();
        for entry in &self.stored {
            written_rows::push_shown(&job.work.table, row_of(entry)?, &mut rows);
        }
        Ok(rows)
    }

    /// The stored rows that `delta` leaves as they are, and that the run answers for.
    ///
    /// # Errors
    /// `Corrupt` if a row does not decode.
    pub fn kept(&self, job: &Job, delta: &Diff) -> Result<Output> {
        let (touched, mut kept) = (delta.touched()?, Output::default());
        self.each_replaced(job, |row| match touched.contains(&row.key[..]) {
            true => Ok(()),
            false => written_rows::keep(&job.work.artifact, &job.work.table, &job.windows, row, &mut kept),
        })?;
        Ok(kept)
    }

    /// The output rows in key order. Identical rows of a table with a tie-break get their ordinals here, where they all meet.
    fn rows(&self, job: &Job) -> Result<Output> {
        let (table, mut rows) = (&job.work.table, Output::default());
        rows.reserve(self.output.len());
        let keeps_duplicates = has_tie_break(table);
        for group in self.output.chunk_by(|a, b| a.route == b.route) {
            for (ordinal, entry) in (0u32..).zip(group) {
                let key = match (keeps_duplicates, ordinal) {
                    (true, 0) => Cow::Borrowed(&entry.route[..]),
                    (true, _) => with_ordinal(table, &entry.route, ordinal)?,
                    (false, 0) => Cow::Borrowed(&entry.key[..]),
                    (false, _) => return Err(duplicate_key(job, &entry.key)),
                };
                rows.push(OutputRow { key: &key, cells: &entry.body, time: entry.time });
            }
        }
        Ok(rows)
    }

    fn plain_delta(&self, job: &Job, rows: &Output) -> Result<Diff> {
        let is_stored = |row: &OutputRow<'_>| self.stored.binary_search_by(|stored| stored.key[..].cmp(row.key)).is_ok();
        if job.appends
            && let Some(row) = rows.rows().find(is_stored)
        {
            return Err(appended_before(&job.work.table, row.key));
        }
        let scope = job.work.artifact.window.as_ref().map_or(Scope::Whole, |window| Scope::Windows(&job.windows, window));
        let mut comparison = DiffBuilder::new(&job.work.table, scope, rows, job.started_at);
        self.each_replaced(job, |row| comparison.stored(row))?;
        Ok(comparison.finish())
    }

    fn merge_diff(&self, job: &Job, rules: &MergeRules) -> Result<Diff> {
        let (table, artifact) = (&job.work.table, &job.work.artifact);
        let mut encoder = PartsEncoder::new(table, artifact, rules);
        encoder.push_packed(self.output.iter().map(|entry| (entry.key.clone(), entry.time, entry.body.clone())))?;
        let (parts, fold) = (encoder.finish()?, Fold { table, rules });
        if artifact.window.is_none() {
            // Without windows a key has one part, which is its row.
            return self.plain_delta(job, &fold.rows(&parts)?);
        }
        let mut comparison = MergeDiffBuilder::new(table, &job.windows, parts, &fold, job.started_at)?.frozen_until(job.work.frozen_until);
        self.each_replaced(job, |row| comparison.stored(row))?;
        comparison.finish()
    }

    /// Visits the stored rows in the run's key ranges. The others, and all that an append reads, are there only for their claims.
    fn each_replaced(&self, job: &Job, mut visit: impl FnMut(Row) -> Result<()>) -> Result<()> {
        self.stored.iter().filter(|entry| !job.appends && job.covers(&entry.key)).try_for_each(|entry| visit(row_of(entry)?))
    }
}

fn duplicate_key(job: &Job, key: &[u8]) -> Error {
    Error::invalid(format!(
        "table '{}': two rows have the same unique key: {}; make the query return one row for it, or declare another unique key",
        job.work.table.name,
        key_text(&job.work.table, key)
    ))
}
