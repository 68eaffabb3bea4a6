//! CSV tokenizer: bytes go in, and the fields of one record come out. It also reads the text format of PostgreSQL's `COPY`.
//!
//! The `csv` crate does not tell quoted fields from unquoted ones, and accepts malformed quotes. Both matter here.

use super::{Field, Kind};
use crate::fields::{Quotes, Quoting, Scan, unescape_into};
use crate::options::Escape;
use common::limits::MAX_MUTATIONS_PER_REQUEST;

/// A row with more cells cannot be written.
pub(crate) const MAX_FIELDS: usize = MAX_MUTATIONS_PER_REQUEST;

/// The syntax of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Syntax {
    pub(crate) separator: u8,
    pub(crate) escape: Escape,
    /// Whether the file is in the text format of `COPY`.
    pub(crate) is_copy: bool,
    /// Whether a space after a separator is part of the separator.
    pub(crate) skips_space: bool,
}

/// The extent of a record.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Extent {
    /// Its bytes, without and with the line ending.
    pub(crate) content: usize,
    pub(crate) consumed: usize,
    /// Line breaks inside its fields.
    pub(crate) breaks: u64,
    /// The number, from 1, of the first field that continues after its closing quote.
    pub(crate) malformed: Option<usize>,
}

/// Why no record was split off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The record may continue after the given bytes.
    Incomplete,
    UnclosedQuote,
    TooManyFields,
}

impl Syntax {
    /// Splits off the first record of `bytes`, which is not empty. `is_last` says that no bytes follow.
    ///
    /// The fields are written to `text` with an ASCII byte after each, so they are all UTF-8 if `text` is.
    pub(crate) fn split(self, bytes: &[u8], is_last: bool, text: &mut Vec<u8>, fields: &mut Vec<Field>) -> Result<Extent, Stop> {
        text.clear();
        fields.clear();
        let (mut extent, mut at) = (Extent::default(), 0);
        loop {
            let from = text.len();
            let kind = if self.is_copy {
                self.copy_field(bytes, &mut at, text, &mut extent)
            } else if self.escape != Escape::None && bytes.get(at) == Some(&b'"') {
                at = self.quoted_field(bytes, at + 1, text).ok_or(if is_last { Stop::UnclosedQuote } else { Stop::Incomplete })?;
                extent.breaks += text[from..].iter().filter(|byte| **byte == b'\n').count() as u64;
                let end = self.field_end(bytes, at, Quoting::None);
                if !bytes[at..end].trim_ascii().is_empty() {
                    extent.malformed.get_or_insert(fields.len() + 1);
                }
                at = end;
                Kind::Quoted
            } else {
                let end = self.field_end(bytes, at, Quoting::None);
                text.extend_from_slice(&bytes[at..end]);
                at = end;
                Kind::Bare
            };
            fields.push(Field { name: 0..0, value: from..text.len(), kind });
            text.push(b',');
            let ending = match bytes[at..] {
                [] | [b'\r'] if !is_last => return Err(Stop::Incomplete),
                [] => 0,
                [b'\r', b'\n', ..] => 2,
                [b'\r' | b'\n', ..] => 1,
                _ if fields.len() == MAX_FIELDS => return Err(Stop::TooManyFields),
                _ => {
                    at += 1 + usize::from(self.skips_space && bytes.get(at + 1) == Some(&b' '));
                    continue;
                }
            };
            return Ok(Extent { content: at, consumed: at + ending, ..extent });
        }
    }

    #[inline]
    fn field_end(self, bytes: &[u8], at: usize, quoting: Quoting) -> usize {
        if quoting == Quoting::None {
            return at + find_any([self.separator, b'\n', b'\r'], &bytes[at..]);
        }
        let mut scan = Scan { at, is_in_quotes: false };
        scan.field_end(bytes, self.separator, quoting).map_or(bytes.len(), |_| scan.at)
    }

    /// Unescapes the field whose content starts at `at`. Returns the position after its closing quote.
    fn quoted_field(self, bytes: &[u8], at: usize, text: &mut Vec<u8>) -> Option<usize> {
        let quotes = Quotes { quote: b'"', escape: if self.escape == Escape::Backslash { b'\\' } else { b'"' } };
        let mut end = quotes.read(bytes, at, text)?;
        // A file with backslash escapes may double its quotes too.
        while bytes.get(end) == Some(&b'"') {
            text.push(b'"');
            end = quotes.read(bytes, end + 1, text)?;
        }
        Some(end)
    }

    fn copy_field(self, bytes: &[u8], at: &mut usize, text: &mut Vec<u8>, extent: &mut Extent) -> Kind {
        let raw = &bytes[*at..self.field_end(bytes, *at, Quoting::Backslash)];
        *at += raw.len();
        extent.breaks += raw.iter().filter(|byte| **byte == b'\n').count() as u64;
        match raw {
            b"\\N" => Kind::Null,
            // An empty field is the empty string in this format.
            b"" => Kind::Quoted,
            _ => {
                unescape_into(raw, false, text).expect("only a Unicode escape can be invalid");
                Kind::Bare
            }
        }
    }
}

/// The position of the first of `wanted` in `bytes`, or their length. It tests eight bytes at a time, which ends most fields in one step.
#[inline]
pub(super) fn find_any(wanted: [u8; 3], bytes: &[u8]) -> usize {
    const ONES: u64 = u64::from_ne_bytes([1; 8]);
    const TOPS: u64 = u64::from_ne_bytes([0x80; 8]);
    let (chunks, rest) = bytes.as_chunks::<8>();
    for (at, chunk) in chunks.iter().enumerate() {
        // The lowest top bit that this sets is that of the first zero byte.
        let zeros = |word: u64| word.wrapping_sub(ONES) & !word & TOPS;
        let found = wanted.iter().fold(0_u64, |found, byte| found | zeros(u64::from_le_bytes(*chunk) ^ (ONES * u64::from(*byte))));
        if found != 0 {
            return at * 8 + (found.trailing_zeros() / 8) as usize;
        }
    }
    chunks.len() * 8 + rest.iter().position(|byte| wanted.contains(byte)).unwrap_or(rest.len())
}
