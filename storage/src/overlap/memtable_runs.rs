//! The columnar copy of a memtable: sorted runs, each an in-memory SSTable with the mutations of one seq range.
//!
//! A scan converts only the mutations that no run has yet. Small runs are converted again together with those, as in size-tiered
//! compaction, so the number of runs stays logarithmic. A memtable that no long scan reads has no copy.

use super::cache::OverlapCache;
use super::memory_sstable::MemoryWriter;
use crate::memtable::{Flushed, Memtable, MemtableCursor};
use crate::raw::{LiveVersions, Scan};
use crate::read::Rules;
use crate::sstable::Reader;
use crate::store_requests::Requests;
use common::ids::Seq;
use common::key::KeyRange;
use common::schema::Table;
use common::{Error, Result};
use std::sync::Arc;
use tokio::sync::Mutex;

/// A run stays as it is only if it has more than this many times the mutations of the next one.
const SIZE_RATIO: usize = 4;
/// A run of at most this many mutations is always converted again.
const SMALL_RUN_MUTATIONS: usize = 256;
/// Runs are not joined beyond this many mutations, which bounds the delay of the scan that joins them.
const MAX_JOINED_MUTATIONS: usize = 1 << 18;
/// Rows after which a conversion yields to other tasks.
const YIELD_ROWS: usize = 1024;

/// In seq order, without gaps. Held during a conversion, so that concurrent scans wait for it instead of repeating it.
type Runs = Mutex<Vec<Run>>;

/// The mutations numbered in `(above, upto]`.
#[derive(Clone, Debug)]
struct Run {
    above: Seq,
    upto: Seq,
    /// The memtable's mutations up to `upto`, about.
    mutations_upto: usize,
    /// Present if obsolete versions of often overwritten rows were left out. The run then serves only these rules, from `upto` on.
    trimmed_by: Option<Rules>,
    sstable: Option<Arc<Reader>>,
}

#[derive(Clone)]
struct Converter {
    memtable: Arc<Memtable>,
    cache: Arc<OverlapCache>,
    table: Arc<Table>,
    /// `None`: all versions are kept.
    rules: Option<Rules>,
}

fn runs_of(memtable: &Memtable) -> Option<Arc<Runs>> {
    memtable.columnar_copy().runs()
}

/// The mutations that the next long scan would have to convert, about.
pub(crate) fn unconverted_mutations(memtable: &Memtable) -> usize {
    let converted = runs_of(memtable).and_then(|runs| runs.try_lock().ok()?.last().map(|run| run.mutations_upto));
    memtable.mutations().saturating_sub(converted.unwrap_or(0))
}

/// The runs that earlier scans have left. There are none during a conversion.
pub(crate) fn converted_runs(memtable: &Memtable) -> Vec<Arc<Reader>> {
    let sstables = |runs: &[Run]| runs.iter().filter_map(|run| run.sstable.clone()).collect::<Vec<_>>();
    runs_of(memtable).and_then(|runs| runs.try_lock().ok().map(|runs| sstables(&runs))).unwrap_or_default()
}

/// SSTables that together have the memtable's cells and tombstones up to `at`, and possibly later ones. They have no range tombstones.
///
/// With `rules`, they may omit the versions that those make obsolete.
///
/// # Errors
/// `Internal`.
pub(crate) async fn memtable_runs(
    memtable: &Arc<Memtable>,
    at: Seq,
    (table, rules): (&Arc<Table>, Option<&Rules>),
    cache: &Arc<OverlapCache>,
) -> Result<Vec<Arc<Reader>>> {
    let Some((_, last)) = memtable.seqs().filter(|(first, _)| *first <= at) else { return Ok(Vec::new()) };
    let converter = Converter { memtable: memtable.clone(), cache: cache.clone(), table: table.clone(), rules: rules.cloned() };
    let mut sstables = Vec::new();
    for run in converter.runs_upto(at.min(last)).await? {
        if run.above >= at {
            break;
        }
        let lacks_versions = run.trimmed_by.is_some() && at < run.upto;
        let run = if lacks_versions { converter.convert(run.above, at).await? } else { run };
        sstables.extend(run.sstable);
    }
    Ok(sstables)
}

impl Converter {
    /// All runs, after extending them to `upto`.
    async fn runs_upto(&self, upto: Seq) -> Result<Vec<Run>> {
        let runs = runs_of(&self.memtable).ok_or_else(|| Error::internal("the columnar copy of a memtable has an unknown type"))?;
        let mut runs = runs.lock_owned().await;
        if let Some(stale) = runs.iter().position(|run| run.trimmed_by.is_some() && run.trimmed_by != self.rules) {
            runs.truncate(stale);
        }
        if runs.last().is_some_and(|run| run.upto >= upto) {
            return Ok(runs.to_vec());
        }
        // The task outlives a cancelled scan. Otherwise scans with a short deadline would start the same conversion again and again.
        let this = self.clone();
        let task = tokio::spawn(Requests::carry(async move {
            this.extend(&mut runs, upto).await?;
            Ok::<_, Error>(runs.to_vec())
        }));
        task.await.map_err(|e| Error::internal(format!("converting a memtable for a scan: {e}")))?
    }

    async fn extend(&self, runs: &mut Vec<Run>, upto: Seq) -> Result<()> {
        let ends: Vec<usize> = runs.iter().map(|run| run.mutations_upto).collect();
        let kept = kept_runs(&ends, self.memtable.mutations());
        let above = runs[..kept].last().map_or(Seq::ZERO, |run| run.upto);
        let run = self.convert(above, upto).await?;
        runs.truncate(kept);
        runs.push(run);
        let bytes: u64 = runs.iter().filter_map(|run| run.sstable.as_ref()).map(|sstable| sstable.entry().size).sum();
        self.memtable.columnar_copy().set_bytes(bytes as usize);
        Ok(())
    }

    async fn convert(&self, above: Seq, upto: Seq) -> Result<Run> {
        let mutations_upto = self.memtable.mutations();
        let live = self.rules.clone().map(|rules| LiveVersions { from: upto, rules });
        let scan = Arc::new(Scan { above, live, ..Scan::all(vec![KeyRange::ALL], upto) });
        let mut cursor = MemtableCursor::new(self.memtable.clone(), scan);
        let (mut writer, mut rows) = (MemoryWriter::new(&self.cache, &self.table), 0usize);
        while let Some(row) = cursor.next_flushed() {
            match row {
                Flushed::Plain(entry) if writer.push_plain(&entry)? => {}
                Flushed::Plain(entry) => writer.add(&entry.to_raw()).await?,
                Flushed::Raw(row) => writer.add(&row).await?,
            }
            rows += 1;
            if rows.is_multiple_of(YIELD_ROWS) {
                tokio::task::yield_now().await;
            }
        }
        self.cache.metrics.memtable_rows_converted.add(rows as u64);
        let trimmed_by = if cursor.may_have_trimmed() { self.rules.clone() } else { None };
        Ok(Run { above, upto, mutations_upto, trimmed_by, sstable: writer.finish().await? })
    }
}

/// How many of the oldest runs stay. `ends` are their cumulative mutation counts, and the memtable has `total`.
fn kept_runs(ends: &[usize], total: usize) -> usize {
    let mut kept = ends.len();
    while kept > 0 {
        let (start, end) = (ends[..kept - 1].last().copied().unwrap_or(0), ends[kept - 1]);
        let is_small = end.saturating_sub(start) <= (total.saturating_sub(end) * SIZE_RATIO).max(SMALL_RUN_MUTATIONS);
        if !is_small || total.saturating_sub(start) > MAX_JOINED_MUTATIONS {
            break;
        }
        kept -= 1;
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_after_every_write_leaves_few_runs_and_converts_each_row_a_few_times() {
        let (mut ends, mut converted, total) = (Vec::new(), 0, 1_000_000);
        for mutations in (500..=total).step_by(500) {
            ends.truncate(kept_runs(&ends, mutations));
            converted += mutations - ends.last().copied().unwrap_or(0);
            ends.push(mutations);
            assert!(ends.len() <= 8, "{ends:?}");
        }
        assert!(converted <= 10 * total, "{converted}");
    }

    #[test]
    fn a_few_writes_leave_a_large_run_as_it_is() {
        assert_eq!(kept_runs(&[100_000], 100_010), 1);
        assert_eq!(kept_runs(&[100_000, 100_010], 100_011), 1);
        assert_eq!(kept_runs(&[200], 201), 0);
    }
}
