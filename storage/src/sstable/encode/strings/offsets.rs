//! String offsets: the encoded lengths of a page's strings go in, and the places of single strings come out.
//!
//! A row read wants a few of thousands. It therefore sums packed lengths in place, eight at a time, and decodes none.

use super::take_offsets;
use crate::codec::{Damaged, Input, Result};
use crate::sstable::encode::flat::PACKED;
use crate::sstable::encode::pack::{packed_len, unpack_one};
use std::ops::Range;

/// Eight lengths of this width fit one word.
const MAX_WIDTH: u32 = 8;

pub(super) enum Offsets<'a> {
    /// One more than there are strings.
    Decoded(Vec<i32>),
    Packed {
        least: u32,
        width: u32,
        packed: &'a [u8],
    },
}

impl<'a> Offsets<'a> {
    /// Reads the lengths of `count` strings, and leaves them packed if it can.
    pub(super) fn read(input: &mut Input<'a>, count: usize) -> Result<Self> {
        let mut ahead = *input;
        if ahead.u8()? == PACKED {
            let (least, width) = (ahead.i64()?, u32::from(ahead.u8()?));
            if (1..=MAX_WIDTH).contains(&width) {
                let least = u32::try_from(least).map_err(|_| Damaged("string lengths exceed the available bytes"))?;
                let packed = ahead.take(packed_len(count, width))?;
                *input = ahead;
                return Ok(Self::Packed { least, width, packed });
            }
        }
        take_offsets(input, count).map(Self::Decoded)
    }

    /// The bytes of these strings together.
    #[inline]
    pub(super) fn bytes_of(&self, strings: Range<usize>) -> usize {
        match self {
            Self::Decoded(offsets) => (offsets[strings.end] - offsets[strings.start]) as usize,
            Self::Packed { least, width, packed } => *least as usize * strings.len() + sum(packed, *width, strings) as usize,
        }
    }
}

/// The sum of a range of packed values.
fn sum(packed: &[u8], width: u32, range: Range<usize>) -> u64 {
    let one_by_one = |range: Range<usize>| range.map(|at| unpack_one(packed, width, at)).sum::<u64>();
    let ones = |values: u32| (1_u64 << (values * width)) - 1;
    let even_pairs = ones(2) | (ones(2) << (4 * width));
    let even_values = (0..4).fold(0, |mask, pair: u32| mask | (ones(1) << (2 * pair * width)));
    let mut at = range.start.next_multiple_of(8).min(range.end);
    let mut total = one_by_one(range.start..at);
    while at + 8 <= range.end
        && let Some(word) = packed[at / 8 * width as usize..].first_chunk()
    {
        let word = u64::from_le_bytes(*word);
        let twos = (word & even_values) + ((word >> width) & even_values);
        let fours = (twos & even_pairs) + ((twos >> (2 * width)) & even_pairs);
        total += (fours & ones(4)) + (fours >> (4 * width));
        at += 8;
    }
    total + one_by_one(at..range.end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sstable::encode::pack::pack;

    #[test]
    fn every_range_of_every_width_has_its_sum() {
        for width in 1..=MAX_WIDTH {
            let bits = |n: u64| if n < 16 { u64::MAX } else { n.wrapping_mul(0x9E37_79B9_7F4A_7C15) };
            let (values, mut packed) = ((0..100).map(|n| bits(n) >> (64 - width)).collect::<Vec<_>>(), Vec::new());
            pack(values.iter().copied(), width, &mut packed);
            for range in (0..=100).flat_map(|end| (0..=end).map(move |start| start..end)) {
                assert_eq!(sum(&packed, width, range.clone()), values[range].iter().sum::<u64>());
            }
        }
    }
}
