//! Which group each row belongs to. The values of each key get small ids, and so do pairs of ids, key after key: a text of a dictionary is
//! looked at once for all its rows, and most rows take no hash at all.

use super::ids::{Ids, Pairs};
use super::values::{Values, typed};
use crate::arrow::page::internal;
use arrow_array::{ArrayRef, BinaryArray, StringArray};
use arrow_schema::{DataType, Schema};
use common::Result;
use foldhash::HashMap;
use std::sync::Arc;
use strength_reduce::StrengthReducedU64;

/// The id of null; values count from 1.
const NULL: u32 = 0;
/// What an id takes in memory, about.
const ID_BYTES: usize = 80;

/// The values that one key has had.
#[derive(Debug, Default)]
struct Key {
    grain: i64,
    /// Divided by the grain.
    numbers: Ids,
    texts: HashMap<Arc<[u8]>, u32>,
    /// The same by id.
    listed: Vec<Arc<[u8]>>,
    longest: usize,
    text_bytes: usize,
}

impl Key {
    /// The id of each row's value.
    fn ids(&mut self, values: &Values, rows: usize) -> Vec<u32> {
        let grain = self.grain;
        let mut ids: Vec<u32> = match values {
            Values::Same(value) => return vec![value.map_or(NULL, |n| self.numbers.of(&[n], |n| n.div_euclid(grain))[0]); rows],
            // Only the columns of measures are summarized.
            Values::Summary(_) => return vec![NULL; rows],
            Values::Numbers(numbers) if grain == 1 => self.numbers.of(numbers.values(), |n| n),
            Values::Numbers(numbers) => self.numbers.of(numbers.values(), floor_by(grain)),
            Values::Texts { entries, codes: None } => return self.text_ids(entries),
            Values::Texts { entries, codes: Some(codes) } => {
                let of_entries = self.text_ids(entries);
                codes.values().iter().map(|code| of_entries[*code as usize]).collect()
            }
        };
        if let Some(nulls) = values.nulls(rows) {
            (!nulls.inner()).set_indices().for_each(|row| ids[row] = NULL);
        }
        ids
    }

    fn text_ids(&mut self, texts: &BinaryArray) -> Vec<u32> {
        texts.iter().map(|text| text.map_or(NULL, |text| self.text_id(text))).collect()
    }

    fn text_id(&mut self, text: &[u8]) -> u32 {
        if let Some(id) = self.texts.get(text) {
            return *id;
        }
        let id = self.len() as u32;
        self.text_bytes += text.len();
        self.longest = self.longest.max(text.len());
        let text: Arc<[u8]> = text.into();
        self.listed.push(text.clone());
        self.texts.insert(text, id);
        id
    }

    /// All ids are below it.
    fn len(&self) -> usize {
        1 + self.numbers.numbers.len() + self.texts.len()
    }

    /// The values of these ids.
    fn array(&self, ids: &[u32], ty: &DataType) -> Result<ArrayRef> {
        if !matches!(ty, DataType::Utf8 | DataType::Binary) {
            let number = |id: &u32| Some(self.numbers.numbers[id.checked_sub(1)? as usize].saturating_mul(self.grain));
            return Ok(typed(ids.iter().map(number).collect(), ty));
        }
        let texts: BinaryArray = ids.iter().map(|id| Some(&self.listed[id.checked_sub(1)? as usize])).collect();
        Ok(if *ty == DataType::Binary { Arc::new(texts) } else { Arc::new(StringArray::try_from_binary(texts).map_err(|e| internal(&e))?) })
    }
}

/// Maps rows to group ids.
#[derive(Debug)]
pub(super) struct Keys {
    keys: Vec<Key>,
    /// How many of the first keys have one value in all rows, so that they tell no groups apart.
    fixed: usize,
    /// For each of the others but their first: its ids, paired with those of the ones before it.
    pairs: Vec<Pairs>,
}

impl Keys {
    /// `first`: the value that the first key has in all rows, if that is known.
    pub(super) fn new(grains: impl Iterator<Item = i64>, first: Option<i64>) -> Self {
        let (mut keys, fixed): (Vec<_>, _) = (grains.map(|grain| Key { grain, ..Key::default() }).collect(), usize::from(first.is_some()));
        keys[..fixed].iter_mut().for_each(|key| drop(key.ids(&Values::Same(first), 0)));
        Self { pairs: keys.iter().skip(fixed + 1).map(|_| Pairs::default()).collect(), fixed, keys }
    }

    /// Whether all rows of these columns, of which the first are the keys, are known to be of one group.
    pub(super) fn are_constant(&self, columns: &[Values]) -> bool {
        columns.iter().take(self.keys.len()).skip(self.fixed).all(|values| matches!(values, Values::Same(_)))
    }

    /// The group of each of so many rows, whose first columns are the keys.
    pub(super) fn groups(&mut self, columns: &[Values], rows: usize) -> Vec<u32> {
        let mut ids = self.keys.iter_mut().zip(columns).skip(self.fixed).map(|(key, values)| (key.ids(values, rows), key.len()));
        let (mut groups, mut firsts) = ids.next().unwrap_or_else(|| (vec![0; rows], 1));
        for ((ids, seconds), pairs) in ids.zip(&mut self.pairs) {
            pairs.join(&mut groups, &ids, (firsts, seconds));
            firsts = pairs.pairs.len();
        }
        groups
    }

    /// All groups are below it; some of those may be without rows.
    pub(super) fn len(&self) -> usize {
        self.pairs.last().map(|pairs| pairs.pairs.len()).or(self.keys.get(self.fixed).map(Key::len)).unwrap_or(1)
    }

    /// How many values a key has had, about.
    pub(super) fn values(&self, key: usize) -> usize {
        self.keys[key].len()
    }

    /// Bytes in memory, about.
    pub(super) fn bytes(&self) -> usize {
        let ids = self.keys.iter().map(Key::len).chain(self.pairs.iter().map(|pairs| pairs.pairs.len()));
        let beside = self.keys.iter().map(|key| key.text_bytes).chain(self.pairs.iter().map(Pairs::grid_bytes));
        ids.sum::<usize>() * ID_BYTES + beside.sum::<usize>()
    }

    /// Bytes of the texts of one group at most.
    pub(super) fn widest(&self) -> usize {
        self.keys.iter().map(|key| key.longest).sum()
    }

    /// The keys of these groups, as the first columns of this schema.
    pub(super) fn arrays(&self, groups: &[u32], schema: &Schema) -> Result<Vec<ArrayRef>> {
        let (mut before, mut arrays) = (groups.to_vec(), Vec::new());
        for (at, key) in self.keys.iter().enumerate().rev() {
            let own: Vec<u32>;
            (before, own) = match at.checked_sub(self.fixed + 1) {
                Some(at) => before.iter().map(|id| self.pairs[at].pairs[*id as usize]).unzip(),
                None if at < self.fixed => (Vec::new(), vec![NULL + 1; groups.len()]),
                None => (Vec::new(), before),
            };
            arrays.insert(0, key.array(&own, schema.field(at).data_type())?);
        }
        Ok(arrays)
    }
}

/// Divides, rounding down, by a multiplication: a division takes some processors as long as all else that is done for a row.
fn floor_by(grain: i64) -> impl Fn(i64) -> i64 {
    let grain = StrengthReducedU64::new(grain.cast_unsigned());
    move |number| {
        // Below zero it is the same, seen in a mirror.
        let mirror = number >> 63;
        ((number ^ mirror).cast_unsigned() / grain).cast_signed() ^ mirror
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn grains_round_down(number in prop_oneof![-9i64..9, any::<i64>()], grain in prop_oneof![1i64..9, 1..=i64::MAX]) {
            prop_assert_eq!(super::floor_by(grain)(number), number.div_euclid(grain));
        }
    }
}
