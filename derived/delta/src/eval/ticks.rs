//! The delta rule of the clock. A filter or projection `f` moves from the time `t0` to `t1` by
//!
//! ```text
//! Δf = f(inserted, t1) − f(deleted, t0) + f(C, t1) − f(C, t0)
//! ```
//!
//! `C` has at least the unchanged input rows whose result differs: those that a threshold has crossed, or else all.

use super::linear;
use crate::clock;
use crate::error::Result;
use crate::probe::Probe;
use crate::recompute::evaluate;
use crate::rows::Encoded;
use crate::spans::{Spans, ordinals};
use crate::threshold::crossed;
use crate::tree::{ClockUse, Node, NodeId, Tree, column_name};
use crate::upstream::Upstream;
use crate::weighted::Weighted;
use common::time::Micros;
use datafusion::arrow::array::RecordBatch;
use std::collections::{BTreeMap, BTreeSet};

/// The times that are tried as the next tick: so many multiples of so many seconds. All time zones have their midnight among them.
const CANDIDATE_TICKS: [(i64, i64); 3] = [(60, 1), (60, 60), (96, 900)];

impl ClockUse {
    /// The position of the first of `times` at which a term has another value than at the start. A term that fails counts as changed.
    pub(crate) fn first_change(&self, times: &[Micros]) -> Option<usize> {
        let values = || {
            let clock = RecordBatch::try_from_iter([(column_name(0), clock::array(times.iter().copied()))])?;
            Encoded::new(&self.terms.iter().map(|term| evaluate(term, &clock)).collect::<Result<Vec<_>>>()?, times.len())
        };
        values().map_or(Some(1), |values| values.iter().position(|value| value != values.get(0)))
    }
}

/// The changes of a node that reads the clock, between two different times. They are not consolidated.
pub(super) async fn changes(node: &Node, input: NodeId, [t0, t1]: [Micros; 2], upstream: &dyn Upstream) -> Result<Weighted> {
    let changes = upstream.changes(input);
    let (inserted, deleted) = (changes.retain(|_, weight| weight > 0)?, changes.retain(|_, weight| weight < 0)?);
    let mut parts = Vec::new();
    match crossings(node, [t0, t1]) {
        None => parts.push(upstream.lookup(input, &Probe::all()).await?.minus(&inserted)?),
        Some(all) => {
            for (at, spans) in all.iter().enumerate() {
                let found = upstream.lookup_spans(input, spans).await?.minus(&spans.partition(&inserted, true)?)?;
                parts.push(all[..at].iter().try_fold(found, |found, earlier| earlier.partition(&found, false))?);
            }
        }
    }
    let crossed = Weighted::concat(changes.batch().schema_ref(), parts)?.into_relation()?;
    let terms = [(inserted, t1), (deleted, t0), (crossed.negated(), t0), (crossed, t1)];
    let terms = terms.iter().map(|(rows, time)| linear::apply(node, rows, *time)).collect::<Result<Vec<_>>>()?;
    Weighted::concat(&node.schema, terms)
}

/// The input rows that the clock affects, by column. `None` stands for all.
fn crossings(node: &Node, times: [Micros; 2]) -> Option<Vec<Spans>> {
    let mut ranges = BTreeMap::<usize, Vec<_>>::new();
    for usage in node.clock_uses.iter().filter(|usage| usage.first_change(&times).is_some()) {
        let threshold = usage.threshold.as_ref()?;
        let range = crossed(&threshold.flips(&clock::array(times))?);
        ranges.entry(threshold.column).or_default().extend((!range.is_empty()).then_some(range));
    }
    Some(ranges.into_iter().map(|(column, ranges)| Spans::without_keys(column, ranges)).collect())
}

/// `now`, and the candidates for the next tick.
fn candidate_ticks(now: Micros) -> Vec<Micros> {
    let multiples =
        |(count, seconds): (i64, i64)| (1..=count).map(move |n| Micros((now.0.div_euclid(seconds * 1_000_000) + n) * seconds * 1_000_000));
    CANDIDATE_TICKS.into_iter().flat_map(multiples).chain([now]).collect::<BTreeSet<_>>().into_iter().collect()
}

/// The next time at which a term changes, within about a day.
pub(crate) fn next_term_change(tree: &Tree, now: Micros) -> Micros {
    let times = candidate_ticks(now);
    let changes = tree.nodes.iter().flat_map(|node| &node.clock_uses).filter_map(|usage| usage.first_change(&times));
    times[changes.fold(times.len() - 1, usize::min)]
}

/// As [`next_term_change`], but skips the times up to `horizon` at which no row crosses a threshold.
pub(crate) async fn next_crossing(tree: &Tree, now: Micros, horizon: Micros, upstream: &dyn Upstream) -> Result<Micros> {
    let times = candidate_ticks(now);
    let (near, mut next) = (times.partition_point(|time| *time <= horizon), times.len() - 1);
    for node in &tree.nodes {
        for usage in &node.clock_uses {
            let Some(mut due) = usage.first_change(&times) else { continue };
            if let Some(threshold) = usage.threshold.as_ref().filter(|_| due < near.min(next))
                && let Some(flips) = threshold.flips(&clock::array(times[..near].iter().copied()))
            {
                let spans = Spans::without_keys(threshold.column, vec![crossed(&flips)]);
                let values = ordinals(upstream.lookup_spans(node.operator.inputs()[0], &spans).await?.batch().column(threshold.column))?;
                let passed = (1..near).map(|end| crossed(&flips[..=end]));
                due = due.max(passed.take_while(|range| !values.values().iter().any(|value| range.contains(value))).count());
            }
            next = next.min(due);
        }
    }
    Ok(times[next])
}
