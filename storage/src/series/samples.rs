//! Snapshot iterator: the visible samples of some key ranges, series by series.

use super::merge::{MergeOptions, SeriesMerge};
use super::visibility::Visibility;
use super::{File, key_bounds};
use crate::raw::Scan;
use crate::read::{FragmentedTombstones, Sources};
use common::Result;
use common::ids::Seq;
use common::key::{KeyRange, prefix_end};
use common::schema::Table;
use series_model::key::{ROLLUP_PREFIX, name_prefix};
use series_model::{Composite, InclusiveTimeRange, Matcher, NAME_LABEL, Rollup};
use series_store::{Selection, Versions};
use std::ops::Range;

/// A read seeks to the next metric after stepping over this many unwanted series.
pub(super) const SERIES_PER_SEEK: usize = 64;

/// Consecutive samples of one series, with ascending times.
pub(crate) struct Samples<'a> {
    pub(crate) name: &'a str,
    /// The name as it starts row keys.
    pub(crate) key_name: &'a str,
    pub(crate) labels: &'a str,
    pub(crate) times: &'a [i64],
    pub(crate) values: &'a [f64],
    /// May end before the other columns.
    pub(crate) composites: &'a [Option<Composite>],
    /// Likewise. A histogram has a placeholder.
    pub(crate) rollups: &'a [Rollup],
}

/// An iterator over visible samples. A series that spans several key ranges comes once for each.
pub(crate) struct SampleCursor<R> {
    sources: Sources<R>,
    selection: Selection,
    /// In a roll-up table, the matchers of the metric name. The index cannot test them, because its names have [`ROLLUP_PREFIX`].
    of_name: Vec<Matcher>,
    options: MergeOptions,
    at: Seq,
    /// The ranges that are not finished. `merge` reads the last.
    ranges: Vec<KeyRange>,
    merge: Option<SeriesMerge<R>>,
    /// `None` until the range deletes are read.
    visibility: Option<Visibility>,
    piece: Versions,
    /// The part of `piece` that is not taken yet.
    rest: Range<usize>,
}

impl<R: File> SampleCursor<R> {
    /// Takes the ranges, the direction, the seq and the cache mode from `scan`.
    pub(crate) fn new(sources: Sources<R>, table: &Table, scan: &Scan, matchers: Vec<Matcher>, times: InclusiveTimeRange) -> Self {
        let (is_rollup, data) = (!table.is_metrics(), table.key_schema().data_range());
        let (of_name, matchers) = matchers.into_iter().partition(|matcher| is_rollup && matcher.name() == NAME_LABEL);
        Self {
            sources,
            selection: Selection { matchers, times, ..Selection::default() },
            of_name,
            options: MergeOptions { reverse: scan.reverse, fill_cache: scan.fill_cache, is_rollup },
            at: scan.at,
            ranges: (0..scan.ranges.len()).rev().filter_map(|n| scan.range(n)?.intersect(&data)).collect(),
            merge: None,
            visibility: None,
            piece: Versions::default(),
            rest: 0..0,
        }
    }

    /// The name and labels of the current series.
    pub(crate) fn series(&self) -> (&str, &str) {
        let (name, labels) = self.stored_series();
        (name.strip_prefix(ROLLUP_PREFIX).filter(|_| self.options.is_rollup).unwrap_or(name), labels)
    }

    fn stored_series(&self) -> (&str, &str) {
        self.merge.as_ref().map_or(("", ""), |merge| (merge.name(), merge.labels()))
    }

    /// Moves to the next series, which may have no visible sample.
    pub(crate) async fn next_series(&mut self) -> Result<bool> {
        self.rest = 0..0;
        let mut skipped = 0_usize;
        while !self.ranges.is_empty() {
            let Some(merge) = &mut self.merge else {
                Box::pin(self.open_range()).await?;
                continue;
            };
            if !merge.next_series().await? {
                self.merge = None;
                self.ranges.pop();
            } else if self.of_name.iter().all(|matcher| matcher.matches(self.series().0)) {
                return Ok(true);
            } else {
                skipped += 1;
                if skipped.is_multiple_of(SERIES_PER_SEEK) && !self.options.reverse {
                    self.skip_metric();
                }
            }
        }
        Ok(false)
    }

    async fn open_range(&mut self) -> Result<()> {
        if self.visibility.is_none() {
            self.visibility = Some(Visibility::new(&FragmentedTombstones::new(self.sources.range_deletes(self.at).await?), self.at));
        }
        let Some(range) = self.ranges.last() else { return Ok(()) };
        let selection = Selection { keys: key_bounds(range), ..self.selection.clone() };
        tokio::task::coop::consume_budget().await;
        self.merge = Some(SeriesMerge::open(&self.sources, selection, self.options).await?);
        Ok(())
    }

    /// Seeks past the current metric name, in a forward scan.
    pub(super) fn skip_metric(&mut self) {
        let Some(start) = prefix_end(&name_prefix(self.stored_series().0)) else { return };
        let rest = self.ranges.pop().and_then(|range| range.intersect(&KeyRange { start, end: None }));
        self.ranges.extend(rest);
        self.merge = None;
    }

    /// Decodes samples of the current series for [`Self::take`]. False if it has no more.
    pub(crate) async fn fill(&mut self) -> Result<bool> {
        self.decode(false).await
    }

    /// As [`Self::fill`], but decodes as little as possible.
    pub(super) async fn has_sample(&mut self) -> Result<bool> {
        self.decode(true).await
    }

    async fn decode(&mut self, wants_one: bool) -> Result<bool> {
        let (Some(merge), Some(visibility)) = (&mut self.merge, &self.visibility) else { return Ok(false) };
        while self.rest.is_empty() {
            let found = if wants_one { merge.read_at_least(1, &mut self.piece).await? } else { merge.read(&mut self.piece).await? };
            if !found {
                return Ok(false);
            }
            visibility.resolve(merge.name(), merge.labels(), &mut self.piece);
            self.rest = 0..self.piece.times.len();
        }
        Ok(true)
    }

    /// How many of the next decoded samples of a forward scan have composite values of at most `bytes` together.
    pub(super) fn count_within(&self, bytes: usize) -> usize {
        self.piece.end_within(self.rest.clone(), bytes) - self.rest.start
    }

    /// Moves the roll-ups out if [`Self::take`] is about to take the whole piece, which then has none.
    pub(super) fn take_all_rollups(&mut self, limit: usize) -> Option<Vec<Rollup>> {
        (self.rest.len().min(limit) == self.piece.len()).then(|| std::mem::take(&mut self.piece.rollups))
    }

    /// Takes the next decoded samples in scan order, at most `limit`.
    pub(crate) fn take(&mut self, limit: usize) -> Samples<'_> {
        let (Range { start, end }, count) = (self.rest.clone(), limit.min(self.rest.len()));
        let taken;
        (taken, self.rest) =
            if self.options.reverse { (end - count..end, start..end - count) } else { (start..start + count, start + count..end) };
        let (name, labels) = self.series();
        Samples {
            name,
            key_name: self.stored_series().0,
            labels,
            times: &self.piece.times[taken.clone()],
            values: &self.piece.values[taken.clone()],
            rollups: self.piece.rollups_in(taken.clone()),
            composites: self.piece.composites_in(taken),
        }
    }
}
