//! Approximate membership sets for runtime filters: the keys of a join's build side go in, and a test for probe rows comes out.
//!
//! A set never rejects one of its keys. Close integers are an exact bitmap, and other keys are a Bloom filter.
//!
//! | Bytes | Content |
//! |---|---|
//! | 1 | Kind. A reader ignores a set of an unknown kind. |
//! | 1 | 1 if null is a member. |
//! | rest | Kind 1, a bitmap: the smallest key (little-endian `i64`), then one bit for each integer. |
//! | | Kind 3, a register-blocked Bloom filter: little-endian `u64` words. All bits of a key are in one word. |

use super::test_each;
use crate::{Error, Result};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{DataType, Date32Type, Decimal64Type, Decimal128Type, Int64Type, TimeUnit, TimestampMicrosecondType, UInt32Type};
use arrow::util::bit_iterator::BitIndexIterator;
use bytes::Bytes;
use std::borrow::Cow;
use std::sync::OnceLock;
use xxhash_rust::xxh3::xxh3_64;

const BITMAP: u8 = 1;
const BLOCKED_BLOOM: u8 = 3;
const HEADER_BYTES: usize = 2;
/// A bitmap is exact and faster to test than a Bloom filter, so it may be this much larger for each key.
const BITMAP_BYTES_PER_KEY: usize = 32;
/// A bitmap of this size is always acceptable.
const SMALL_BITMAP_BYTES: usize = 64 << 10;
/// A bitmap of up to this size is tested through a table with a byte for each bit, which needs no shifts.
const MAX_EXPANDED_BYTES: usize = 32 << 10;
const BLOOM_BYTES_PER_KEY: usize = 2;
const MIN_BLOOM_BYTES: usize = 64;
/// A longer part of a bitmap is taken to have a key.
const MAX_SEARCHED_BYTES: usize = 1 << 10;
/// Bits that a key sets in its word. About 1 in 200 other keys then passes.
const BITS_PER_KEY: u32 = 5;

/// A superset of the keys of one column.
#[derive(Debug)]
pub struct KeySet {
    members: Members,
    has_null: bool,
}

#[derive(Debug)]
enum Members {
    Bitmap { first: i64, bits: Bytes, expanded: OnceLock<Vec<bool>> },
    BlockedBloom(Vec<u64>),
}

impl KeySet {
    /// The size limit of an encoded set, without its header.
    pub const MAX_BYTES: usize = 2 << 20;

    /// Whether keys of this type can form a set. Floats cannot, because equal floats may differ in their bits.
    #[must_use]
    pub fn supports(ty: &DataType) -> bool {
        use DataType::{Binary, Date32, Decimal128, Int64, Timestamp, Utf8};
        matches!(ty, Int64 | Date32 | Timestamp(TimeUnit::Microsecond, _) | Decimal128(..) | Utf8 | Binary)
    }

    /// The encoded set of the non-null values in `arrays`, and about how many distinct ones there are. `None` for an unsupported type.
    #[must_use]
    pub fn encode(arrays: &[ArrayRef], has_null: bool) -> Option<(Bytes, usize)> {
        let mut keys: Vec<i64> = Vec::with_capacity(arrays.iter().map(|array| array.len()).sum());
        for array in arrays {
            keys.extend(digests(array.as_ref())?.iter().enumerate().filter(|(row, _)| array.is_valid(*row)).map(|(_, key)| *key));
        }
        let first = keys.iter().copied().min().unwrap_or_default();
        let bitmap_bytes = keys.iter().max().map_or(0, |last| last.abs_diff(first) / 8 + 1);
        let limit = keys.len().saturating_mul(BITMAP_BYTES_PER_KEY).clamp(SMALL_BITMAP_BYTES, Self::MAX_BYTES);
        let (kind, (body, distinct)) = if bitmap_bytes <= limit as u64 {
            (BITMAP, bitmap(&keys, first, bitmap_bytes as usize))
        } else {
            (BLOCKED_BLOOM, blocked_bloom(&keys))
        };
        let mut encoded = vec![kind, u8::from(has_null)];
        encoded.extend(body);
        Some((encoded.into(), distinct))
    }

    /// Reads an encoded set. `None` for an unknown kind.
    ///
    /// # Errors
    /// `InvalidArgument` for malformed bytes.
    pub fn decode(encoded: &Bytes) -> Result<Option<Self>> {
        let malformed = |why: &str| Error::invalid(format!("a runtime filter of {} bytes is malformed: {why}", encoded.len()));
        let [kind, has_null, body @ ..] = &encoded[..] else { return Err(malformed("it has no header")) };
        let members = match *kind {
            BITMAP => {
                let first = body.first_chunk::<8>().ok_or_else(|| malformed("its bitmap has no first key"))?;
                Members::Bitmap {
                    first: i64::from_le_bytes(*first),
                    bits: encoded.slice(HEADER_BYTES + first.len()..),
                    expanded: OnceLock::new(),
                }
            }
            BLOCKED_BLOOM => match body.as_chunks::<8>() {
                (words, []) if !words.is_empty() => Members::BlockedBloom(words.iter().map(|word| u64::from_le_bytes(*word)).collect()),
                _ => return Err(malformed("its Bloom filter is not a positive number of words")),
            },
            _ => return Ok(None),
        };
        Ok(Some(Self { members, has_null: *has_null != 0 }))
    }

    /// For each row, whether its value may be in the set. The mask has no nulls. `None` for an unsupported type.
    ///
    /// It also takes the arrays of [compact batches](crate::row::compact). The entries of a dictionary are tested once.
    #[must_use]
    pub fn mask(&self, array: &dyn Array) -> Option<BooleanArray> {
        let found = match array.as_dictionary_opt::<UInt32Type>() {
            Some(dictionary) => {
                let entries: Vec<bool> = self.mask(dictionary.values().as_ref())?.values().iter().collect();
                test_each(dictionary.keys().values(), |code| entries.get(code as usize) == Some(&true))
            }
            None => self.members.contain(&digests(array)?),
        };
        Some(BooleanArray::new(self.with_nulls(found, array.nulls()), None))
    }

    /// Whether an encoded set of integers is exact. A scan then needs no separate bounds of its keys.
    #[must_use]
    pub fn is_exact(encoded: &[u8]) -> bool {
        encoded.first() == Some(&BITMAP)
    }

    /// False only if neither null nor an integer from `lowest` to `highest` is in the set.
    #[must_use]
    pub fn may_meet(&self, lowest: i64, highest: i64) -> bool {
        let Members::Bitmap { first, bits, .. } = &self.members else { return true };
        let byte_of = |key: i64| (i128::from(key) - i128::from(*first)) >> 3;
        let [from, to] = [byte_of(lowest), byte_of(highest) + 1].map(|at| at.clamp(0, bits.len() as i128) as usize);
        self.has_null || bits.get(from..to).is_none_or(|bytes| bytes.len() > MAX_SEARCHED_BYTES || bytes.iter().any(|byte| *byte != 0))
    }

    fn with_nulls(&self, found: BooleanBuffer, nulls: Option<&NullBuffer>) -> BooleanBuffer {
        match nulls {
            Some(valid) if self.has_null => &found | &!valid.inner(),
            Some(valid) => &found & valid.inner(),
            None => found,
        }
    }
}

impl Members {
    fn contain(&self, keys: &[i64]) -> BooleanBuffer {
        match self {
            Self::Bitmap { first, bits, expanded } if bits.len() <= MAX_EXPANDED_BYTES => {
                let (first, table) = (*first, expanded.get_or_init(|| expand(bits)).as_slice());
                let Some(outside) = table.len().checked_sub(1) else { return BooleanBuffer::new_unset(keys.len()) };
                test_each(keys, |key| table[key.wrapping_sub(first).cast_unsigned().min(outside as u64) as usize])
            }
            Self::Bitmap { first, bits, .. } => {
                let (first, bits) = (*first, &bits[..]);
                let Some(last) = bits.len().checked_sub(1) else { return BooleanBuffer::new_unset(keys.len()) };
                // No branch: whether a key lies within the bitmap is often unpredictable.
                test_each(keys, |key| {
                    let offset = key.wrapping_sub(first).cast_unsigned();
                    let byte = bits[(offset / 8).min(last as u64) as usize];
                    (offset / 8 <= last as u64) & ((byte >> (offset % 8)) & 1 == 1)
                })
            }
            Self::BlockedBloom(words) => test_each(keys, |key| {
                let (word, bits) = bloom_bits(key, words.len());
                words[word] & bits == bits
            }),
        }
    }
}

/// One entry for each bit, and a last one that is false.
fn expand(bits: &[u8]) -> Vec<bool> {
    let mut table = vec![false; bits.len() * 8 + 1];
    BitIndexIterator::new(bits, 0, bits.len() * 8).for_each(|at| table[at] = true);
    table
}

/// One digest for each row. That of a null is arbitrary.
fn digests(array: &dyn Array) -> Option<Cow<'_, [i64]>> {
    let hash = |bytes: &[u8]| xxh3_64(bytes).cast_signed();
    Some(match array.data_type() {
        DataType::Int64 => Cow::Borrowed(&array.as_primitive::<Int64Type>().values()[..]),
        DataType::Timestamp(TimeUnit::Microsecond, _) => Cow::Borrowed(&array.as_primitive::<TimestampMicrosecondType>().values()[..]),
        DataType::Date32 => array.as_primitive::<Date32Type>().values().iter().map(|day| i64::from(*day)).collect(),
        DataType::Decimal128(..) => array.as_primitive::<Decimal128Type>().values().iter().map(|n| hash(&n.to_le_bytes())).collect(),
        DataType::Decimal64(..) => {
            array.as_primitive::<Decimal64Type>().values().iter().map(|n| hash(&i128::from(*n).to_le_bytes())).collect()
        }
        DataType::Utf8 => array.as_string::<i32>().iter().map(|text| hash(text.unwrap_or_default().as_bytes())).collect(),
        DataType::Binary => array.as_binary::<i32>().iter().map(|bytes| hash(bytes.unwrap_or_default())).collect(),
        _ => return None,
    })
}

/// The body of a bitmap of `bytes` bytes, which must cover all keys, and the number of distinct keys.
fn bitmap(keys: &[i64], first: i64, bytes: usize) -> (Vec<u8>, usize) {
    let mut bits = vec![0_u8; bytes];
    for key in keys {
        let offset = key.abs_diff(first) as usize;
        bits[offset / 8] |= 1 << (offset % 8);
    }
    let distinct = bits.iter().map(|byte| byte.count_ones() as usize).sum();
    ([first.to_le_bytes().as_slice(), bits.as_slice()].concat(), distinct)
}

/// The body of a Bloom filter, and about how many distinct keys it has.
fn blocked_bloom(keys: &[i64]) -> (Vec<u8>, usize) {
    let mut words = vec![0_u64; keys.len().saturating_mul(BLOOM_BYTES_PER_KEY).clamp(MIN_BLOOM_BYTES, KeySet::MAX_BYTES) / 8];
    let mut distinct = 0;
    for key in keys {
        let (word, bits) = bloom_bits(*key, words.len());
        distinct += usize::from(words[word] & bits != bits);
        words[word] |= bits;
    }
    (words.iter().flat_map(|word| word.to_le_bytes()).collect(), distinct)
}

/// The position of a key's word among `words` words, and its bits there. The hash is the finalizer of SplitMix64.
fn bloom_bits(key: i64, words: usize) -> (usize, u64) {
    let mut hash = key.cast_unsigned();
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    hash ^= hash >> 31;
    let bits = (0..BITS_PER_KEY).fold(0_u64, |bits, at| bits | (1 << ((hash >> (6 * at)) % 64)));
    ((((hash >> 32) * words as u64) >> 32) as usize, bits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{Decimal64Array, Decimal128Array, DictionaryArray, Float64Array, Int64Array, StringArray, UInt32Array};
    use std::sync::Arc;

    fn set_of(keys: ArrayRef, has_null: bool) -> (KeySet, u8) {
        let (encoded, _) = KeySet::encode(&[keys], has_null).unwrap();
        (KeySet::decode(&encoded).unwrap().unwrap(), encoded[0])
    }

    fn passed(set: &KeySet, array: &dyn Array) -> Vec<usize> {
        set.mask(array).unwrap().values().set_indices().collect()
    }

    #[test]
    fn close_integers_are_an_exact_bitmap() {
        let probe = Int64Array::from(vec![Some(i64::MIN), Some(-4), Some(-3), None, Some(0), Some(9), Some(10), Some(i64::MAX)]);
        let keys: ArrayRef = Arc::new(Int64Array::from(vec![Some(9), None, Some(-3), Some(9)]));
        let (set, kind) = set_of(keys.clone(), false);
        assert_eq!((kind, passed(&set, &probe)), (BITMAP, vec![2, 5]));
        assert_eq!(passed(&set_of(keys, true).0, &probe.slice(1, 7)), [1, 2, 4]);
        assert!(passed(&set_of(Arc::new(Int64Array::from(Vec::<i64>::new())), false).0, &probe).is_empty());
    }

    #[test]
    fn a_bloom_filter_keeps_all_its_keys_and_few_others() {
        let texts = |rows: std::ops::Range<i32>| StringArray::from_iter_values(rows.map(|n| format!("user {n}")));
        let (set, kind) = set_of(Arc::new(texts(0..1000)), false);
        assert_eq!((kind, passed(&set, &texts(0..1000)).len()), (BLOCKED_BLOOM, 1000));
        assert!(passed(&set, &texts(1000..11_000)).len() < 100);
        let far = Int64Array::from(vec![i64::MIN, 0, i64::MAX]);
        assert_eq!(passed(&set_of(Arc::new(far.clone()), false).0, &far), [0, 1, 2]);
    }

    #[test]
    fn compact_arrays_pass_as_their_values_do() {
        let (texts, _) = set_of(Arc::new(StringArray::from(vec!["b"])), true);
        let codes = UInt32Array::from(vec![Some(0), Some(1), None, Some(1)]);
        assert_eq!(passed(&texts, &DictionaryArray::new(codes, Arc::new(StringArray::from(vec!["a", "b"])))), [1, 2, 3]);
        let (decimals, _) = set_of(Arc::new(Decimal128Array::from(vec![-5])), false);
        assert_eq!(passed(&decimals, &Decimal64Array::from(vec![5, -5])), [1]);
    }

    #[test]
    fn malformed_sets_are_errors_and_unknown_kinds_are_ignored() {
        for bytes in [vec![], vec![BITMAP, 0, 1], vec![BLOCKED_BLOOM, 0], vec![BLOCKED_BLOOM, 0, 1]] {
            assert!(KeySet::decode(&bytes.into()).unwrap_err().message.contains("malformed"));
        }
        assert!(KeySet::decode(&Bytes::from_static(&[9, 0])).unwrap().is_none());
        assert!(KeySet::encode(&[Arc::new(Float64Array::from(vec![0.0]))], false).is_none());
    }

    #[test]
    fn a_range_with_a_key_meets_the_set() {
        for keys in [vec![-20, 3, 60], vec![-20, 400_000], vec![i64::MAX], vec![i64::MIN]] {
            let (set, _) = set_of(Arc::new(Int64Array::from(keys.clone())), false);
            let ends: Vec<i64> = (-30..70).chain([i64::MIN, 400_000, i64::MAX]).collect();
            assert_eq!(passed(&set, &Int64Array::from(ends.clone())).len(), keys.len());
            for (lowest, highest) in ends.iter().flat_map(|lowest| ends.iter().map(move |highest| (*lowest, *highest))) {
                assert!(set.may_meet(lowest, highest) || !keys.iter().any(|key| (lowest..=highest).contains(key)));
            }
            assert!(!set.may_meet(20, 40));
            assert!(set_of(Arc::new(Int64Array::from(keys)), true).0.may_meet(20, 40));
        }
    }
}
