//! Columnar batches of samples: the unit of a write request and of a WAL record.

mod builder;
mod codec;
mod split;

pub use builder::BatchBuilder;

use crate::composite::Composite;
use crate::strings::Strings;
use xxhash_rust::xxh3::xxh3_64;

/// The limit on the text of each dictionary of a batch.
const MAX_DICTIONARY_BYTES: usize = 1 << 30;
/// The limit on the samples of a batch.
const MAX_SAMPLES: usize = 1 << 25;

/// One sample of a batch.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sample<'a> {
    /// The metric name.
    pub name: &'a str,
    /// The canonical labels.
    pub labels: &'a str,
    /// The time in microseconds.
    pub time: i64,
    /// The value, which may be the stale marker. That is also the placeholder of a [`Composite`].
    pub value: f64,
}

/// Samples in arrival order. Of two samples with the same series and time, the later one wins.
///
/// The dictionaries may have entries that no sample uses.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SampleBatch {
    names: Strings,
    label_sets: Strings,
    name_indexes: Vec<u32>,
    label_indexes: Vec<u32>,
    times: Vec<i64>,
    values: Vec<f64>,
    composites: Vec<(u32, Composite)>,
    composite_bytes: usize,
}

impl SampleBatch {
    /// The number of samples.
    pub fn len(&self) -> usize {
        self.times.len()
    }

    /// Whether the batch has no samples.
    pub fn is_empty(&self) -> bool {
        self.times.is_empty()
    }

    /// The dictionary of metric names.
    pub fn names(&self) -> &Strings {
        &self.names
    }

    /// The dictionary of canonical label sets.
    pub fn label_sets(&self) -> &Strings {
        &self.label_sets
    }

    /// Each sample's index into [`Self::names`].
    pub fn name_indexes(&self) -> &[u32] {
        &self.name_indexes
    }

    /// Each sample's index into [`Self::label_sets`].
    pub fn label_indexes(&self) -> &[u32] {
        &self.label_indexes
    }

    /// Each sample's time.
    pub fn times(&self) -> &[i64] {
        &self.times
    }

    /// Each sample's value.
    pub fn values(&self) -> &[f64] {
        &self.values
    }

    /// The samples that are not floats, by ascending index.
    pub fn composites(&self) -> &[(u32, Composite)] {
        &self.composites
    }

    /// The value of the sample at `index`, unless it is a float.
    pub fn composite(&self, index: u32) -> Option<&Composite> {
        self.composites.binary_search_by_key(&index, |entry| entry.0).ok().map(|at| &self.composites[at].1)
    }

    /// Indexes must ascend from call to call.
    fn attach(&mut self, index: u32, composite: Composite) {
        self.composite_bytes += composite.memory_bytes();
        self.composites.push((index, composite));
    }

    /// The sample at `index`, which must be below [`Self::len`].
    #[inline]
    pub fn get(&self, index: usize) -> Sample<'_> {
        let (name, labels) = (self.names.get(self.name_indexes[index]), self.label_sets.get(self.label_indexes[index]));
        Sample { name, labels, time: self.times[index], value: self.values[index] }
    }

    /// The samples in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Sample<'_>> {
        (0..self.len()).map(|index| self.get(index))
    }

    /// The bytes of memory in use.
    pub fn memory_bytes(&self) -> usize {
        self.names.memory_bytes() + self.label_sets.memory_bytes() + self.len() * size_of::<(u32, u32, i64, f64)>() + self.composite_bytes
    }

    /// Each sample's [`series_hash`].
    pub fn series_hashes(&self) -> Vec<u64> {
        let hashes = |strings: &Strings| strings.iter().map(|text| xxh3_64(text.as_bytes())).collect::<Vec<_>>();
        let (names, sets) = (hashes(&self.names), hashes(&self.label_sets));
        self.name_indexes.iter().zip(&self.label_indexes).map(|(name, set)| combine(names[*name as usize], sets[*set as usize])).collect()
    }
}

/// A hash of a series that is the same in every process. It serves to count series, not to identify them.
pub fn series_hash(name: &str, labels: &str) -> u64 {
    combine(xxh3_64(name.as_bytes()), xxh3_64(labels.as_bytes()))
}

fn combine(name: u64, labels: u64) -> u64 {
    name.rotate_left(32).wrapping_add(labels)
}
