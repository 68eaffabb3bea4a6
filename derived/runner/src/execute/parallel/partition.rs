//! The delta step of one partition: sorts its output and stored rows, compares them chunk by chunk, and stages the edits.
//!
//! It returns the claims of its rows, and last its summary. The summary is sent only after all edits are staged.

use super::compare::Chunk;
use super::entry::{Batches, Entry, EntryBuilder, Kind};
use super::job::{Job, Slot, Summary};
use super::references;
use super::sorted::SortedEntries;
use crate::execute::data_tests::written_rows::{OwnRows, Targets, WrittenRowTests, has_failing_rows};
use crate::table::encode::Output;
use cluster_client::{Cluster, WriteToken};
use common::time::Micros;
use common::{Error, Result};
use datafusion::arrow::array::RecordBatch;
use futures::stream::{self, StreamExt};
use protocol::environment;
use query::Sql;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

/// Bytes of entries that are compared at a time.
const CHUNK_BYTES: usize = 512 << 10;
/// Bytes of edits that are staged at a time. A tablet writes that many as SSTables, and keeps them out of its memory.
const STAGE_BYTES: usize = 12 << 20;

/// The part numbers of all partitions. The lower ones are for the coordinator, and the higher ones for the hidden state.
pub const ROW_PARTS: Range<u32> = 100_000..1 << 31;

/// The state of one partition.
struct Partition {
    cluster: Arc<Cluster>,
    job: Arc<Job>,
    entries: SortedEntries,
    /// Packed edits that are not staged yet, in key order.
    edits: Vec<u8>,
    /// The rows that the data tests have yet to see.
    untested: Output,
    /// See [`has_failing_rows`].
    retests: bool,
    /// For the data tests. It is made on first use.
    sql: Option<Arc<Sql>>,
    /// The unused part numbers of this partition.
    parts: Range<u32>,
    summary: Summary,
}

/// Starts the step.
///
/// # Errors
/// `Internal` if the slot is not one of its stage.
pub fn stage_delta(cluster: Arc<Cluster>, job: Arc<Job>, slot: Slot, entries: SortedEntries) -> Result<Batches> {
    let (parts, summary) = (part_numbers(slot, &ROW_PARTS)?, Summary { slot, ..Summary::default() });
    let retests = has_failing_rows(&cluster.catalog(), &job.work.artifact, &job.work.table);
    let partition = Partition { cluster, job, entries, edits: Vec::new(), untested: Output::default(), retests, sql: None, parts, summary };
    Ok(stream::try_unfold(Some(partition), advance).boxed())
}

/// The state is `None` after the summary.
async fn advance(state: Option<Partition>) -> Result<Option<(RecordBatch, Option<Partition>)>> {
    let Some(mut partition) = state else { return Ok(None) };
    loop {
        let entries = partition.entries.next_chunk(CHUNK_BYTES).await?;
        if entries.is_empty() {
            partition.stage().await?;
            return Ok(Some((summary_batch(&partition.summary)?, None)));
        }
        let claims = partition.compare(entries)?;
        if partition.edits.len().max(partition.untested.bytes()) >= STAGE_BYTES {
            partition.stage().await?;
        }
        if claims.num_rows() > 0 {
            return Ok(Some((claims, Some(partition))));
        }
        // Sorted rows in memory are always ready, so nothing else yields.
        tokio::task::yield_now().await;
    }
}

impl Partition {
    /// Adds the edits of a chunk, and returns its claims: its unique values, and its references within the table.
    fn compare(&mut self, entries: Vec<Entry>) -> Result<RecordBatch> {
        let chunk = Chunk::of(entries)?;
        let delta = chunk.delta(&self.job)?;
        if self.job.work.is_dry_run {
            let changed = delta.changed_windows(self.job.work.artifact.window.as_ref(), self.job.windows.clone());
            self.summary.changed_windows = self.summary.changed_windows.union(&changed);
            self.summary.rows_changed += delta.changed;
            return EntryBuilder::default().finish();
        }
        self.edits.extend_from_slice(&delta.edits);
        let kept = if self.retests { chunk.kept(&self.job, &delta)? } else { Output::default() };
        if row_tests(&self.job, self.retests).is_some() {
            delta.written()?.into_iter().chain(kept.rows()).for_each(|row| self.untested.push(row));
        }
        let summary = &mut self.summary;
        summary.rows_given += chunk.output.len() as u64;
        summary.rows_changed += delta.changed;
        summary.earliest = delta.before.iter().chain(&delta.after).map(|row| row.time).chain(summary.earliest).min();
        summary.tallies.add(&self.job.boundaries, &delta.before, &delta.after);
        let mut claims = EntryBuilder::default();
        chunk.add_claims(&self.job, &delta, &mut claims)?;
        if let Some(tests) = self.job.self_references() {
            references::add_claims(&tests, &chunk.stored_rows(&self.job)?, &delta, &kept, &mut claims)?;
        }
        claims.finish()
    }

    async fn test(&mut self) -> Result<()> {
        let rows = std::mem::take(&mut self.untested);
        let Some(tests) = row_tests(&self.job, self.retests).filter(|_| rows.bytes() > 0) else {
            return Ok(());
        };
        let sql = self.sql.take().map_or_else(|| Sql::new(self.cluster.clone()), Ok)?;
        let session = self.sql.insert(sql).session(HashMap::new())?;
        let (catalog, rows) = (self.cluster.catalog(), rows.rows().collect::<Vec<_>>());
        tests.check(&session, Targets::Deployed(&catalog), &rows, OwnRows::default()).await
    }

    async fn stage(&mut self) -> Result<()> {
        self.test().await?;
        let (work, edits) = (&self.job.work, std::mem::take(&mut self.edits));
        let token = WriteToken { run: self.job.run, environment: environment::of(&work.artifact.name) };
        self.cluster.stage_parts(&work.table, token, edits.into(), &mut self.parts).await
    }
}

/// The tests that a partition decides by itself.
fn row_tests(job: &Job, retests: bool) -> Option<WrittenRowTests<'_>> {
    WrittenRowTests::of(&job.work.artifact, &job.work.table, retests)?.without_self_references()
}

/// The last batch of a partition.
pub fn summary_batch(summary: &Summary) -> Result<RecordBatch> {
    let body = serde_json::to_vec(summary).map_err(|e| Error::internal(format!("cannot encode the summary of a partition: {e}")))?;
    let (route, mut entries) = (summary.slot.index.to_be_bytes(), EntryBuilder::default());
    entries.push(Kind::Summary, &route, &route, Micros::default(), &body);
    entries.finish()
}

/// A partition's share of the part numbers `all`.
pub fn part_numbers(slot: Slot, all: &Range<u32>) -> Result<Range<u32>> {
    let numbers = u32::try_from(slot.index).ok().zip(u32::try_from(slot.count).ok()).filter(|(index, count)| index < count);
    let unknown = || Error::internal(format!("a stage of {} partitions has no partition {}", slot.count, slot.index));
    let (index, count) = numbers.ok_or_else(unknown)?;
    let share = (all.end - all.start) / count;
    Ok(all.start + index * share..all.start + (index + 1) * share)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_have_disjoint_part_numbers_above_those_of_the_coordinator() {
        for count in [1, 2, 7, 6_400] {
            let shares: Vec<_> = (0..count).map(|index| part_numbers(Slot { index, count }, &ROW_PARTS).unwrap()).collect();
            assert!(
                shares[0].start == ROW_PARTS.start
                    && shares[count - 1].end <= ROW_PARTS.end
                    && shares.iter().all(|share| share.len() > 100_000)
            );
            assert!(shares.array_windows().all(|[a, b]| a.end <= b.start));
            assert!(part_numbers(Slot { index: count, count }, &ROW_PARTS).is_err());
        }
    }
}
