//! Time slices of metrics tables: hours for recent samples, days for older ones, and months where days would be many or small.

use crate::compaction::Trigger;
use crate::format::Slice;
use crate::slice::Slicer;
use common::time::Micros;
use std::collections::BTreeSet;

/// A flush of samples of more days than this cuts past months by months.
const MAX_FLUSHED_DAYS: usize = 32;

/// Assigns the samples of one flush or merge to slices.
#[derive(Debug)]
pub(super) struct Slices {
    hours_start: Micros,
    /// The months that are not cut by days.
    months: BTreeSet<Slice>,
    /// Roll-ups are always cut by months, because a day has too few of them to compress.
    is_rollup: bool,
}

impl Slices {
    /// For a memtable with samples in the hours that begin at `hours`.
    pub(super) fn of_flush(slicer: &Slicer, hours: impl Iterator<Item = i64>) -> Self {
        let (hours_start, days): (_, BTreeSet<_>) = (slicer.hours_start(), hours.map(|start| Slice::day(Micros(start))).collect());
        let months = days.iter().map(month_of).filter(|month| days.len() > MAX_FLUSHED_DAYS && month.times().end <= hours_start);
        Self { hours_start, months: months.collect(), is_rollup: false }
    }

    /// For a merge of SSTables of these slices. Months stay months, and a join of days makes one.
    pub(super) fn of_merge(slicer: &Slicer, inputs: &[Slice], trigger: Trigger) -> Self {
        let joins_days = trigger == Trigger::Join && !inputs.iter().any(|slice| matches!(slice, Slice::Hour(_)));
        let months = inputs.iter().filter(|slice| joins_days || matches!(slice, Slice::Month(_))).map(month_of);
        Self { hours_start: slicer.hours_start(), months: months.collect(), is_rollup: !slicer.table().is_metrics() }
    }

    /// For the roll-ups that a run stages.
    pub(super) fn of_rollups(slicer: &Slicer) -> Self {
        Self { hours_start: slicer.hours_start(), months: BTreeSet::new(), is_rollup: true }
    }

    pub(super) fn at(&self, time: Micros) -> Slice {
        match self.months.get(&Slice::month(time)) {
            Some(month) => *month,
            None if self.is_rollup => Slice::month(time),
            None if time < self.hours_start => Slice::day(time),
            None => Slice::hour(time),
        }
    }
}

fn month_of(slice: &Slice) -> Slice {
    Slice::month(slice.times().start)
}
