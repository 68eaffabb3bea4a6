//! A hash join of weighted rows in memory.

use crate::budget::Meter;
use crate::error::Result;
use crate::probe::Probe;
use crate::recompute::passing;
use crate::rows::{Encoded, batch_of, pick, take_columns};
use crate::tree::Join;
use crate::weighted::{Weighted, overflow};
use datafusion::arrow::array::{Array, RecordBatch};
use datafusion::arrow::buffer::NullBuffer;
use foldhash::{HashMap, HashMapExt};
use std::iter::successors;

/// The number of pairs on which the join's filter is evaluated at once.
const PAIRS_PER_BATCH: usize = 8192;

/// Rows, with the positions of their join keys.
#[derive(Clone, Copy)]
pub(super) struct Keyed<'a>(pub &'a Weighted, pub &'a [usize]);

/// The positions of some left rows, and of the right row that each is paired with.
#[derive(Default)]
struct Pairs {
    left: Vec<u32>,
    right: Vec<u32>,
}

pub(super) struct Matcher<'a> {
    pub join: &'a Join,
    pub meter: &'a Meter,
}

impl Matcher<'_> {
    /// The rows that can have a match: without `IS NOT DISTINCT FROM`, those that have no null key.
    fn joinable(&self, Keyed(rows, keys): Keyed<'_>) -> Vec<u32> {
        let keys = keys.iter().filter(|_| !self.join.null_safe).map(|&key| rows.batch().column(key).logical_nulls());
        let nulls = keys.fold(None, |all, nulls| NullBuffer::union(all.as_ref(), nulls.as_ref()));
        (0..).take(rows.len()).filter(|&row| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row as usize))).collect()
    }

    /// The probe for the rows of the other input, whose keys are `other_keys`, that can match one of `rows`.
    pub fn partners(&self, rows: Keyed<'_>, other_keys: &[usize]) -> Result<Probe> {
        let joinable = self.joinable(rows);
        Probe::new(other_keys.to_vec(), &take_columns(&pick(rows.0.batch(), rows.1), &joinable)?, joinable.len())
    }

    /// Calls `visit` with batches of the pairs that satisfy the whole condition.
    fn for_pairs(&self, left: Keyed<'_>, right: &Weighted, mut visit: impl FnMut(&Pairs) -> Result<()>) -> Result<()> {
        let (left_keys, right_keys) = (encode(left)?, encode(Keyed(right, &self.join.right_keys))?);
        // The first row of each key, and for each row the next one with its key.
        let (mut firsts, mut next) = (HashMap::with_capacity(right.len()), vec![None; right.len()]);
        for row in self.joinable(Keyed(right, &self.join.right_keys)).into_iter().rev() {
            next[row as usize] = firsts.insert(right_keys.get(row as usize), row);
        }
        let mut pairs = Pairs::default();
        for (row, key) in (0..).zip(left_keys.iter()) {
            for partner in successors(firsts.get(key).copied(), |&partner| next[partner as usize]) {
                pairs.left.push(row);
                pairs.right.push(partner);
                if pairs.left.len() == PAIRS_PER_BATCH {
                    visit(&self.filtered(std::mem::take(&mut pairs), left.0, right)?)?;
                }
            }
        }
        visit(&self.filtered(pairs, left.0, right)?)
    }

    fn filtered(&self, pairs: Pairs, left: &Weighted, right: &Weighted) -> Result<Pairs> {
        let Some(filter) = &self.join.filter else { return Ok(pairs) };
        let passed = passing(&filter.physical, &self.columns(&pairs, left, right)?)?;
        let (left, right) = passed.into_iter().map(|pair| (pairs.left[pair as usize], pairs.right[pair as usize])).unzip();
        Ok(Pairs { left, right })
    }

    fn columns(&self, pairs: &Pairs, left: &Weighted, right: &Weighted) -> Result<RecordBatch> {
        let columns = [take_columns(left.batch().columns(), &pairs.left)?, take_columns(right.batch().columns(), &pairs.right)?];
        batch_of(&self.join.pair_schema, columns.concat(), pairs.left.len())
    }

    /// The inner join. The weight of a pair is the product of the weights of its rows.
    pub fn product(&self, left: &Weighted, right: &Weighted) -> Result<Weighted> {
        let (mut parts, mut bytes) = (Vec::new(), 0);
        if !left.is_empty() && !right.is_empty() {
            self.for_pairs(Keyed(left, &self.join.left_keys), right, |pairs| {
                let weight =
                    |(&a, &b): (&u32, &u32)| left.weights()[a as usize].checked_mul(right.weights()[b as usize]).ok_or_else(overflow);
                let weights = pairs.left.iter().zip(&pairs.right).map(weight).collect::<Result<_>>()?;
                let part = Weighted::new(self.columns(pairs, left, right)?, weights)?;
                bytes += part.bytes();
                parts.push(part);
                self.meter.fits(bytes)
            })?;
        }
        Weighted::concat(&self.join.pair_schema, parts)
    }

    /// For each row of `left`, the sum of the weights of its matches. Without a filter, `left` may be any rows that have the keys.
    pub fn counts(&self, left: Keyed<'_>, right: &Weighted) -> Result<Vec<i128>> {
        let mut counts = vec![0; left.0.len()];
        if left.0.is_empty() || right.is_empty() {
            return Ok(counts);
        }
        if self.join.filter.is_some() {
            self.for_pairs(left, right, |pairs| {
                pairs.left.iter().zip(&pairs.right).for_each(|(&a, &b)| counts[a as usize] += i128::from(right.weights()[b as usize]));
                Ok(())
            })?;
            return Ok(counts);
        }
        let right_keys = encode(Keyed(right, &self.join.right_keys))?;
        let mut by_key: HashMap<&[u8], i128> = HashMap::new();
        for row in self.joinable(Keyed(right, &self.join.right_keys)) {
            *by_key.entry(right_keys.get(row as usize)).or_default() += i128::from(right.weights()[row as usize]);
        }
        Ok(encode(left)?.iter().map(|key| by_key.get(key).copied().unwrap_or(0)).collect())
    }
}

fn encode(Keyed(rows, keys): Keyed<'_>) -> Result<Encoded> {
    Encoded::keys(&pick(rows.batch(), keys), rows.len())
}
