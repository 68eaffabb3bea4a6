//! Row keys, front-coded: of each only what differs from the key before.
//!
//! ```text
//! bytes of all keys when decoded varint
//! bytes shared with the key before · bytes that are not: integers, one a key
//! the bytes that are not shared, one after the other
//! ```
//!
//! There are no restarts: a page is decoded whole, once, then compared as it is or searched in full keys.

use super::integers::{decode_ints, encode_ints};
use super::{MAX_KEYS_BYTES, check_count};
use crate::codec::{Damaged, Input, Result, put_u64};
use bytes::Bytes;
use std::ops::Range;

/// The longest key. Rows have shorter ones.
const MAX_KEY: usize = u16::MAX as usize;

/// Appends `keys`, in any order (sorted ones take least), each at most [`MAX_KEY`] and together at most [`MAX_KEYS_BYTES`].
pub(in crate::sstable) fn encode_keys(keys: &[&[u8]], out: &mut Vec<u8>) {
    let total: usize = keys.iter().map(|key| key.len()).sum();
    debug_assert!(total <= MAX_KEYS_BYTES, "a page of {total} bytes of keys");
    debug_assert!(keys.iter().all(|key| key.len() <= MAX_KEY), "a key above {MAX_KEY} bytes");
    put_u64(out, total as u64);
    let befores = std::iter::once(&[] as &[u8]).chain(keys.iter().copied());
    let shared: Vec<i64> = keys.iter().zip(befores).map(|(key, before)| common_prefix(before, key) as i64).collect();
    let own: Vec<i64> = keys.iter().zip(&shared).map(|(key, shared)| key.len() as i64 - shared).collect();
    encode_ints(&shared, out);
    encode_ints(&own, out);
    for (key, &shared) in keys.iter().zip(&shared) {
        out.extend_from_slice(&key[shared as usize..]);
    }
}

/// What [`encode_keys`] appends, about: by a sample of the keys, with a byte for each of a key's two lengths.
pub(in crate::sstable) fn front_coded_bytes(keys: &[&[u8]]) -> usize {
    const SAMPLE: usize = 7;
    let own = keys.array_windows().step_by(SAMPLE).map(|[before, key]| 2 + key.len() - common_prefix(before, key));
    keys.first().map_or(0, |first| first.len()) + SAMPLE * own.sum::<usize>()
}

/// Bytes that both begin with.
pub(super) fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    let (words, _) = a.as_chunks::<8>();
    let (others, _) = b.as_chunks::<8>();
    for (at, (word, other)) in words.iter().zip(others).enumerate() {
        let differ = u64::from_le_bytes(*word) ^ u64::from_le_bytes(*other);
        if differ != 0 {
            return 8 * at + differ.trailing_zeros() as usize / 8;
        }
    }
    let done = 8 * words.len().min(others.len());
    done + a[done..].iter().zip(&b[done..]).take_while(|(a, b)| a == b).count()
}

/// Keys as their page has them.
#[derive(Clone, Debug)]
pub(in crate::sstable) struct FrontCoded {
    /// Bytes that each key shares with the one before: none of the first, and no more than that one has.
    pub(super) shared: Vec<u16>,
    /// Where in `own` the bytes begin that are a key's own; one more than there are keys, rising to the length of `own`.
    starts: Vec<u32>,
    own: Bytes,
    /// Bytes of all keys.
    pub(in crate::sstable) total: usize,
}

/// Reads `count` keys.
///
/// # Errors
/// `Damaged` if the bytes end early or do not fit together, for more than [`super::MAX_VALUES`] keys and more than
/// [`MAX_KEYS_BYTES`].
pub(in crate::sstable) fn decode_keys(input: &mut Input<'_>, count: usize) -> Result<FrontCoded> {
    check_count(count)?;
    let total = match usize::try_from(input.u64()?) {
        Ok(total) if total <= MAX_KEYS_BYTES => total,
        _ => return Err(Damaged("more bytes of keys than a page may hold")),
    };
    let shared = decode_ints(input, count)?;
    let own = decode_ints(input, count)?;
    let (shared, starts) = places(&shared, &own, total)?;
    let own = input.take_bytes(starts[count] as usize)?;
    Ok(FrontCoded { shared, starts, own, total })
}

/// How much each key shares, and where its own bytes begin. Errors are looked for at the end: an early one would cost every key a branch.
fn places(shared: &[i64], own: &[i64], total: usize) -> Result<(Vec<u16>, Vec<u32>)> {
    let (mut small, mut starts) = (vec![0; shared.len()], vec![0; shared.len() + 1]);
    let (mut bits, mut beyond, mut before, mut all, mut end) = (0, false, 0, 0_u64, 0_u32);
    for ((shared, own), (small, start)) in shared.iter().zip(own).zip(small.iter_mut().zip(&mut starts[1..])) {
        let length = shared.wrapping_add(*own);
        bits |= shared | own;
        beyond |= *shared > before;
        before = length;
        all = all.wrapping_add(length as u64);
        end = end.wrapping_add(*own as u32);
        (*small, *start) = (*shared as u16, end);
    }
    // With each number below 2^16 no sum wrapped around: the greatest, of all own bytes, is at most `total`.
    if bits as u64 > MAX_KEY as u64 {
        Err(Damaged("a key of negative length, or a longer one than there can be"))
    } else if beyond {
        Err(Damaged("a key shares more than the key before has"))
    } else if all != total as u64 {
        Err(Damaged("the total key length differs from the declared length"))
    } else {
        Ok((small, starts))
    }
}

impl FrontCoded {
    /// Front-codes keys in memory.
    pub(in crate::sstable) fn of<'k>(keys: impl Iterator<Item = &'k [u8]>) -> Self {
        let (mut shared, mut starts, mut own, mut total) = (Vec::new(), vec![0], Vec::new(), 0);
        let mut before: &[u8] = &[];
        for key in keys {
            let common = common_prefix(before, key).min(MAX_KEY);
            shared.push(common as u16);
            own.extend_from_slice(&key[common..]);
            starts.push(own.len() as u32);
            total += key.len();
            before = key;
        }
        Self { shared, starts, own: own.into(), total }
    }

    pub(in crate::sstable) fn len(&self) -> usize {
        self.shared.len()
    }

    /// Bytes in memory beside its page.
    pub(in crate::sstable) fn weight(&self) -> usize {
        6 * self.len()
    }

    /// The bytes of a key that it does not share with the one before.
    pub(super) fn own(&self, at: usize) -> &[u8] {
        &self.own[self.place_of_own(at)]
    }

    fn place_of_own(&self, at: usize) -> Range<usize> {
        self.starts[at] as usize..self.starts[at + 1] as usize
    }

    /// All keys in full: offsets, one more than there are keys, and the bytes of all, one after the other.
    pub(in crate::sstable) fn full(&self) -> (Vec<i32>, Bytes) {
        let mut full = Full {
            offsets: Vec::with_capacity(self.len() + 1),
            data: Vec::with_capacity(self.total + LAST),
            last: [0; LAST],
            is_last: true,
        };
        full.offsets.push(0);
        let mut before = 0;
        for (at, shared) in self.shared.iter().enumerate() {
            before = full.push(before, usize::from(*shared), (&self.own, self.place_of_own(at)));
        }
        (full.offsets, full.data.into())
    }
}

/// The longest key that is put together apart: what is read from where it was just written in other pieces has to wait for them,
/// and so would every key for the one before.
const LAST: usize = 64;
/// Most keys are no longer: they are put together, and copied, as if they were this long, which needs neither a call nor a branch.
const SHORT: usize = 32;
/// Ones, then as many zeros: any number of ones with zeros behind lies somewhere in it.
static MASK: [u8; 2 * LAST] = {
    let mut mask = [0; 2 * LAST];
    let mut at = 0;
    while at < LAST {
        mask[at] = 0xFF;
        at += 1;
    }
    mask
};

/// Full keys, one after the other.
struct Full {
    offsets: Vec<i32>,
    data: Vec<u8>,
    /// The key added last, and whatever lies behind it.
    last: [u8; LAST],
    /// Whether it is that key: not if it is longer.
    is_last: bool,
}

impl Full {
    /// Adds a key that shares its first bytes with the one that begins at `before`, and goes on with what lies at `own` in `page`;
    /// where it begins.
    fn push(&mut self, before: usize, shared: usize, (page, own): (&[u8], Range<usize>)) -> usize {
        let start = self.data.len();
        let length = shared + own.len();
        let is_short = length <= LAST;
        if is_short {
            if !self.is_last {
                self.last[..shared].copy_from_slice(&self.data[before..before + shared]);
            }
            self.push_short(shared, length, (page, own));
        } else {
            self.data.extend_from_within(before..before + shared);
            self.data.extend_from_slice(&page[own]);
        }
        self.is_last = is_short;
        self.offsets.push(self.data.len() as i32);
        start
    }

    fn push_short(&mut self, shared: usize, length: usize, (page, own): (&[u8], Range<usize>)) {
        // Where a key whose own bytes are these would begin, if all of it lay here.
        let lying = own.start.checked_sub(shared).and_then(|from| page.get(from..)?.first_chunk::<LAST>());
        match lying {
            Some(lying) if length <= SHORT => overlay::<SHORT>(&mut self.last, shared, lying),
            Some(lying) => overlay::<LAST>(&mut self.last, shared, lying),
            None => self.last[shared..length].copy_from_slice(&page[own]),
        }
        let end = self.data.len() + length;
        if length <= SHORT {
            self.data.extend_from_slice(&self.last[..SHORT]);
        } else {
            self.data.extend_from_slice(&self.last);
        }
        self.data.truncate(end);
    }
}

/// Replaces what lies behind the first `kept` bytes, in the first `N`.
#[inline(always)]
fn overlay<const N: usize>(last: &mut [u8; LAST], kept: usize, with: &[u8; LAST]) {
    let mask = &MASK[LAST - kept..][..N];
    for ((last, mask), with) in last[..N].iter_mut().zip(mask).zip(&with[..N]) {
        *last = (*last & mask) | (with & !mask);
    }
}
