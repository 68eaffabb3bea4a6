//! Partial aggregates of a metrics table. Names and labels are hashed once for each series.

use super::rollups::{has_rollup, run_groups};
use super::table::Groups;
use super::values::Values;
use super::{Batches, GROUP_BYTES, MAX_YIELDS_PER_BATCH};
use crate::arrow::samples::SampleScan;
use crate::series::File;
use arrow_array::RecordBatch;
use common::partial_aggregate::Grouping;
use common::{Error, Result};
use futures::stream::{self, StreamExt, TryStreamExt, try_unfold};

/// The most samples behind one batch of roll-ups.
const ROLLUP_BATCH_SAMPLES: usize = 64 << 10;

impl<R: File> SampleScan<R> {
    /// The groups of a scan whose columns are [those of the grouping](Grouping::columns).
    pub(crate) fn groups(mut self, grouping: Grouping) -> Result<Batches> {
        let schema = grouping.schema(self.plan.shape.projection.schema())?;
        if has_rollup(&grouping) {
            self.plan.batch_rows = ROLLUP_BATCH_SAMPLES;
            return Ok(self.columns().map(move |samples| run_groups(samples?, &grouping, &schema)).boxed());
        }
        let rounds = try_unfold((self, grouping, schema), |(mut scan, grouping, schema)| async move {
            let Some(groups) = scan.next_groups(&grouping).await? else { return Ok::<_, Error>(None) };
            let progress = (groups.counts().0 == 0).then(|| Ok(RecordBatch::new_empty(schema.clone())));
            let batches = groups.into_batches(schema.clone(), scan.plan.batch_rows).chain(progress);
            Ok(Some((stream::iter(batches), (scan, grouping, schema))))
        });
        Ok(rounds.try_flatten().boxed())
    }

    async fn next_groups(&mut self, grouping: &Grouping) -> Result<Option<Groups>> {
        let mut all = None;
        for _ in 0..MAX_YIELDS_PER_BATCH {
            let Some(columns) = self.next().await? else { break };
            let (groups, rows) =
                (all.get_or_insert_with(|| Groups::new(grouping, self.plan.shape.projection.schema(), None)), columns.rows());
            let forms = columns.into_forms(self.plan.shape.projection.schema());
            groups.add(&forms.into_iter().map(Values::of).collect::<Result<Vec<_>>>()?, rows, None);
            if rows == 0 || groups.bytes() >= GROUP_BYTES {
                break;
            }
        }
        Ok(all)
    }
}
