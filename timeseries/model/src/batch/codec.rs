//! The encoding of a batch in write RPCs and in the WAL, as described in `timeseries/store/FORMAT.md`.

use super::{MAX_DICTIONARY_BYTES, MAX_SAMPLES, SampleBatch};
use crate::binary::{Reader, put_compressed, put_signed, put_varint};
use crate::composite::Composite;
use crate::error::{Error, Result};
use crate::strings::Strings;

const FLOATS_VERSION: u8 = 1;
/// Only a batch with composite values has this version.
const COMPOSITES_VERSION: u8 = 2;
/// Two indexes and a time as the longest varints, and a value.
const MAX_SAMPLE_BYTES: usize = 5 + 5 + 10 + 8;

impl SampleBatch {
    /// Encodes and compresses the batch.
    pub fn encode(&self) -> Vec<u8> {
        let mut columns = Vec::with_capacity(self.len() * 13);
        columns.extend(self.values.iter().flat_map(|value| value.to_le_bytes()));
        put_deltas(&mut columns, self.name_indexes.iter().map(|index| i64::from(*index)));
        put_deltas(&mut columns, self.label_indexes.iter().map(|index| i64::from(*index)));
        put_deltas(&mut columns, self.times.iter().copied());

        let mut out = Vec::with_capacity(self.memory_bytes() / 3);
        out.push(if self.composites.is_empty() { FLOATS_VERSION } else { COMPOSITES_VERSION });
        put_varint(&mut out, self.len() as u64);
        self.names.encode(&mut out);
        self.label_sets.encode(&mut out);
        put_compressed(&mut out, &columns);
        if !self.composites.is_empty() {
            put_compressed(&mut out, &self.encode_composites());
        }
        out
    }

    fn encode_composites(&self) -> Vec<u8> {
        let (mut out, mut next) = (Vec::with_capacity(self.composite_bytes), 0);
        for (index, composite) in &self.composites {
            put_varint(&mut out, u64::from(index - next));
            composite.encode(&mut out);
            next = index + 1;
        }
        out
    }

    fn decode_composites(&mut self, bytes: &[u8]) -> Result<()> {
        let (mut reader, mut next) = (Reader(bytes), 0);
        while !reader.is_empty() {
            let index = next + reader.at_most(MAX_SAMPLES)?;
            if index >= self.len() {
                return Err(Error::corrupt("a composite value has no sample"));
            }
            self.attach(index as u32, Composite::decode(&mut reader)?);
            next = index + 1;
        }
        Ok(())
    }

    /// Decodes the output of [`Self::encode`]. The label sets are not parsed again.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let mut reader = Reader(bytes);
        let version = reader.byte()?;
        if !matches!(version, FLOATS_VERSION | COMPOSITES_VERSION) {
            return Err(Error::corrupt("unknown version of a sample batch"));
        }
        let count = reader.at_most(MAX_SAMPLES)?;
        let names = Strings::decode(&mut reader, MAX_DICTIONARY_BYTES)?;
        let label_sets = Strings::decode(&mut reader, MAX_DICTIONARY_BYTES)?;
        let columns = reader.decompress(count * MAX_SAMPLE_BYTES)?;
        let mut columns = Reader(&columns);
        let values = columns.words(count)?.iter().map(|word| f64::from_le_bytes(*word)).collect();
        let name_indexes = read_indexes(&mut columns, count, &names)?;
        let label_indexes = read_indexes(&mut columns, count, &label_sets)?;
        let times = read_deltas(&mut columns, count, Some)?;
        let mut batch = Self { names, label_sets, name_indexes, label_indexes, times, values, ..Self::default() };
        if version == COMPOSITES_VERSION {
            batch.decode_composites(&reader.decompress(MAX_DICTIONARY_BYTES)?)?;
        }
        if !reader.is_empty() || !columns.is_empty() {
            return Err(Error::corrupt("trailing bytes in a sample batch"));
        }
        Ok(batch)
    }
}

fn put_deltas(out: &mut Vec<u8>, values: impl Iterator<Item = i64>) {
    let mut previous = 0;
    for value in values {
        put_signed(out, value.wrapping_sub(previous));
        previous = value;
    }
}

fn read_indexes(reader: &mut Reader, count: usize, dictionary: &Strings) -> Result<Vec<u32>> {
    read_deltas(reader, count, |index| (0..dictionary.len() as i64).contains(&index).then_some(index as u32))
}

fn read_deltas<T>(reader: &mut Reader, count: usize, convert: impl Fn(i64) -> Option<T>) -> Result<Vec<T>> {
    let (mut values, mut value) = (Vec::with_capacity(count), 0i64);
    for _ in 0..count {
        value = value.wrapping_add(reader.signed()?);
        values.push(convert(value).ok_or_else(|| Error::corrupt("a dictionary index is out of range"))?);
    }
    Ok(values)
}
