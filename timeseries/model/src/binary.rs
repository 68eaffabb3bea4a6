//! LEB128 varints and a bounds-checked reader, shared by the binary formats.

use crate::error::{Error, Result};

/// Maps integers of small magnitude to small unsigned integers.
#[inline]
pub fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

/// The inverse of [`zigzag`].
#[inline]
pub fn unzigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}

/// Appends a varint.
#[inline]
pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Appends a zigzag varint.
#[inline]
pub fn put_signed(out: &mut Vec<u8>, value: i64) {
    put_varint(out, zigzag(value));
}

/// Appends bytes after their length.
#[inline]
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends the length of `bytes` and their LZ4 block, with its length.
pub fn put_compressed(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    put_bytes(out, &lz4_flex::block::compress(bytes));
}

/// Checks that stored text is UTF-8.
#[inline]
pub fn utf8(bytes: &[u8]) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(|_| Error::corrupt("text is not UTF-8"))
}

/// The unread part of an encoded value. Reading past its end is an [`Error::Corrupt`].
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    /// Whether all bytes have been read.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads `length` bytes.
    #[inline]
    pub fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        self.0.split_off(..length).ok_or_else(|| Error::corrupt("unexpected end"))
    }

    /// Reads one byte.
    #[inline]
    pub fn byte(&mut self) -> Result<u8> {
        Ok(self.take(1)?[0])
    }

    /// Reads a varint.
    #[inline]
    pub fn varint(&mut self) -> Result<u64> {
        let (mut value, mut shift) = (0, 0);
        while shift < 64 {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
            shift += 7;
        }
        Err(Error::corrupt("a varint is too long"))
    }

    /// Reads a zigzag varint.
    #[inline]
    pub fn signed(&mut self) -> Result<i64> {
        self.varint().map(unzigzag)
    }

    /// Reads a varint that must not exceed `max`.
    #[inline]
    pub fn at_most(&mut self, max: usize) -> Result<usize> {
        let value = self.varint()?;
        if value <= max as u64 { Ok(value as usize) } else { Err(Error::corrupt("a count or length is out of range")) }
    }

    /// Reads the number of following items, each of which takes at least one byte.
    #[inline]
    pub fn count(&mut self) -> Result<usize> {
        self.at_most(self.0.len())
    }

    /// Reads the output of [`put_bytes`].
    #[inline]
    pub fn bytes(&mut self) -> Result<&'a [u8]> {
        let length = self.count()?;
        self.take(length)
    }

    /// Reads the output of [`put_bytes`] as text.
    #[inline]
    pub fn text(&mut self) -> Result<&'a str> {
        utf8(self.bytes()?)
    }

    /// Reads `count` words of eight bytes.
    #[inline]
    pub fn words(&mut self, count: usize) -> Result<&'a [[u8; 8]]> {
        Ok(self.take(count.saturating_mul(8))?.as_chunks().0)
    }

    /// Reads the output of [`put_compressed`], which must not expand to more than `max_bytes`.
    pub fn decompress(&mut self, max_bytes: usize) -> Result<Vec<u8>> {
        const MAX_LZ4_RATIO: usize = 255;
        let length = self.at_most(max_bytes.min(self.0.len().saturating_mul(MAX_LZ4_RATIO)))?;
        let bytes = lz4_flex::block::decompress(self.bytes()?, length).ok();
        bytes.filter(|bytes| bytes.len() == length).ok_or_else(|| Error::corrupt("invalid LZ4 block"))
    }
}
