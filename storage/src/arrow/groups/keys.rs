//! Which group each row belongs to. The values of each key get small ids, and so do pairs of ids, key after key: a text of a dictionary is
//! looked at once for all its rows, and most rows take no hash at all.

use super::values::{Values, typed};
use crate::arrow::page::internal;
use arrow_array::{ArrayRef, BinaryArray, StringArray};
use arrow_schema::{DataType, Schema};
use common::Result;
use foldhash::HashMap;
use std::sync::Arc;

/// The id of null; values count from 1.
const NULL: u32 = 0;
/// Places among recent numbers for each that is known, and how many there are at least.
const SPREAD: usize = 8;
const LEAST_PLACES: usize = 1 << 10;
/// Pairs whose second ids are below this lie side by side there.
const STRIDE: u32 = 32;
/// What an id takes in memory, about.
const ID_BYTES: usize = 80;

/// Gives each number an id, counting from 0.
#[derive(Debug, Default)]
struct Ids {
    /// By id.
    numbers: Vec<i64>,
    all: HashMap<i64, u32>,
    /// By the low bits of a number: the id of the last one that had them. A power of two long.
    recent: Vec<u32>,
}

impl Ids {
    #[inline(always)]
    fn of(&mut self, number: i64) -> u32 {
        match self.recent.get(self.place(number)) {
            Some(&id) if self.numbers.get(id as usize) == Some(&number) => id,
            _ => self.find(number),
        }
    }

    #[inline(always)]
    fn place(&self, number: i64) -> usize {
        number as usize & self.recent.len().wrapping_sub(1)
    }

    #[inline(never)]
    fn find(&mut self, number: i64) -> u32 {
        let id = *self.all.entry(number).or_insert_with(|| {
            self.numbers.push(number);
            self.numbers.len() as u32 - 1
        });
        if self.recent.is_empty() {
            self.recent.resize(LEAST_PLACES, 0);
        } else if self.recent.len() < self.numbers.len() * SPREAD {
            self.recent.extend_from_within(..);
        }
        let place = self.place(number);
        self.recent[place] = id;
        id
    }
}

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
            Values::Same(value) => return vec![value.map_or(NULL, |n| self.numbers.of(n.div_euclid(grain)) + 1); rows],
            Values::Numbers(numbers) if grain == 1 => numbers.values().iter().map(|n| self.numbers.of(*n) + 1).collect(),
            Values::Numbers(numbers) => numbers.values().iter().map(|n| self.numbers.of(n.div_euclid(grain)) + 1).collect(),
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

/// See the module's page.
#[derive(Debug)]
pub(super) struct Keys {
    keys: Vec<Key>,
    /// How many of the first keys have one value in all rows, so that they tell no groups apart.
    fixed: usize,
    /// For each of the others but their first: its ids, paired with those of the ones before it.
    pairs: Vec<Ids>,
}

impl Keys {
    /// `first`: the value that the first key has in all rows, if that is known.
    pub(super) fn new(grains: impl Iterator<Item = i64>, first: Option<i64>) -> Self {
        let (mut keys, fixed): (Vec<_>, _) = (grains.map(|grain| Key { grain, ..Key::default() }).collect(), usize::from(first.is_some()));
        keys[..fixed].iter_mut().for_each(|key| drop(key.ids(&Values::Same(first), 0)));
        Self { pairs: keys.iter().skip(fixed + 1).map(|_| Ids::default()).collect(), fixed, keys }
    }

    /// The group of each of so many rows, whose first columns are the keys.
    pub(super) fn groups(&mut self, columns: &[Values], rows: usize) -> Vec<u32> {
        let mut ids = self.keys.iter_mut().zip(columns).skip(self.fixed).map(|(key, values)| key.ids(values, rows));
        let mut groups = ids.next().unwrap_or_else(|| vec![0; rows]);
        for (ids, pairs) in ids.zip(&mut self.pairs) {
            groups.iter_mut().zip(ids).for_each(|(group, id)| *group = pairs.of(pair(*group, id)));
        }
        groups
    }

    /// All groups are below it; some of those may be without rows.
    pub(super) fn len(&self) -> usize {
        self.pairs.last().map(|pairs| pairs.numbers.len()).or(self.keys.get(self.fixed).map(Key::len)).unwrap_or(1)
    }

    /// How many values a key has had, about.
    pub(super) fn values(&self, key: usize) -> usize {
        self.keys[key].len()
    }

    /// Bytes in memory, about.
    pub(super) fn bytes(&self) -> usize {
        let ids = self.keys.iter().map(Key::len).chain(self.pairs.iter().map(|pairs| pairs.numbers.len()));
        ids.sum::<usize>() * ID_BYTES + self.keys.iter().map(|key| key.text_bytes).sum::<usize>()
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
                Some(at) => before.iter().map(|id| unpair(self.pairs[at].numbers[*id as usize])).unzip(),
                None if at < self.fixed => (Vec::new(), vec![NULL + 1; groups.len()]),
                None => (Vec::new(), before),
            };
            arrays.insert(0, key.array(&own, schema.field(at).data_type())?);
        }
        Ok(arrays)
    }
}

/// Two ids as one number whose low bits are of both. A scan keeps far fewer than 2^26 ids.
fn pair(first: u32, second: u32) -> i64 {
    i64::from(second) << 32 | i64::from(first * STRIDE + second)
}

fn unpair(both: i64) -> (u32, u32) {
    let second = (both >> 32) as u32;
    ((both as u32 - second) / STRIDE, second)
}
