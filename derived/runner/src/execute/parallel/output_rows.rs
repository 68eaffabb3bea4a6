//! The encode step: a batch of the SQL's result goes in, is tested and encoded, and comes out as shuffle entries.

use super::entry::{EntryBuilder, Kind};
use super::job::Job;
use super::route::route_of_unnumbered;
use crate::execute::evaluate::rows_in_windows;
use crate::table::encode::Encoder;
use crate::table::merge_parts::PartsEncoder;
use crate::table::row_checks;
use common::Result;
use common::time::{Micros, TimeRange};
use datafusion::arrow::array::RecordBatch;
use derived::artifact::Strategy;

/// Encodes one batch of the query that covers the windows `queried`.
///
/// # Errors
/// `InvalidArgument` for a test that does not hold and for rows that do not fit the table.
pub fn encode(job: &Job, queried: Option<(Micros, Micros)>, batch: RecordBatch) -> Result<RecordBatch> {
    let work = &job.work;
    let batches = rows_in_windows(work, &job.windows, queried, vec![batch])?;
    // Rows of an earlier definition have passed its tests.
    if !queried.is_some_and(|windows| work.artifact.is_earlier(windows)) {
        row_checks::of_given(&work.artifact, &batches)?;
    }
    let piece = queried.map_or(TimeRange::ALL, |(start, end)| TimeRange { start, end });
    let mut entries = EntryBuilder::default();
    if let Strategy::Merge(rules) = &work.artifact.strategy {
        let mut parts = PartsEncoder::new(&work.table, &work.artifact, rules);
        batches.iter().try_for_each(|batch| parts.push(batch, piece))?;
        for (key, window, values) in parts.into_packed().into_iter().filter(|(key, ..)| job.covers(key)) {
            entries.push(Kind::Output, &key, &key, window, &values);
        }
    } else {
        // The unique key is checked, and equal rows are numbered, after the shuffle, over all partitions.
        let mut encoder = Encoder::for_run(work).unchecked().unnumbered();
        if job.appends {
            encoder.tell_apart(job.run);
        }
        encoder.expect(batches.iter().map(RecordBatch::num_rows).sum());
        batches.iter().try_for_each(|batch| encoder.push(batch, piece))?;
        let output = encoder.into_unsorted();
        for row in output.rows().filter(|row| job.covers(row.key)) {
            entries.push(Kind::Output, route_of_unnumbered(work, row.key), row.key, row.time, row.cells);
        }
    }
    entries.finish()
}
