//! Probes: the sets of keys that a lookup asks for.

use crate::error::Result;
use crate::rows::{Encoded, pick, take_columns};
use crate::weighted::Weighted;
use datafusion::arrow::array::ArrayRef;
use foldhash::HashSet;
use std::collections::BTreeMap;

/// Selects the rows whose values in some columns equal one of some keys. Null equals null, and `-0` equals `0`.
///
/// A probe without columns selects all rows if it has its one empty key, and none otherwise.
#[derive(Clone, Debug)]
pub(crate) struct Probe {
    columns: Vec<usize>,
    /// One array for each column, of that column's type. The keys are distinct.
    keys: Vec<ArrayRef>,
    count: usize,
}

impl Probe {
    /// Selects all rows.
    pub fn all() -> Self {
        Self { columns: Vec::new(), keys: Vec::new(), count: 1 }
    }

    /// `keys` has one array of `count` values for each of `columns`. Keys may repeat.
    pub fn new(columns: Vec<usize>, keys: &[ArrayRef], count: usize) -> Result<Self> {
        let (_, distinct) = Encoded::keys(keys, count)?.numbered();
        Ok(Self { columns, keys: take_columns(keys, &distinct)?, count: distinct.len() })
    }

    /// Selects the rows that agree with one of `rows` in `columns`.
    pub fn of(rows: &Weighted, columns: &[usize]) -> Result<Self> {
        Self::new(columns.to_vec(), &pick(rows.batch(), columns), rows.len())
    }

    pub fn columns(&self) -> &[usize] {
        &self.columns
    }

    pub fn keys(&self) -> &[ArrayRef] {
        &self.keys
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether it selects nothing.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The probe for another relation, in which `rename` finds each column. Columns that it does not find are no longer restricted.
    pub fn renamed(&self, rename: impl Fn(usize) -> Option<usize>) -> Result<Self> {
        let found = self.columns.iter().zip(&self.keys).filter_map(|(&column, keys)| Some((rename(column)?, keys.clone())));
        let (columns, keys): (Vec<_>, Vec<_>) = found.unzip();
        if columns.len() == self.columns.len() {
            Ok(Self { columns, keys, count: self.count })
        } else {
            Self::new(columns, &keys, self.count)
        }
    }

    /// The keys at the positions for which `keep` holds.
    pub fn retain(&self, mut keep: impl FnMut(usize) -> bool) -> Result<Self> {
        let kept: Vec<u32> = (0..).take(self.count).filter(|&key| keep(key as usize)).collect();
        Ok(Self { columns: self.columns.clone(), keys: take_columns(&self.keys, &kept)?, count: kept.len() })
    }

    /// The probe on those of its columns for which `keep` holds, each once and in ascending order.
    pub fn in_column_order(&self, keep: impl Fn(usize) -> bool) -> Result<Self> {
        let kept: BTreeMap<usize, ArrayRef> =
            self.columns.iter().copied().zip(self.keys.clone()).filter(|(column, _)| keep(*column)).collect();
        let (columns, keys): (Vec<_>, Vec<_>) = kept.into_iter().unzip();
        if columns == self.columns { Ok(self.clone()) } else { Self::new(columns, &keys, self.count) }
    }

    /// The selected rows among `rows`.
    pub fn select(&self, rows: &Weighted) -> Result<Weighted> {
        self.partition(rows, true)
    }

    /// The other rows among `rows`.
    pub fn reject(&self, rows: &Weighted) -> Result<Weighted> {
        self.partition(rows, false)
    }

    fn partition(&self, rows: &Weighted, is_selected: bool) -> Result<Weighted> {
        if self.columns.is_empty() || self.is_empty() || rows.is_empty() {
            return rows.retain(|_, _| self.is_empty() != is_selected);
        }
        let (keys, found) = (Encoded::keys(&self.keys, self.count)?, Encoded::keys(&pick(rows.batch(), &self.columns), rows.len())?);
        let keys: HashSet<&[u8]> = keys.iter().collect();
        rows.retain(|row, _| keys.contains(found.get(row)) == is_selected)
    }
}
