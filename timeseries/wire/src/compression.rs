//! Bounded decompression of request bodies.

use crate::error::{Error, Result};
use flate2::bufread::MultiGzDecoder;
use std::cell::Cell;
use std::io::Read;

/// The limit on the body of a write, before and after decompression.
pub const MAX_BODY_BYTES: usize = 64 << 20;
/// A thread keeps a buffer up to this size. Allocating and zeroing one takes about as long as filling it.
const MAX_KEPT_BYTES: usize = 4 << 20;
const TYPICAL_GZIP_RATIO: usize = 16;

thread_local! {
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// The `Content-Encoding` of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// No compression.
    Identity,
    /// Snappy's block format.
    Snappy,
    /// One or more gzip members.
    Gzip,
}

impl Compression {
    /// The expected size of `body` after decompression.
    pub fn estimate(self, body: &[u8]) -> usize {
        match self {
            Self::Identity => body.len(),
            Self::Snappy => snap::raw::decompress_len(body).unwrap_or(0),
            Self::Gzip => body.len() * TYPICAL_GZIP_RATIO,
        }
    }

    /// Calls `decode` with the decompressed body, which may have up to `limit` bytes.
    pub fn decode<T>(self, body: &[u8], limit: usize, decode: impl FnOnce(&[u8]) -> Result<T>) -> Result<T> {
        let mut buffer = BUFFER.take();
        let decoded = self.decompress(body, limit, &mut buffer).and_then(decode);
        if buffer.capacity() <= MAX_KEPT_BYTES {
            BUFFER.set(buffer);
        }
        decoded
    }

    fn decompress<'a>(self, body: &'a [u8], limit: usize, buffer: &'a mut Vec<u8>) -> Result<&'a [u8]> {
        let within_limit = |length| if length <= limit { Ok(length) } else { Err(Error::too_large(limit, "uncompressed bytes")) };
        match self {
            Self::Identity => within_limit(body.len()).map(|_| body),
            Self::Snappy => {
                let malformed = |e| Error::Malformed(format!("the body is not in Snappy's block format: {e}"));
                let length = within_limit(snap::raw::decompress_len(body).map_err(malformed)?)?;
                if buffer.len() < length {
                    *buffer = vec![0; length];
                }
                snap::raw::Decoder::new().decompress(body, buffer).map_err(malformed)?;
                Ok(&buffer[..length])
            }
            Self::Gzip => {
                buffer.clear();
                let read = MultiGzDecoder::new(body).take(limit as u64 + 1).read_to_end(buffer);
                within_limit(read.map_err(|e| Error::Malformed(format!("the body is not valid gzip: {e}")))?)?;
                Ok(buffer)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_applies_after_decompression() {
        for length in [1000, 10, 1001, 0, 999] {
            let (plain, mut gzip) = (vec![length as u8; length], Vec::new());
            flate2::bufread::GzEncoder::new(&plain[..], flate2::Compression::fast()).read_to_end(&mut gzip).unwrap();
            let snappy = snap::raw::Encoder::new().compress_vec(&plain).unwrap();
            for (compression, body) in [(Compression::Snappy, &snappy), (Compression::Gzip, &gzip), (Compression::Identity, &plain)] {
                let expected = if length <= 1000 { Ok(plain.clone()) } else { Err(Error::too_large(1000, "uncompressed bytes")) };
                assert_eq!(compression.decode(body, 1000, |bytes| Ok(bytes.to_vec())), expected);
            }
        }
    }
}
