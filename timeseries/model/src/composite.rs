//! Composite values: samples that consist of several numbers, such as native histograms.
//!
//! Storage does not interpret the fields. It compresses the numbers of each key as one column.

use crate::binary::{Reader, put_bytes, put_varint};
use crate::error::{Error, Result};
use std::fmt;
use std::sync::Arc;

/// Whole numbers below this are exact floats, and are written as varints.
const MAX_WHOLE: u64 = 1 << 53;

/// An immutable list of (key, number) fields with ascending keys. Clones share their memory, and equality compares bits.
#[derive(Clone, PartialEq, Eq)]
pub struct Composite(Arc<[u8]>);

impl Composite {
    /// The limit on the fields of one value.
    pub const MAX_FIELDS: usize = 1 << 16;

    /// Fails unless the keys ascend, and there are 1 to [`Self::MAX_FIELDS`] fields.
    pub fn new(fields: impl IntoIterator<Item = (u64, f64)>) -> Result<Self> {
        let mut builder = CompositeBuilder::default();
        fields.into_iter().try_for_each(|(key, number)| builder.push(key, number))?;
        builder.finish().ok_or_else(|| Error::Invalid("a composite value needs at least one field".to_owned()))
    }

    /// The fields in key order.
    pub fn fields(&self) -> impl Iterator<Item = (u64, f64)> {
        let (mut reader, mut key) = (Reader(&self.0), 0);
        std::iter::from_fn(move || if reader.is_empty() { None } else { read_field(&mut reader, &mut key).ok() })
    }

    /// The bytes of memory in use.
    pub fn memory_bytes(&self) -> usize {
        const REFERENCE_COUNT_BYTES: usize = 16;
        size_of::<Self>() + REFERENCE_COUNT_BYTES + self.0.len()
    }

    /// The form in a cell of a row.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.0);
    }

    pub(crate) fn decode(reader: &mut Reader) -> Result<Self> {
        Self::from_bytes(reader.bytes()?)
    }

    /// The inverse of [`Self::as_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self> {
        let (mut fields, mut key) = (Reader(bytes), 0);
        let mut builder = CompositeBuilder { bytes: Vec::with_capacity(fields.0.len()), ..CompositeBuilder::default() };
        while !fields.is_empty() {
            let (key, number) = read_field(&mut fields, &mut key)?;
            builder.push(key, number).map_err(|e| Error::corrupt(&e.to_string()))?;
        }
        builder.finish().ok_or_else(|| Error::corrupt("a composite value is empty"))
    }
}

impl fmt::Debug for Composite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.fields()).finish()
    }
}

#[inline]
fn read_field(reader: &mut Reader, key: &mut u64) -> Result<(u64, f64)> {
    *key = key.wrapping_add(reader.varint()?);
    let number = match reader.varint()? {
        0 => f64::from_le_bytes(reader.words(1)?[0]),
        whole => (whole - 1) as f64,
    };
    Ok((*key, number))
}

/// Builds a [`Composite`] field by field.
#[derive(Clone, Debug, Default)]
pub struct CompositeBuilder {
    bytes: Vec<u8>,
    fields: usize,
    last_key: u64,
}

impl CompositeBuilder {
    /// Appends a field. Its key must be above the previous one.
    #[inline]
    pub fn push(&mut self, key: u64, number: f64) -> Result<()> {
        if self.fields == Composite::MAX_FIELDS || (self.fields > 0 && key <= self.last_key) {
            return Err(Error::Invalid(format!("a composite value has at most {} fields, with ascending keys", Composite::MAX_FIELDS)));
        }
        put_varint(&mut self.bytes, key - self.last_key);
        let whole = number as u64;
        if whole < MAX_WHOLE && (whole as f64).to_bits() == number.to_bits() {
            put_varint(&mut self.bytes, whole + 1);
        } else {
            self.bytes.push(0);
            self.bytes.extend(number.to_le_bytes());
        }
        (self.fields, self.last_key) = (self.fields + 1, key);
        Ok(())
    }

    /// The value, unless it has no field.
    pub fn finish(self) -> Option<Composite> {
        (self.fields > 0).then(|| Composite(self.bytes.into()))
    }
}
