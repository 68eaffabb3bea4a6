//! The binary log's primitive encodings. `None` always means malformed input.

use crate::values::{DateTime, big_endian, time_micros, trim_leading_zeros};
use connector_api::Failure;
use flate2::bufread::{DeflateDecoder, ZlibDecoder};
use std::fmt::{Display, Write};
use std::io::Read;

/// The server's limit for an event or a value.
const MAX_INFLATED_BYTES: u64 = 1 << 30;
const DIGITS_PER_GROUP: usize = 9;
/// The size of a decimal's group, by its number of digits.
const GROUP_BYTES: [usize; DIGITS_PER_GROUP + 1] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];

/// Stops the event's table, or else the source, because skipping the event could lose changes.
pub(super) fn undecodable(what: impl Display) -> Failure {
    Failure::incompatible(format!("the binary log has {what}. Run `stele source resnapshot` to continue after it"))
}

pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    pub fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    /// A little-endian number of `width` bytes.
    pub fn number(&mut self, width: usize) -> Option<u64> {
        self.take(width).map(little_endian)
    }

    pub fn size(&mut self, width: usize) -> Option<usize> {
        self.number(width)?.try_into().ok()
    }

    /// A length-encoded integer.
    pub fn packed(&mut self) -> Option<usize> {
        match self.byte()? {
            small @ 0..=250 => Some(small.into()),
            252 => self.size(2),
            253 => self.size(3),
            254 => self.size(8),
            _ => None,
        }
    }

    pub fn packed_bytes(&mut self) -> Option<&'a [u8]> {
        self.packed().and_then(|length| self.take(length))
    }

    /// Bytes after a length of `width` bytes.
    pub fn prefixed(&mut self, width: usize) -> Option<&'a [u8]> {
        self.size(width).and_then(|length| self.take(length))
    }

    pub fn bitmap(&mut self, bits: usize) -> Option<Bitmap<'a>> {
        self.take(bits.div_ceil(8)).map(Bitmap)
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Bitmap<'a>(pub &'a [u8]);

impl Bitmap<'_> {
    pub fn has(self, bit: usize) -> bool {
        self.0.get(bit / 8).is_some_and(|byte| byte & (1 << (bit % 8)) != 0)
    }
}

pub(super) fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |number, byte| (number << 8) | u64::from(*byte))
}

/// A little-endian number of 1 to 8 bytes, in two's complement.
pub(super) fn signed(bytes: &[u8]) -> i64 {
    let unused = 64 - 8 * bytes.len();
    (little_endian(bytes) << unused).cast_signed() >> unused
}

/// Decompresses an event or a value of MariaDB. The first byte has the method, a flag for raw deflate, and the width of the length.
pub(super) fn inflate(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut reader = Reader(bytes);
    let header = reader.byte().filter(|header| header >> 4 == 8)?;
    let length = Some(big_endian(reader.take((header & 7).into())?)).filter(|length| *length <= MAX_INFLATED_BYTES)?;
    let mut inflated = Vec::new();
    let read = match header & 8 {
        0 => ZlibDecoder::new(reader.0).take(length + 1).read_to_end(&mut inflated),
        _ => DeflateDecoder::new(reader.0).take(length + 1).read_to_end(&mut inflated),
    };
    (read.ok()? as u64 == length).then_some(inflated)
}

/// The digits in each group of a decimal. The partial groups are at its two ends.
fn digit_groups(precision: u8, scale: u8) -> impl Iterator<Item = usize> {
    let (whole, fraction) = (usize::from(precision.saturating_sub(scale)), usize::from(scale));
    let full = std::iter::repeat_n(DIGITS_PER_GROUP, whole / DIGITS_PER_GROUP + fraction / DIGITS_PER_GROUP);
    [whole % DIGITS_PER_GROUP].into_iter().chain(full).chain([fraction % DIGITS_PER_GROUP]).filter(|digits| *digits > 0)
}

pub(super) fn decimal_size(precision: u8, scale: u8) -> usize {
    digit_groups(precision, scale).map(|digits| GROUP_BYTES[digits]).sum()
}

/// The text of a binary decimal. Its first bit is flipped, and a negative number has all bits inverted.
pub(super) fn decimal(bytes: &[u8], precision: u8, scale: u8) -> Option<String> {
    let is_negative = bytes.first()? & 0x80 == 0;
    let mut magnitude: Vec<u8> = bytes.iter().map(|byte| if is_negative { !byte } else { *byte }).collect();
    magnitude[0] ^= 0x80;
    let (mut reader, mut text) = (Reader(&magnitude), String::from("0"));
    for digits in digit_groups(precision, scale) {
        write!(text, "{:0digits$}", big_endian(reader.take(GROUP_BYTES[digits])?)).ok()?;
    }
    if scale > 0 {
        text.insert(text.len() - usize::from(scale), '.');
    }
    Some([if is_negative { "-" } else { "" }, trim_leading_zeros(&text)].concat())
}

/// The microseconds of a packed time. Its magnitude has the hours, 6 bits each of minutes and seconds, and 24 bits of microseconds.
pub(super) fn unpack_time(packed: i64) -> i64 {
    let bits = packed.saturating_abs();
    packed.signum() * time_micros(bits >> 36, (bits >> 30) & 63, (bits >> 24) & 63, bits & 0xFF_FFFF)
}

/// A packed datetime has `year * 13 + month`, 5 bits of the day, and 41 bits of a packed time.
pub(super) fn unpack_datetime(packed: i64) -> DateTime {
    let (months, day) = (packed >> 46, (packed >> 41) & 31);
    DateTime { year: (months / 13) as u16, month: (months % 13) as u8, day: day as u8, time: unpack_time(packed & ((1 << 41) - 1)) }
}
