//! Point lookups: reads rows of a tablet by key.

use crate::event_time::EventTimes;
use crate::metrics::Metrics;
use crate::raw::{RawRow, Scan};
use crate::read::{BATCH_BYTES, BATCH_ROWS, NonBlockingRead, Sweep, View, row_now, stored, with_memory};
use crate::series::SampleRows;
use crate::tablet::RowBatches;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::read_view::{SstHandle, State};
use crate::tablet::state::snapshots::SnapshotGuard;
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use common::row::{ReadSpec, Row};
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use futures::StreamExt;
use futures::future::try_join_all;
use futures::stream;
use std::sync::Arc;

/// Rows that are looked up concurrently.
const CONCURRENT_LOOKUPS: usize = 16;

/// What a read wants of each row; the ranges are left out.
pub(crate) fn of_row(table: &Arc<Table>, spec: &ReadSpec, at: Seq) -> Scan {
    Scan {
        columns: spec.columns.clone(),
        // Whether a row exists may hang on any of its cells.
        others: spec.keep_empty_rows,
        // Newer cells outside the range still count as versions; older ones decide nothing.
        oldest: spec.timestamps.start,
        event_times: EventTimes::of(table, &spec.ranges, spec.event_time),
        ..Scan::all(Vec::new(), at)
    }
}

/// A row of a state, if it is in memory and its like is read without a wait.
fn now(state: &State, key: &[u8], scan: &Scan, view: &View) -> Result<NonBlockingRead> {
    if state.known.has_series() {
        return Ok(NonBlockingRead::Unsure);
    }
    let time = scan.event_times.as_ref().and_then(|times| times.time(key));
    let sstables = state.sstables.iter().filter(|sst| time.is_none_or(|time| sst.may_hold(time)));
    row_now(sstables.map(|sst| &**sst), state.memtables(), key, scan, view)
}

/// One row of a state.
async fn row(state: &State, key: &[u8], scan: &Scan, view: &View) -> Result<Option<Row>> {
    if let NonBlockingRead::Row(row) = now(state, key, scan, view)? {
        return Ok(row);
    }
    read_row(state, key, scan, view).await
}

/// One row of a state that [`now`] does not give.
async fn read_row(state: &State, key: &[u8], scan: &Scan, view: &View) -> Result<Option<Row>> {
    if state.known.has_series() {
        return Box::pin(read_sample(state, key, scan, view)).await;
    }
    let sstables = state.sstables_at(scan.event_times.as_ref().and_then(|times| times.time(key)));
    let found = if sstables.is_empty() { RawRow::default() } else { stored(&sstables, key, scan).await? };
    Ok(resolve(state, found, key, scan, view))
}

/// One row, given what the SSTables hold of it.
fn resolve(state: &State, stored: RawRow, key: &[u8], scan: &Scan, view: &View) -> Option<Row> {
    let mut found = with_memory(stored, key, state.memtables(), None, scan, view.newest());
    if found.is_empty() {
        return None;
    }
    if found.key.is_empty() {
        found.key = Bytes::copy_from_slice(key);
    }
    view.resolve(found, scan.at)
}

/// One row of a metrics table.
async fn read_sample(state: &State, key: &[u8], scan: &Scan, view: &View) -> Result<Option<Row>> {
    let (table, ranges) = (&state.known.table, vec![KeyRange::single(key)]);
    let scan = Scan { event_times: EventTimes::of(table, &ranges, None), ranges, ..scan.clone() };
    SampleRows::new(state.sources_of(None), table, scan, view.clone()).next().await
}

/// False if no source has a row from the first to the last of the sorted `keys`, as when new rows come in key order.
fn may_have_any(state: &State, keys: &[KeyRange]) -> bool {
    let Some((lowest, highest)) = keys.first().zip(keys.last()) else { return false };
    let span = KeyRange { start: lowest.start.clone(), end: highest.end.clone() };
    let mut bounds = state.sstables.iter().filter_map(|sstable| sstable.0.entry.keys.as_ref());
    state.known.has_series()
        || bounds.any(|(first, last)| *first <= highest.start && lowest.start <= *last)
        || state.memtables().any(|memtable| memtable.meets(&span))
}

struct KeysRead {
    state: Arc<State>,
    scan: Scan,
    view: View,
    /// Those still to come, the next one last.
    keys: Vec<KeyRange>,
    sweep: Option<Box<Sweep<SstHandle>>>,
    /// Rows that may still be given; 0 ends.
    left: u64,
    metrics: Arc<Metrics>,
    _guard: SnapshotGuard,
}

impl KeysRead {
    async fn batch(&mut self) -> Result<Vec<Row>> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while self.left > 0 && batch.len() < BATCH_ROWS && bytes < BATCH_BYTES && !self.keys.is_empty() {
            let at_once = CONCURRENT_LOOKUPS.min(usize::try_from(self.left).unwrap_or(CONCURRENT_LOOKUPS)).min(self.keys.len());
            let keys = self.keys.split_off(self.keys.len() - at_once);
            for row in self.rows(&keys).await?.into_iter().flatten() {
                bytes += row.bytes();
                batch.push(row);
                self.left -= 1;
            }
        }
        Ok(batch)
    }

    /// The rows of some keys, from the last to the first.
    async fn rows(&mut self, keys: &[KeyRange]) -> Result<Vec<Option<Row>>> {
        let (state, scan, view) = (&*self.state, &self.scan, &self.view);
        let Some(sweep) = &mut self.sweep else {
            return try_join_all(keys.iter().rev().map(|key| row(state, &key.start, scan, view))).await;
        };
        let others = &sweep.others[..];
        let looked_up = match others {
            [] => Vec::new(),
            _ => try_join_all(keys.iter().rev().map(|key| stored(others, &key.start, scan))).await?,
        };
        let (mut looked_up, mut rows) = (looked_up.into_iter(), Vec::with_capacity(keys.len()));
        for key in keys.iter().rev() {
            let mut found = sweep.row(&key.start).await?;
            found.join(looked_up.next().unwrap_or_default());
            rows.push(resolve(state, found, &key.start, scan, view));
        }
        Ok(rows)
    }
}

/// A row that [`Inner::read_row_now`] could not give, and all that reading it takes.
pub(crate) struct RowRead {
    state: Arc<State>,
    scan: Scan,
    view: View,
}

impl Inner {
    /// One row if it is in memory, else what reads it.
    pub(crate) fn read_row_now(&self, key: &[u8], spec: &ReadSpec, at: Seq) -> Result<std::result::Result<Option<Row>, RowRead>> {
        if !self.range.contains(key) {
            let text = format!("key {:?} lies outside the tablet: refresh the tablet map", Bytes::copy_from_slice(key));
            return Err(Error::not_mine(text));
        }
        let (at, state) = self.state_at(at, |span| span.contains(key))?;
        let scan = of_row(&state.known.table, spec, at);
        let view = View::new(state.known.rules.clone(), spec, self.now_for(&state));
        match now(&state, key, &scan, &view)? {
            NonBlockingRead::Row(row) => {
                if row.is_some() {
                    self.shared.metrics.rows_read.add(1);
                }
                Ok(Ok(row))
            }
            NonBlockingRead::Unsure => Ok(Err(RowRead { state: arc_swap::Guard::into_inner(state), scan, view })),
        }
    }

    /// The end of [`Self::read_row_now`].
    pub(crate) async fn read_row(&self, key: &[u8], read: RowRead) -> Result<Option<Row>> {
        let row = read_row(&read.state, key, &read.scan, &read.view).await?;
        self.shared.metrics.rows_read.add(u64::from(row.is_some()));
        Ok(row)
    }

    /// The time that ages of cells are taken at; any, if no rule asks for them.
    pub(crate) fn now_for(&self, state: &State) -> Micros {
        if state.known.ages { self.shared.config.clock.now() } else { Micros(0) }
    }

    /// Single rows, in key order: each looked up, some at a time, or found by a [`Sweep`].
    pub(crate) fn read_keys(self: &Arc<Self>, mut keys: Vec<KeyRange>, spec: ReadSpec, at: Seq) -> Result<RowBatches> {
        let (at, guard, state) = self.snapshot(at, &keys)?;
        if keys.len() > CONCURRENT_LOOKUPS && !may_have_any(&state, &keys) {
            keys.clear();
        }
        let left = if spec.row_limit == 0 { u64::MAX } else { spec.row_limit };
        let scan = of_row(&state.known.table, &spec, at);
        if let Some(times) = &scan.event_times {
            keys.retain(|key| times.passes(&key.start));
        }
        // The other SSTables of a sweep are asked for every key, whatever its time slice.
        let may_sweep = scan.event_times.is_none() && !state.known.has_series();
        let sweep = may_sweep.then(|| Sweep::new(&state.sstables, &keys, &scan, spec.reverse)).flatten().map(Box::new);
        if !spec.reverse {
            keys.reverse();
        }
        let read = KeysRead {
            sweep,
            scan,
            view: View::new(state.known.rules.clone(), &spec, self.now_for(&state)),
            state,
            keys,
            left,
            metrics: self.shared.metrics.clone(),
            _guard: guard,
        };
        let batches = stream::try_unfold(read, |mut read| async move {
            let batch = read.batch().await?;
            read.metrics.rows_read.add(batch.len() as u64);
            Ok((!batch.is_empty()).then_some((batch, read)))
        });
        Ok(batches.boxed())
    }
}
