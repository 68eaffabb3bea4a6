//! Operators that order series: `topk`, `bottomk`, `limitk`, `quantile` and the sort functions.

use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::labels::Grouping;
use crate::statistics::{self, rank};
use crate::vector::{ABSENT, Row, Vector, is_present, partition};
use std::cmp::Ordering;

#[derive(Clone, Copy, Debug)]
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

/// The rows that have a value at `step`, with that value.
fn column(rows: &[Row], step: usize) -> impl Iterator<Item = (usize, f64)> {
    rows.iter().map(move |row| row.values[step]).enumerate().filter(|(_, value)| is_present(*value))
}

/// Keeps the first `counts[step]` series of each group. The earlier series wins a tie.
pub(crate) fn first_k(vector: Vector, counts: &[f64], order: Order, grouping: &Grouping, budget: &mut Budget) -> Result<Vector> {
    if let Some(count) = counts.iter().find(|count| count.is_nan() || count.abs() >= i64::MAX as f64) {
        return Err(Error::Execution(format!("the number of series to keep is {count}, which is not a 64-bit integer")));
    }
    let (mut result, mut candidates) = (Vec::new(), Vec::new());
    for (_, mut rows) in partition(vector, grouping, budget)? {
        for (step, count) in counts.iter().map(|count| *count as usize).enumerate() {
            budget.check()?;
            candidates.clear();
            candidates.extend(column(&rows, step));
            if count < candidates.len() {
                candidates.select_nth_unstable_by(count, |a, b| order.compare(a.1, b.1).then(a.0.cmp(&b.0)));
                candidates[count..].iter().for_each(|(row, _)| rows[*row].values[step] = ABSENT);
            }
        }
        result.extend(sort(rows, order));
    }
    Ok(result)
}

pub(crate) fn quantile(vector: Vector, quantiles: &[f64], grouping: &Grouping, budget: &mut Budget) -> Result<Vector> {
    let (mut result, mut members) = (Vec::new(), Vec::new());
    for (labels, rows) in partition(vector, grouping, budget)? {
        let mut values = vec![ABSENT; quantiles.len()];
        for (step, q) in quantiles.iter().enumerate() {
            budget.check()?;
            members.clear();
            members.extend(column(&rows, step).map(|(_, value)| value));
            if !members.is_empty() {
                values[step] = statistics::quantile(*q, &mut members);
            }
        }
        result.push(Row { labels, values });
    }
    Ok(result)
}

/// Sorts by the first step, because only an instant query shows the order.
pub(crate) fn sort(mut vector: Vector, order: Order) -> Vector {
    vector.sort_by(|a, b| order.compare(a.values[0], b.values[0]));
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
