//! Numbers of 8 bytes that stay packed in memory: any one of them is read without the others.
//!
//! ```text
//! least varint · scale u8 · width u8 · packed: each minus the least, divided by 1000^scale
//! ```

use super::pack::{check_width, pack, packed_len, unpack, unpack_one, width_of};
use crate::codec::{Damaged, Input, Result, put_u64};
use bytes::Bytes;
use foldhash::HashSet;
use std::ops::{Range, RangeInclusive};

/// Times are µs, and mostly whole milliseconds or seconds.
const THOUSAND: u64 = 1000;

/// Packed 64-bit integers with random access.
#[derive(Clone, Debug)]
pub(super) struct Words {
    count: usize,
    least: u64,
    unit: u64,
    width: u32,
    packed: Bytes,
}

impl Words {
    pub(super) fn encode(mut words: Vec<u64>, out: &mut Vec<u8>) {
        let (least, greatest) = bounds(&words).into_inner();
        words.iter_mut().for_each(|word| *word -= least);
        let (mut span, mut scale) = (greatest.saturating_sub(least), 0);
        while span > 0 && words.iter().all(|word| word.is_multiple_of(THOUSAND)) {
            words.iter_mut().for_each(|word| *word /= THOUSAND);
            (span, scale) = (span / THOUSAND, scale + 1);
        }
        put_u64(out, least);
        out.extend([scale, width_of(span) as u8]);
        pack(words.into_iter(), width_of(span), out);
    }

    pub(super) fn decode(input: &mut Input<'_>, count: usize) -> Result<Self> {
        let least = input.u64()?;
        let unit = THOUSAND.checked_pow(input.u8()?.into()).ok_or(Damaged("a scale above 64 bits"))?;
        let width = check_width(input.u8()?)?;
        Ok(Self { count, least, unit, width, packed: input.take_bytes(packed_len(count, width))? })
    }

    pub(super) fn get(&self, at: usize) -> u64 {
        self.least.wrapping_add(unpack_one(&self.packed, self.width, at).wrapping_mul(self.unit))
    }

    /// No number is outside these, but the upper one need not occur.
    pub(super) fn limits(&self) -> (u64, u64) {
        (self.least, self.least.saturating_add(u64::MAX.unbounded_shr(u64::BITS - self.width).saturating_mul(self.unit)))
    }

    pub(super) fn range(&self, range: Range<usize>) -> Vec<u64> {
        // Every eighth begins with a byte.
        let (from, &Self { least, unit, width, .. }) = (range.start / 8 * 8, self);
        let mut words = vec![0; range.end - from];
        let packed = &self.packed[packed_len(from, width)..packed_len(range.end, width)];
        unpack(packed, width, &mut words, move |above| least.wrapping_add(above.wrapping_mul(unit)));
        words.drain(..range.start - from);
        words
    }

    /// Whether some number is in both.
    pub(super) fn meet(&self, other: &Self) -> bool {
        let (lower, upper) = if self.least <= other.least { (self, other) } else { (other, self) };
        // Times and ids rise from one SSTable to the next: few of the one reach into the other.
        let mut reaching = lower.range(0..lower.count);
        reaching.retain(|word| *word >= upper.least);
        if reaching.is_empty() {
            return false;
        }
        let (both, reaching) = (bounds(&reaching), HashSet::from_iter(reaching));
        upper.range(0..upper.count).iter().any(|word| both.contains(word) && reaching.contains(word))
    }
}

fn bounds(words: &[u64]) -> RangeInclusive<u64> {
    let (least, greatest) = words.iter().fold((u64::MAX, 0), |(least, greatest), word| (least.min(*word), greatest.max(*word)));
    least..=greatest
}
