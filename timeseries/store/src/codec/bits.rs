//! Bit packing, least significant bit first.

/// The number of bits that `value` needs.
#[inline]
pub(crate) fn width(value: u64) -> u32 {
    u64::BITS - value.leading_zeros()
}

/// The lowest `width` bits.
#[inline]
pub(super) fn mask(width: u32) -> u64 {
    !u64::MAX.unbounded_shl(width)
}

/// The bytes that `count` packed values take.
pub(super) fn packed_bytes(count: usize, width: u32) -> usize {
    (count * width as usize).div_ceil(8)
}

/// Appends (value, width) fields, and pads them to a whole byte. Each value must fit its width.
#[inline]
pub(super) fn pack(fields: impl Iterator<Item = (u64, u32)>, out: &mut Vec<u8>) {
    let (mut word, mut used) = (0u64, 0);
    for (value, width) in fields {
        word |= value << used;
        used += width;
        if used >= 64 {
            out.extend_from_slice(&word.to_le_bytes());
            used -= 64;
            word = value.unbounded_shr(width - used);
        }
    }
    out.extend_from_slice(&word.to_le_bytes()[..used.div_ceil(8) as usize]);
}

/// The eight bytes from `at` on. Bytes past the end are zero.
#[inline]
pub(crate) fn word_at(bytes: &[u8], at: usize) -> u64 {
    match bytes.get(at..at + 8).and_then(<[u8]>::first_chunk) {
        Some(word) => u64::from_le_bytes(*word),
        None => partial_word_at(bytes, at),
    }
}

#[cold]
fn partial_word_at(bytes: &[u8], at: usize) -> u64 {
    bytes.get(at..).unwrap_or_default().iter().rfold(0, |word, byte| word << 8 | u64::from(*byte))
}

/// One of the packed values of equal `width`.
#[inline]
pub(super) fn get(bytes: &[u8], width: u32, index: usize) -> u64 {
    let bit = index * width as usize;
    let mut word = word_at(bytes, bit / 8) >> (bit % 8);
    if width > 56 {
        word |= word_at(bytes, bit / 8 + 8).unbounded_shl(64 - (bit % 8) as u32);
    }
    word & mask(width)
}

/// The lowest value, and the width of the largest offset from it.
pub(super) fn frame(values: impl Iterator<Item = i64>) -> (i64, u32) {
    let (min, max) = values.fold((i64::MAX, i64::MIN), |(min, max), value| (min.min(value), max.max(value)));
    (min, width(max.wrapping_sub(min) as u64))
}
