//! Operators that order series: `topk`, `bottomk`, `limitk`, `quantile` and the sort functions.

use crate::budget::Budget;
use crate::context::{Context, Note, check_quantiles};
use crate::error::{Error, Result};
use crate::labels::Grouping;
use crate::statistics::{self, rank};
use crate::vector::{Points, Row, Sweep, Value, Vector, partition};
use std::cmp::Ordering;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Ascending,
    Descending,
    /// The order of the input.
    Unchanged,
}

impl Order {
    fn compare(self, a: f64, b: f64) -> Ordering {
        match self {
            Self::Ascending => rank(a, b, false),
            Self::Descending => rank(a, b, true),
            Self::Unchanged => Ordering::Equal,
        }
    }
}

/// Returns whether there were any.
pub(crate) fn remove_histograms(vector: &mut [Row]) -> bool {
    let mut has_found = false;
    for row in vector.iter_mut().filter(|row| row.points.has_histograms()) {
        let floats = row.points.floats().collect();
        (row.points, has_found) = (floats, true);
    }
    has_found
}

/// Keeps the first `counts[step]` series of each group. The earlier series wins a tie.
pub(crate) fn first_k(mut vector: Vector, counts: &[f64], order: Order, grouping: &Grouping, context: &mut Context) -> Result<Vector> {
    if let Some(count) = counts.iter().find(|count| count.is_nan() || count.abs() >= i64::MAX as f64) {
        return Err(Error::Execution(format!("the number of series to keep is {count}, which is not a 64-bit integer")));
    }
    if order != Order::Unchanged && remove_histograms(&mut vector) {
        context.notes.insert(Note::IgnoredHistograms);
    }
    let (mut result, key) = (Vec::new(), |value: &Value| value.float().unwrap_or(f64::NAN));
    for (_, rows) in partition(vector, grouping, &mut context.budget)? {
        let (mut sweep, mut kept) = (Sweep::new(rows.iter().map(|row| &row.points)), vec![Points::default(); rows.len()]);
        let mut copied_bytes = 0;
        while let Some((step, column)) = sweep.advance() {
            let count = counts[step] as usize;
            if count < column.len() {
                column.select_nth_unstable_by(count, |a, b| order.compare(key(&a.1), key(&b.1)).then(a.0.cmp(&b.0)));
                column.truncate(count);
            }
            copied_bytes += column.len() * size_of::<f64>();
            context.budget.make_room(copied_bytes)?;
            column.drain(..).for_each(|(row, value)| kept[row].append(step, value));
        }
        let winners = rows.into_iter().zip(kept).filter(|(_, points)| !points.is_empty());
        result.extend(sort(winners.map(|(row, points)| Row { labels: row.labels, points }).collect(), order));
    }
    Ok(result)
}

pub(crate) fn quantile(mut vector: Vector, quantiles: &[f64], grouping: &Grouping, context: &mut Context) -> Result<Vector> {
    check_quantiles(quantiles, &mut context.notes);
    if remove_histograms(&mut vector) {
        context.notes.insert(Note::IgnoredHistograms);
    }
    let (mut result, mut members) = (Vec::new(), Vec::new());
    for (labels, rows) in partition(vector, grouping, &mut context.budget)? {
        let (mut sweep, mut points) = (Sweep::new(rows.iter().map(|row| &row.points)), Points::default());
        while let Some((step, column)) = sweep.advance() {
            context.budget.check()?;
            members.clear();
            members.extend(column.iter().filter_map(|(_, value)| value.float()));
            points.push_float(step, statistics::quantile(quantiles[step], &mut members));
        }
        result.push(Row { labels, points });
    }
    Ok(result)
}

/// Sorts by the first value, because only an instant query shows the order.
pub(crate) fn sort(mut vector: Vector, order: Order) -> Vector {
    vector.sort_by(|a, b| order.compare(a.points.first_float(), b.points.first_float()));
    vector
}

pub(crate) fn sort_by_labels(mut vector: Vector, names: &[String], is_descending: bool, budget: &Budget) -> Result<Vector> {
    vector.sort_by(|a, b| a.labels.cmp(&b.labels));
    for name in names.iter().rev() {
        budget.check()?;
        vector.sort_by(|a, b| natural_order(&a.labels.get(name), &b.labels.get(name)));
    }
    if is_descending {
        vector.reverse();
    }
    Ok(vector)
}

fn natural_order(a: &str, b: &str) -> Ordering {
    natural_key(a).cmp(natural_key(b))
}

/// A sort key in which runs of digits compare as numbers.
fn natural_key(text: &str) -> impl Iterator<Item = (u8, usize, &[u8])> {
    text.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()).map(|run| {
        let digits = &run[run.iter().take_while(|byte| **byte == b'0').count()..];
        if run[0].is_ascii_digit() { (b'0', digits.len(), digits) } else { (run[0], 0, run) }
    })
}
