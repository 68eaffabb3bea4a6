//! Validates series and collects their samples into a batch.

use super::{MAX_DICTIONARY_BYTES, MAX_SAMPLES, SampleBatch};
use crate::composite::Composite;
use crate::error::{Error, Result, excerpt};
use crate::labels;
use crate::series::STALE_NAN;
use crate::strings::{Interner, Strings};

/// A larger batch probably has many samples for each series.
const MAX_RESERVED_SETS: usize = 10_000;

/// Builds a [`SampleBatch`]. A call that fails adds no sample, and the builder stays usable.
#[derive(Debug, Default)]
pub struct BatchBuilder {
    names: Interner,
    label_sets: Interner,
    columns: SampleBatch,
    scratch: Vec<u8>,
}

impl BatchBuilder {
    /// An empty builder.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty builder with room for `samples`.
    pub fn with_capacity(samples: usize) -> Self {
        let mut builder = Self::default();
        builder.columns.reserve(samples);
        builder.label_sets.reserve(samples.min(MAX_RESERVED_SETS));
        builder
    }

    /// The number of samples.
    pub fn len(&self) -> usize {
        self.columns.len()
    }

    /// Whether no sample has been added.
    pub fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    /// The bytes of memory in use.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        self.names.strings().memory_bytes() + self.label_sets.strings().memory_bytes() + self.columns.memory_bytes()
    }

    /// The metric names by index.
    pub fn names(&self) -> &Strings {
        self.names.strings()
    }

    /// Validates a metric name and returns its index.
    pub fn name(&mut self, name: &[u8]) -> Result<u32> {
        if let Some(index) = self.names.find(name) {
            return Ok(index);
        }
        let name =
            std::str::from_utf8(name).map_err(|_| Error::Invalid(format!("the metric name {} is not valid UTF-8", excerpt(name))))?;
        labels::check_name(name)?;
        intern(&mut self.names, name)
    }

    /// Sorts and validates (name, value) pairs without `__name__`, and returns the index of their label set.
    pub fn label_set(&mut self, pairs: &mut [(&[u8], &[u8])]) -> Result<u32> {
        intern(&mut self.label_sets, labels::write_canonical(pairs, &mut self.scratch)?)
    }

    /// Validates a label set that must already be canonical, and returns its index.
    pub fn canonical_label_set(&mut self, text: &str) -> Result<u32> {
        if let Some(index) = self.label_sets.find(text.as_bytes()) {
            return Ok(index);
        }
        labels::check_canonical(text)?;
        intern(&mut self.label_sets, text)
    }

    /// Adds a sample by indexes that this builder returned. Fails if name and labels together are too long.
    #[inline]
    pub fn push(&mut self, name: u32, label_set: u32, time: i64, value: f64) -> Result<()> {
        labels::check_size(self.names.strings().get(name), self.label_sets.strings().get(label_set))?;
        if self.len() == MAX_SAMPLES {
            return Err(batch_full());
        }
        self.columns.name_indexes.push(name);
        self.columns.label_indexes.push(label_set);
        self.columns.times.push(time);
        self.columns.values.push(value);
        Ok(())
    }

    /// Like [`Self::push`], for a native histogram or another composite value.
    pub fn push_composite(&mut self, name: u32, label_set: u32, time: i64, composite: Composite) -> Result<()> {
        if self.columns.composite_bytes + composite.memory_bytes() > MAX_DICTIONARY_BYTES {
            return Err(batch_full());
        }
        self.push(name, label_set, time, STALE_NAN)?;
        self.columns.attach(self.len() as u32 - 1, composite);
        Ok(())
    }

    /// Adds a sample by its name and canonical labels.
    pub fn add(&mut self, name: &str, labels: &str, time: i64, value: f64) -> Result<()> {
        let (name, label_set) = (self.name(name.as_bytes())?, self.canonical_label_set(labels)?);
        self.push(name, label_set, time, value)
    }

    /// Returns the batch.
    pub fn finish(self) -> SampleBatch {
        SampleBatch { names: self.names.into_strings(), label_sets: self.label_sets.into_strings(), ..self.columns }
    }
}

impl SampleBatch {
    fn reserve(&mut self, samples: usize) {
        self.name_indexes.reserve(samples);
        self.label_indexes.reserve(samples);
        self.times.reserve(samples);
        self.values.reserve(samples);
    }
}

fn intern(dictionary: &mut Interner, text: &str) -> Result<u32> {
    if dictionary.strings().memory_bytes() + text.len() > MAX_DICTIONARY_BYTES {
        return Err(batch_full());
    }
    Ok(dictionary.intern(text))
}

#[cold]
fn batch_full() -> Error {
    Error::Invalid(format!("a batch holds at most {MAX_SAMPLES} samples and {MAX_DICTIONARY_BYTES} bytes of labels; send smaller requests"))
}
