//! FSST: replaces frequent substrings of up to 8 bytes with one-byte codes, so that each string is decoded without the others.
//! After Boncz, Neumann, Leis: "FSST: Fast Random Access String Compression", 2020.
//!
//! The `fsst-rs` crate trains and compresses. Decoding is done here, because that crate's decoder trusts its input.
//!
//! ```text
//! symbols u8 · each one's length − 1, packed in 3 bits · their bytes
//! ```
//!
//! Code 255 is an escape: the byte after it stands for itself.

use super::pack::{pack, packed_len, unpack_one};
use crate::codec::{Damaged, Input, Result};
use fsst::Compressor;
use std::sync::OnceLock;

const ESCAPE: u8 = u8::MAX;
/// The longest symbol.
pub(super) const SYMBOL_BYTES: usize = 8;
const LENGTH_BITS: u32 = 3;

/// The symbols of one column. Training takes about a millisecond, so the first page that needs them trains them for the others.
#[derive(Default)]
pub(in crate::sstable) struct Symbols(OnceLock<Box<Compressor>>);

impl std::fmt::Debug for Symbols {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Symbols")
    }
}

impl Symbols {
    /// Appends the symbol table. Returns the codes of all values, and where those of each value end.
    pub(super) fn compress(&self, values: &[&[u8]], out: &mut Vec<u8>) -> (Vec<u8>, Vec<u64>) {
        let compressor = self.0.get_or_init(|| Box::new(Compressor::train(&values.to_vec())));
        let lengths = compressor.symbol_lengths();
        out.push(lengths.len() as u8);
        pack(lengths.iter().map(|length| u64::from(*length) - 1), LENGTH_BITS, out);
        for (symbol, length) in compressor.symbol_table().iter().zip(lengths) {
            out.extend_from_slice(&symbol.to_u64().to_le_bytes()[..usize::from(*length)]);
        }
        let (mut codes, mut ends) = (Vec::new(), Vec::new());
        compressor.compress_bulk_into::<{ Compressor::DEFAULT_BULK_LANES }>(values, &mut codes, &mut ends);
        (codes, ends)
    }
}

/// The symbols of a page, by code.
pub(super) struct SymbolTable {
    /// Each is followed by arbitrary bytes.
    symbols: [[u8; SYMBOL_BYTES]; 256],
    /// 0 for a code without a symbol.
    lengths: [u8; 256],
}

impl SymbolTable {
    pub(super) fn read(input: &mut Input<'_>) -> Result<Box<Self>> {
        let count = usize::from(input.u8()?);
        let lengths = input.take(packed_len(count, LENGTH_BITS))?;
        let mut table = Box::new(Self { symbols: [[0; SYMBOL_BYTES]; 256], lengths: [0; 256] });
        let stored: &[u8] = input.bytes;
        for code in 0..count {
            let (length, start) = (unpack_one(lengths, LENGTH_BITS, code) as usize + 1, input.at);
            let symbol = input.take(length)?;
            match stored[start..].first_chunk::<SYMBOL_BYTES>() {
                Some(padded) => table.symbols[code] = *padded,
                None => table.symbols[code][..length].copy_from_slice(symbol),
            }
            table.lengths[code] = length as u8;
        }
        Ok(table)
    }

    /// Appends the string that these codes stand for.
    pub(super) fn expand(&self, codes: &[u8], out: &mut Vec<u8>) -> Result<()> {
        let mut codes = codes.iter();
        while let Some(&code) = codes.next() {
            match self.lengths[usize::from(code)] {
                0 if code == ESCAPE => out.push(*codes.next().ok_or(Damaged("a string ends with an escape"))?),
                0 => return Err(Damaged("a code without a symbol")),
                length => {
                    // A copy of fixed length needs neither a call nor a branch.
                    let end = out.len() + usize::from(length);
                    out.extend_from_slice(&self.symbols[usize::from(code)]);
                    out.truncate(end);
                }
            }
        }
        Ok(())
    }
}
