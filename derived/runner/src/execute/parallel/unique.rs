//! The check step: finds a duplicate unique value or a dangling reference among the claims of one partition, and passes summaries through.

use super::entry::{Batches, Entry, EntryBuilder, Kind};
use super::job::Job;
use super::references;
use super::sorted::SortedEntries;
use crate::table::encode::key_text;
use crate::table::unique_check::Constraints;
use common::{Error, Result};
use datafusion::arrow::array::RecordBatch;
use futures::stream::{self, StreamExt};
use std::sync::Arc;

/// Bytes of claims that are checked at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// Starts the step. It returns one batch, after all claims are checked.
pub fn check(job: Arc<Job>, entries: SortedEntries) -> Batches {
    stream::once(check_all(job, entries)).boxed()
}

async fn check_all(job: Arc<Job>, mut entries: SortedEntries) -> Result<RecordBatch> {
    let mut summaries = EntryBuilder::default();
    loop {
        let chunk = entries.next_chunk(CHUNK_BYTES).await?;
        if chunk.is_empty() {
            return summaries.finish();
        }
        let (passed, claims): (Vec<_>, Vec<_>) = chunk.into_iter().partition(|entry| entry.kind == Kind::Summary);
        passed.iter().for_each(|entry| summaries.push(entry.kind, &entry.route, &entry.key, entry.time, &entry.body));
        check_chunk(&job, &claims)?;
        tokio::task::yield_now().await;
    }
}

/// Only a change of the run can fail it, as in a run in one process.
fn check_chunk(job: &Job, claims: &[Entry]) -> Result<()> {
    for group in claims.chunk_by(|a, b| a.route == b.route) {
        if let Some(reference) = references::dangling(group) {
            let tests = job.self_references().ok_or_else(|| Error::internal("a row has a reference that no test asks for"))?;
            return Err(tests.violation(&reference.route, key_text(&job.work.table, &reference.key)));
        }
        let Some(changed) = group.iter().find(|entry| entry.kind == Kind::ChangedClaim) else { continue };
        if let Some(other) = group.iter().find(|entry| entry.key != changed.key) {
            let constraints = Constraints::of(&job.work.table, &job.work.artifact);
            return Err(constraints.violation(&changed.route, [&changed.key[..], &other.key[..]], &changed.body));
        }
    }
    Ok(())
}
