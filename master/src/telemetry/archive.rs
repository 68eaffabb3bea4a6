//! Round-robin storage of the history: immutable columns in tiers of fixed size.
//!
//! Time is counted in *steps* of [`STEP_MICROS`]. A column of a coarser tier is the merge of finer columns. It is made when its
//! last step is sealed.

use super::counts::Counts;
use super::heat::{Heat, MAX_HEAT_BYTES};
use common::time::Micros;
use common::{Error, Result};
use protocol::rpc::master::telemetry::{Latency, TELEMETRY_INTERVAL};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) const STEP_SECONDS: i64 = TELEMETRY_INTERVAL.as_secs() as i64;
pub(super) const STEP_MICROS: i64 = STEP_SECONDS * 1_000_000;
/// The steps in one column of each tier: 5 s, 1 min, 10 min and 1 h.
const WIDTHS: [i64; TIERS] = [1, 12, 120, 720];
/// The columns of each tier: 15 min, 3 h, a day and a week.
const LENGTHS: [i64; TIERS] = [180, 180, 144, 168];
pub(super) const TIERS: usize = 4;
pub(super) const MAX_COLUMNS: usize = (LENGTHS[0] + LENGTHS[1] + LENGTHS[2] + LENGTHS[3]) as usize;
/// The limit of [`Column::bytes`]. The vector of a histogram may have twice the capacity that it needs.
pub(super) const MAX_COLUMN_BYTES: usize = size_of::<Column>() + MAX_HEAT_BYTES + 3 * 2 * Latency::BUCKETS * size_of::<u64>();

/// The counts of the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Totals {
    pub(super) counts: Counts,
    pub(super) errors: f64,
    pub(super) throttled: f64,
    /// Of reads, writes and queries.
    pub(super) latencies: [Latency; 3],
}

impl Totals {
    pub(super) fn add(&mut self, other: &Self) {
        self.counts += other.counts;
        self.errors += other.errors;
        self.throttled += other.throttled;
        self.latencies.iter_mut().zip(&other.latencies).for_each(|(own, other)| own.merge(other));
    }
}

/// The cluster during one or more steps.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Column {
    /// The number of steps that have data.
    pub(super) steps: u32,
    pub(super) totals: Totals,
    /// The size of all tables in the last of those steps.
    pub(super) storage_bytes: u64,
    pub(super) heat: Heat,
}

impl Column {
    /// `columns` are in the order of time.
    fn merge(columns: &[&Self]) -> Self {
        let heat: Vec<(&Heat, f64)> = columns.iter().map(|column| (&column.heat, 1.0)).collect();
        Self { heat: Heat::merge(&heat), ..Self::merge_totals(columns) }
    }

    /// Merges `columns`, which are in the order of time, without their heat.
    pub(super) fn merge_totals(columns: &[&Self]) -> Self {
        let mut merged = Self::default();
        for column in columns {
            merged.steps += column.steps;
            merged.totals.add(&column.totals);
            merged.storage_bytes = column.storage_bytes;
        }
        merged
    }

    /// The time that has data.
    pub(super) fn seconds(&self) -> f64 {
        f64::from(self.steps) * STEP_SECONDS as f64
    }

    pub(super) fn bytes(&self) -> usize {
        let histograms: usize = self.totals.latencies.iter().map(|latency| latency.0.capacity() * size_of::<u64>()).sum();
        size_of::<Self>() + self.heat.bytes() - size_of::<Heat>() + histograms
    }
}

/// A column with its tier and its first step.
pub(super) type Placed = (usize, i64, Arc<Column>);

/// The sealed columns.
#[derive(Debug, Default)]
pub(super) struct Archive {
    /// The columns of each tier by their first step.
    tiers: [BTreeMap<i64, Arc<Column>>; TIERS],
    /// The first step that is not sealed.
    until: i64,
    bytes: usize,
}

/// The columns of a time window that ends with the newest sealed step.
#[derive(Debug)]
pub(super) struct Window {
    /// The start of the first slot, by the wall clock.
    pub(super) from: Micros,
    /// The time that one slot covers.
    pub(super) step_seconds: u64,
    /// Oldest first. The newest slot of a coarse tier is incomplete, and holds columns of finer tiers.
    pub(super) slots: Vec<Vec<Arc<Column>>>,
}

impl Window {
    pub(super) fn columns(&self) -> impl Iterator<Item = &Column> {
        self.slots.iter().flatten().map(|column| &**column)
    }
}

impl Archive {
    pub(super) fn until(&self) -> i64 {
        self.until
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tiers.iter().all(BTreeMap::is_empty)
    }

    /// The size of all tables in the newest recent step, or 0.
    pub(super) fn storage_bytes(&self) -> u64 {
        self.tiers[0].last_key_value().map_or(0, |(_, column)| column.storage_bytes)
    }

    /// Adds or replaces a column. The caller then calls [`Self::seal`] or [`Self::reset_to`], which enforce the tier sizes.
    pub(super) fn insert(&mut self, tier: usize, start: i64, column: Arc<Column>) {
        let Some(columns) = self.tiers.get_mut(tier) else { return };
        self.bytes += column.bytes();
        self.bytes -= columns.insert(start, column).map_or(0, |replaced| replaced.bytes());
    }

    /// Declares that all steps before `until` are final. Rolls up the coarse columns that are complete, and evicts old columns.
    pub(super) fn seal(&mut self, until: i64) {
        if until <= self.until {
            return;
        }
        for (tier, width) in WIDTHS.into_iter().enumerate().skip(1) {
            let mut next = self.tiers[tier].last_key_value().map_or(i64::MIN, |(start, _)| start + width);
            while let Some(first) = self.first_from(tier - 1, next) {
                let start = first.div_euclid(width) * width;
                next = start + width;
                if next > until {
                    break;
                }
                let parts: Vec<&Column> = self.tiers[tier - 1].range(start..next).map(|(_, column)| &**column).collect();
                let merged = Column::merge(&parts);
                self.insert(tier, start, Arc::new(merged));
            }
        }
        self.reset_to(until);
    }

    /// Sets the end of the sealed steps without a rollup. Evicts the columns that are too old, or that end later.
    pub(super) fn reset_to(&mut self, until: i64) {
        self.until = until;
        let mut freed = 0;
        for ((columns, width), length) in self.tiers.iter_mut().zip(WIDTHS).zip(LENGTHS) {
            let end = until.div_euclid(width) * width;
            columns.retain(|start, column| {
                let keep = (end - length * width..end).contains(start);
                freed += if keep { 0 } else { column.bytes() };
                keep
            });
        }
        self.bytes -= freed;
    }

    /// The columns that start at or after `next` in their tier, finest tier first.
    pub(super) fn since(&self, next: [i64; TIERS]) -> impl Iterator<Item = Placed> {
        self.tiers
            .iter()
            .zip(next)
            .enumerate()
            .flat_map(|(tier, (columns, next))| columns.range(next..).map(move |(start, column)| (tier, *start, Arc::clone(column))))
    }

    /// The last `seconds` in the finest tier that covers them. `skew_micros` converts the archive's time to wall time.
    ///
    /// # Errors
    /// `InvalidArgument` for an empty window, or one that no tier covers.
    pub(super) fn window(&self, seconds: u64, skew_micros: i64) -> Result<Window> {
        let covers = |tier: &usize| (1..=(WIDTHS[*tier] * LENGTHS[*tier] * STEP_SECONDS) as u64).contains(&seconds);
        let tier = (0..TIERS)
            .find(covers)
            .ok_or_else(|| Error::invalid(format!("a window of {seconds} s is out of range: choose one from 1 s to 7 days")))?;
        let (width, step_seconds) = (WIDTHS[tier], (WIDTHS[tier] * STEP_SECONDS) as u64);
        let count = seconds.div_ceil(step_seconds) as usize;
        let first = ((self.until - 1).div_euclid(width) + 1 - count as i64) * width;
        let mut slots: Vec<Vec<Arc<Column>>> = vec![Vec::new(); count];
        let mut next = first;
        for finer in (0..=tier).rev() {
            for (start, column) in self.tiers[finer].range(next..) {
                if let Some(slot) = slots.get_mut(((start - first) / width) as usize) {
                    slot.push(Arc::clone(column));
                }
                next = start + WIDTHS[finer];
            }
        }
        Ok(Window { from: Micros(first * STEP_MICROS + skew_micros), step_seconds, slots })
    }

    fn first_from(&self, tier: usize, step: i64) -> Option<i64> {
        self.tiers[tier].range(step..).next().map(|(start, _)| *start)
    }
}
