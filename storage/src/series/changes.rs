//! Change scans of a metrics table: the samples that differ between two seqs.
//!
//! One merge reads only the blocks with newer seqs, and finds the keys and times that were written. A second merge reads those from
//! all sources, and compares the two snapshots. Under a newer range delete, everything is compared.

use super::merge::{MergeOptions, SeriesMerge};
use super::rows::ValueColumns;
use super::visibility::Visibility;
use super::{File, key_bounds};
use crate::read::{BATCH_BYTES, BATCH_ROWS, ChangeSegment, FragmentedTombstones, Sources, change_segments};
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use common::row::{Row, RowChange};
use common::schema::Table;
use common::{Error, Result};
use futures::stream::{self, BoxStream, try_unfold};
use futures::{StreamExt, TryStreamExt};
use series_model::key::{is_histogram_time, row_key};
use series_model::{Composite, InclusiveTimeRange, Rollup};
use series_store::{Selection, Versions};
use std::collections::VecDeque;

/// The most written series that one comparison covers.
const SERIES_PER_COMPARISON: usize = 16 << 10;

/// The bits of a sample.
#[derive(PartialEq)]
struct Bits<'a> {
    float: u64,
    composite: Option<&'a Composite>,
    rollup: Option<[u64; 9]>,
}

/// A piece of a series at one seq.
struct Image {
    visibility: Visibility,
    samples: Versions,
    position: usize,
}

impl Image {
    fn new(tombstones: &FragmentedTombstones, at: Seq) -> Self {
        Self { visibility: Visibility::new(tombstones, at), samples: Versions::default(), position: 0 }
    }

    fn time(&self) -> Option<i64> {
        self.samples.times.get(self.position).copied()
    }

    fn take_at(&mut self, time: i64) -> Option<Bits<'_>> {
        let value = (self.time() == Some(time)).then(|| self.samples.values[self.position])?;
        let (composite, rollup) = (self.samples.composite(self.position), self.samples.rollups.get(self.position).map(Rollup::to_words));
        self.position += 1;
        Some(Bits { float: value.to_bits(), composite, rollup })
    }
}

struct Changes<R> {
    sources: Sources<R>,
    between: (Seq, Seq),
    times: InclusiveTimeRange,
    columns: ValueColumns,
    segments: VecDeque<ChangeSegment>,
    /// Finds the writes in the current segment.
    written: Option<SeriesMerge<R>>,
    /// Reads the series that are compared.
    compared: Option<SeriesMerge<R>>,
    old: Image,
    new: Image,
}

/// The changed rows of `ranges`, which are sorted and disjoint.
pub(crate) fn changes(
    sources: Sources<impl File>,
    table: &Table,
    between: (Seq, Seq),
    (ranges, times): (Vec<KeyRange>, InclusiveTimeRange),
    guard: impl Send + 'static,
) -> BoxStream<'static, Result<Vec<RowChange>>> {
    let (columns, (from, to)) = (ValueColumns::of(table), between);
    let batches = async move {
        let tombstones = FragmentedTombstones::new(sources.range_deletes(to).await?);
        let segments = change_segments(ranges, tombstones.ranges(|seq| from < seq));
        let (old, new) = (Image::new(&tombstones, from), Image::new(&tombstones, to));
        let state = Changes { sources, between, times, columns, segments, written: None, compared: None, old, new };
        Ok::<_, Error>(try_unfold((state, guard), |(mut state, guard)| async move {
            let batch = state.batch().await?;
            Ok((!batch.is_empty()).then_some((batch, (state, guard))))
        }))
    };
    stream::once(batches).try_flatten().boxed()
}

impl<R: File> Changes<R> {
    async fn batch(&mut self) -> Result<Vec<RowChange>> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_ROWS && bytes < BATCH_BYTES {
            if let Some(change) = self.next_difference() {
                bytes += change.key.len();
                batch.push(change);
            } else if !self.next_piece().await? && !self.next_comparison().await? {
                break;
            }
        }
        Ok(batch)
    }

    fn next_difference(&mut self) -> Option<RowChange> {
        let merge = self.compared.as_ref()?;
        loop {
            let time = self.old.time().into_iter().chain(self.new.time()).min()?;
            let (old, new) = (self.old.take_at(time), self.new.take_at(time));
            if old != new && !(self.columns.is_rollup && is_histogram_time(time)) {
                let key = Bytes::from(row_key(merge.name(), merge.labels(), time));
                let cells =
                    |bits: Bits<'_>| self.columns.cells(time, f64::from_bits(bits.float), bits.rollup.map(Rollup::from_words).as_ref());
                let row = |bits: Bits<'_>| Row { key: key.clone(), cells: cells(bits) };
                return Some(RowChange { old: old.map(row), new: new.map(row), key });
            }
        }
    }

    async fn next_piece(&mut self) -> Result<bool> {
        let Some(merge) = &mut self.compared else { return Ok(false) };
        while !merge.read(&mut self.new.samples).await? {
            if !merge.next_series().await? {
                self.compared = None;
                return Ok(false);
            }
        }
        self.old.samples.clear();
        self.old.samples.extend_from(&self.new.samples, 0..self.new.samples.len());
        for image in [&mut self.old, &mut self.new] {
            image.visibility.resolve(merge.name(), merge.labels(), &mut image.samples);
            image.position = 0;
        }
        Ok(true)
    }

    async fn next_comparison(&mut self) -> Result<bool> {
        let (range, times) = loop {
            if let Some(bounds) = self.written_bounds().await? {
                break bounds;
            }
            match self.segments.pop_front() {
                None => return Ok(false),
                Some(ChangeSegment::Covered(range)) => break (range, self.times),
                Some(ChangeSegment::Changed(ranges)) => {
                    let Some((range, rest)) = ranges.split_first() else { continue };
                    self.segments.push_front(ChangeSegment::Changed(rest.to_vec()));
                    self.written = Some(self.open(range, self.times, self.between.0.0 + 1).await?);
                }
            }
        };
        self.compared = Some(self.open(&range, times, 0).await?);
        Ok(true)
    }

    async fn open(&mut self, range: &KeyRange, times: InclusiveTimeRange, min_seq: u64) -> Result<SeriesMerge<R>> {
        let selection = Selection { keys: key_bounds(range), times, min_seq, matchers: Vec::new() };
        SeriesMerge::open(&self.sources, selection, MergeOptions { reverse: false, fill_cache: true, is_rollup: self.columns.is_rollup })
            .await
    }

    /// The keys and times around the next writes to one metric.
    async fn written_bounds(&mut self) -> Result<Option<(KeyRange, InclusiveTimeRange)>> {
        let Some(merge) = &mut self.written else { return Ok(None) };
        let ((from, to), mut versions) = (self.between, Versions::default());
        let (mut first, mut last, mut times, mut series) = (None, Vec::new(), InclusiveTimeRange::EMPTY, 0);
        loop {
            while merge.read(&mut versions).await? {
                versions.retain(|_, seq| from.0 < seq && seq <= to.0);
                if !versions.is_empty() {
                    let written = versions.time_range();
                    first.get_or_insert_with(|| (merge.name().to_owned(), row_key(merge.name(), merge.labels(), written.min)));
                    (last, times, series) = (row_key(merge.name(), merge.labels(), written.max), times.union(written), series + 1);
                }
            }
            let has_more = merge.next_series().await?;
            if !has_more || series >= SERIES_PER_COMPARISON || first.as_ref().is_some_and(|(name, _)| name != merge.name()) {
                return Ok(first.map(|(_, start)| (KeyRange::new(start, KeyRange::single(&last).end), times)));
            }
        }
    }
}
