//! Arrays with random access, so that reading one series of a block decodes nothing of the others.
//!
//! A parsed array holds offsets, not references. Its methods take the page from which it was parsed.

use super::{bits, factor, predictor};
use series_model::binary::{Reader, put_bytes, put_signed, put_varint};
use series_model::{Error, Result};
use std::ops::Range;

/// Integers of the form `base + slope * index + factor * packed[index]`.
#[derive(Clone, Debug)]
pub(crate) struct IntArray {
    base: i64,
    slope: i64,
    factor: i64,
    width: u32,
    offset: usize,
}

impl IntArray {
    /// Appends the array of `values`, which are overwritten.
    pub(crate) fn encode(values: &mut [i64], out: &mut Vec<u8>) {
        let (first, factor) = factor::extract(values).unwrap_or((0, 1));
        let residuals = |slope: i64| values.iter().zip(0..).map(move |(value, at)| value.wrapping_sub(slope.wrapping_mul(at)));
        let slope = predictor::slope(values);
        let flat = bits::frame(residuals(0));
        let sloped = if slope == 0 { flat } else { bits::frame(residuals(slope)) };
        let (slope, (min, width)) = if sloped.1 < flat.1 { (slope, sloped) } else { (0, flat) };
        put_signed(out, first.wrapping_add(min.wrapping_mul(factor as i64)));
        put_signed(out, slope.wrapping_mul(factor as i64));
        put_varint(out, factor);
        out.push(width as u8);
        bits::pack(residuals(slope).map(|residual| (residual.wrapping_sub(min) as u64, width)), out);
    }

    /// Parses an array of `count` values. `reader` is a suffix of `page`.
    pub(crate) fn parse(page: &[u8], reader: &mut Reader, count: usize) -> Result<Self> {
        let (base, slope, factor, width) = (reader.signed()?, reader.signed()?, reader.varint()? as i64, reader.at_most(64)? as u32);
        let offset = page.len() - reader.0.len();
        reader.take(bits::packed_bytes(count, width))?;
        Ok(Self { base, slope, factor, width, offset })
    }

    /// One value. An index past the end gives an arbitrary value.
    #[inline]
    pub(crate) fn get(&self, page: &[u8], index: u32) -> i64 {
        let packed = if self.width == 0 { 0 } else { bits::get(&page[self.offset..], self.width, index as usize) as i64 };
        self.base.wrapping_add(self.slope.wrapping_mul(index.into())).wrapping_add(self.factor.wrapping_mul(packed))
    }
}

/// Reads bytes after their length, and returns their position in `page`.
pub(crate) fn parse_span(page: &[u8], reader: &mut Reader) -> Result<Range<usize>> {
    let length = reader.bytes()?.len();
    let end = page.len() - reader.0.len();
    Ok(end - length..end)
}

/// Byte strings of any length.
#[derive(Clone, Debug)]
pub(crate) struct BytesArray {
    count: u32,
    ends: IntArray,
    bytes: Range<usize>,
}

impl BytesArray {
    /// Parses an array of `count` strings. `reader` is a suffix of `page`.
    pub(crate) fn parse(page: &[u8], reader: &mut Reader, count: usize) -> Result<Self> {
        Ok(Self { count: count as u32, ends: IntArray::parse(page, reader, count)?, bytes: parse_span(page, reader)? })
    }

    pub(crate) fn len(&self) -> u32 {
        self.count
    }

    #[inline]
    pub(crate) fn get<'a>(&self, page: &'a [u8], index: u32) -> Result<&'a [u8]> {
        let start = if index == 0 { 0 } else { self.ends.get(page, index - 1) };
        let bytes = page[self.bytes.clone()].get(start as usize..self.ends.get(page, index) as usize);
        bytes.filter(|_| index < self.count).ok_or_else(|| Error::corrupt("an offset is out of range"))
    }
}

/// Builds a [`BytesArray`].
#[derive(Default)]
pub(crate) struct BytesArrayWriter {
    ends: Vec<i64>,
    bytes: Vec<u8>,
}

impl BytesArrayWriter {
    /// Adds the string that `write` appends.
    pub(crate) fn push(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.bytes);
        self.ends.push(self.bytes.len() as i64);
    }

    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Appends the array and empties the writer.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) {
        IntArray::encode(&mut self.ends, out);
        put_bytes(out, &self.bytes);
        self.ends.clear();
        self.bytes.clear();
    }
}
