//! The steps that replace the hidden state on the stage workers: encode the rows of a state query, read the stored state, and
//! compare and stage the entries of one partition. An entry's route is its key.

use super::entry::{Batches, Entry, EntryBuilder, Kind};
use super::job::{Job, Slot, Summary};
use super::partition::{ROW_PARTS, part_numbers, summary_batch};
use super::sorted::SortedEntries;
use crate::execute::step::{DeltaPlans, stamp_of};
use crate::table::snapshot::TargetSnapshot;
use crate::table::state::{self, StateWriter};
use cluster_client::Cluster;
use common::key::KeyRange;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, ErrorKind, Result};
use datafusion::arrow::array::RecordBatch;
use delta::{DeltaPlan, StateEntry};
use futures::stream::{self, StreamExt, TryStreamExt};
use query::Sql;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;

/// Bytes of entries that are compared at a time.
const CHUNK_BYTES: usize = 2 << 20;

/// Names a query of a rebuild to another process, which derives the same delta plan from the SQL.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StateQuery {
    /// The [stamp](stamp_of) of the plan.
    pub stamp: u64,
    /// The run's lookback range.
    pub lookback: RangeSet,
    /// See [`delta::Rebuild::defer_query`].
    pub id: (usize, bool),
}

/// State entries as shuffle entries.
///
/// # Errors
/// As [`EntryBuilder::finish`].
pub fn state_batch(kind: Kind, entries: impl IntoIterator<Item = StateEntry>) -> Result<RecordBatch> {
    let mut batch = EntryBuilder::default();
    entries.into_iter().for_each(|(key, value)| batch.push(kind, &key, &key, Micros::default(), &value));
    batch.finish()
}

/// Turns the rows of a query into the entries that lie in the job's ranges.
pub fn encode(cluster: Arc<Cluster>, job: Arc<Job>, query: StateQuery, rows: Batches) -> Batches {
    let start = async move {
        let plan = delta_plan(cluster, &job, &query).await?;
        let encode_batch = move |batch: Result<RecordBatch>| {
            let batch = batch?;
            let entries = plan.rebuild(None, 0).and_then(|rebuild| rebuild.entries_of(query.id, &batch));
            let entries = entries.map_err(|reason| Error::invalid(reason.to_string()))?;
            state_batch(Kind::Output, entries.into_iter().filter(|(key, _)| job.covers(key)))
        };
        Ok::<Batches, Error>(rows.map(encode_batch).boxed())
    };
    stream::once(start).try_flatten().boxed()
}

async fn delta_plan(cluster: Arc<Cluster>, job: &Job, query: &StateQuery) -> Result<Arc<DeltaPlan>> {
    let session = Sql::new(cluster)?.session(HashMap::new())?;
    let planned = DeltaPlans::default().fresh(&session, &job.work, &query.lookback).await?;
    let differs = || Error::invalid("a stage worker has derived another delta plan from the SQL");
    planned.ok().filter(|plan| stamp_of(plan) == query.stamp).ok_or_else(differs)
}

/// The stored entries in the job's ranges. The first slot reads all of them, because they are adjacent in their table.
pub fn read(cluster: &Arc<Cluster>, job: &Job, slot: Slot) -> Batches {
    if slot.index > 0 {
        return stream::empty().boxed();
    }
    let base = TargetSnapshot { cluster, table: &job.work.table, version: job.base };
    let ranges = job.ranges.clone().unwrap_or_else(|| vec![KeyRange::ALL]);
    state::read(&base, ranges).map(|entries| state_batch(Kind::Stored, entries?)).boxed()
}

/// Stages the differences between the new and the stored entries of one partition, and then returns its summary.
///
/// An error of the kind `InvalidArgument` comes from the input, so nothing is staged by then.
pub fn stage_delta(cluster: Arc<Cluster>, job: Arc<Job>, slot: Slot, entries: SortedEntries) -> Batches {
    stream::once(stage_all(cluster, job, slot, entries)).boxed()
}

async fn stage_all(cluster: Arc<Cluster>, job: Arc<Job>, slot: Slot, mut entries: SortedEntries) -> Result<RecordBatch> {
    let base = TargetSnapshot { cluster: &cluster, table: &job.work.table, version: job.base };
    let mut writer = StateWriter::of_partition(&base, job.run, job.started_at, part_numbers(slot, &(ROW_PARTS.end..u32::MAX))?);
    let mut chunk = entries.next_chunk(CHUNK_BYTES).await?;
    let staged = async {
        while !chunk.is_empty() {
            let (new, stored): (Vec<Entry>, Vec<Entry>) = chunk.into_iter().partition(|entry| entry.kind == Kind::Output);
            let stored: Vec<StateEntry> = stored.into_iter().map(|entry| (entry.key, entry.body)).collect();
            writer.compare_with(stored).await?;
            for entry in &new {
                writer.push(&entry.key, &entry.body).await?;
            }
            tokio::task::yield_now().await;
            chunk = entries.next_chunk(CHUNK_BYTES).await?;
        }
        writer.finish().await
    };
    let state = staged.await.map_err(|e| if e.kind == ErrorKind::InvalidArgument { Error::internal(e.message) } else { e })?;
    summary_batch(&Summary { slot, state, ..Summary::default() })
}
