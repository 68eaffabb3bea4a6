//! Flush and compaction of metrics tables and roll-ups: series go in, in key order, and one SSTable of pages per time slice comes out.
//!
//! - `slices`: assigns times to slices.
//! - `retention`: drops the versions and seqs that no reader needs.
//! - `outputs`: writes the SSTables.

mod outputs;
mod retention;
mod slices;

pub(crate) use retention::SampleRetention;

use super::range_deletes::RangeDeletes;
use super::{Output, RateLimiter, Retention, Target, Trigger};
use crate::memtable::Memtable;
use crate::read::Sources;
use crate::series::{File, MergeOptions, SeriesMerge, live_times};
use common::Result;
use common::ids::Seq;
use common::time::Micros;
use outputs::SeriesOutputs;
use series_model::InclusiveTimeRange;
use series_store::{Selection, Versions};
use slices::Slices;

/// Samples after which other tasks get their turn.
const YIELD_SAMPLES: usize = 1 << 14;
/// The bytes that the rate limiter counts for a sample.
const SAMPLE_BYTES: usize = 8;

/// Writes all versions of a memtable's unexpired samples, and its range deletes.
pub(super) async fn flush(table: &Memtable, target: Target) -> Result<Vec<Output>> {
    let hours = table.head().map(|head| head.hours()).unwrap_or_default();
    let slices = Slices::of_flush(&target.slicer, hours.iter().map(|(start, _)| *start));
    let times = InclusiveTimeRange::new(target.slicer.table().expired_before().0, i64::MAX);
    let cursor = table.head().map(|head| head.cursor(Selection { times, ..Selection::default() }, false));
    let mut outputs = SeriesOutputs::new(target, slices);
    let copied = async {
        let Some(mut cursor) = cursor else { return Ok(()) };
        let (mut versions, mut samples) = (Versions::default(), 0);
        while cursor.advance() {
            versions.clear();
            cursor.read(&mut versions);
            outputs.add(cursor.name(), cursor.labels(), &versions).await?;
            samples += versions.weight() + 1;
            if samples >= YIELD_SAMPLES {
                samples = 0;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    };
    let copied = copied.await;
    outputs.conclude(copied, RangeDeletes::new(table.range_deletes(Seq::MAX)).keep(None)).await
}

/// Writes the roll-ups of a run: each name and label set with its versions, in key order.
pub(crate) async fn write_rollups(series: &[(&str, &str, Versions)], target: Target) -> Result<Vec<Output>> {
    let slices = Slices::of_rollups(&target.slicer);
    let (mut outputs, mut added) = (SeriesOutputs::new(target, slices), Ok(()));
    for (name, labels, versions) in series {
        added = outputs.add(name, labels, versions).await;
        if added.is_err() {
            break;
        }
    }
    outputs.conclude(added, Vec::new()).await
}

/// Merges SSTables. The two rules decide which range deletes and which samples stay. The ages of roll-ups are as of `removal`.
pub(crate) async fn merge(
    sources: Sources<impl File>,
    (delete_rule, mut sample_rule): (&Retention, SampleRetention),
    removal: Micros,
    trigger: Trigger,
    target: Target,
    rate_limiter: &RateLimiter,
) -> Result<Vec<Output>> {
    let mut deletes = RangeDeletes::new(sources.range_deletes(Seq::MAX).await?);
    let unexpired = Selection { times: live_times(target.slicer.table(), removal, None), ..Selection::default() };
    let options = MergeOptions { is_rollup: !target.slicer.table().is_metrics(), ..MergeOptions::default() };
    let mut merge = SeriesMerge::open(&sources, unexpired, options).await?;
    let inputs: Vec<_> = sources.sstables.iter().filter_map(|file| file.entry().slice.slice).collect();
    let slices = Slices::of_merge(&target.slicer, &inputs, trigger);
    let mut outputs = SeriesOutputs::new(target, slices);
    let copied = async {
        let (mut versions, mut samples) = (Versions::default(), 0);
        while merge.next_series().await? {
            while merge.read(&mut versions).await? {
                samples += versions.weight();
                sample_rule.apply(merge.name(), merge.labels(), &mut versions);
                outputs.add(merge.name(), merge.labels(), &versions).await?;
                if samples >= YIELD_SAMPLES {
                    rate_limiter.spend(std::mem::take(&mut samples) * SAMPLE_BYTES).await;
                    tokio::task::yield_now().await;
                }
            }
        }
        Ok(())
    };
    let copied = copied.await;
    deletes.need(sample_rule.needed_deletes());
    outputs.conclude(copied, deletes.keep(Some(delete_rule))).await
}
