//! The row keys of one table.

use super::key_role::{PartRole, Salt};
use crate::key::{KeyRange, PartCodec, check_key};
use crate::time::{Micros, TimeRange};
use crate::value::Value;
use crate::{Error, Result};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// First byte of every visible row key of a derived table.
pub const DATA_PREFIX: u8 = 0x01;
/// First byte of a derived table's hidden rows (window records), which travel with its tablets.
pub const HIDDEN_PREFIX: u8 = 0x00;

/// A typed key part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPart {
    /// Its name.
    pub name: String,
    /// Its encoding.
    pub codec: PartCodec,
    /// See [`super::KeyPartSpec::hidden`].
    pub hidden: bool,
    /// Why it is there.
    #[serde(default, skip_serializing_if = "PartRole::is_declared")]
    pub role: PartRole,
}

/// Encodes and decodes the row keys of one table.
///
/// A derived table's keys have one byte in front, [`DATA_PREFIX`] or [`HIDDEN_PREFIX`], so that its
/// hidden rows are a key range of their own; all other tables' keys are their parts alone.
#[derive(Clone, Copy, Debug)]
pub struct KeySchema<'a> {
    parts: &'a [KeyPart],
    prefixed: bool,
    /// The part that holds the event time.
    time: Option<usize>,
}

impl<'a> KeySchema<'a> {
    /// The encoding of these parts; `prefixed` for derived tables.
    #[must_use]
    pub fn new(parts: &'a [KeyPart], prefixed: bool) -> Self {
        Self { parts, prefixed, time: None }
    }

    /// The same with the event time in part `time`, a timestamp or date.
    #[must_use]
    pub fn with_time(self, time: Option<usize>) -> Self {
        Self { time, ..self }
    }

    /// Whether a key part holds the event time: rows never move in time.
    #[must_use]
    pub fn has_time(&self) -> bool {
        self.time.is_some()
    }

    /// The event time in a row key, a date's first instant; `None` if no part holds one, it is null, or the bytes up to
    /// it are no key of this table. A function of the bytes alone: the other parts are stepped over, not checked.
    #[must_use]
    pub fn event_time(&self, key: &[u8]) -> Option<Micros> {
        let part = self.parts.get(self.time?)?;
        part.codec.read_time(&mut self.time_bytes(key)?)
    }

    /// A range of event times that holds those of all keys of `range` that have one: all of them if the parts before
    /// the time are not the same throughout.
    #[must_use]
    pub fn event_times(&self, range: &KeyRange) -> TimeRange {
        self.narrow(range).unwrap_or(TimeRange::ALL)
    }

    fn narrow(&self, range: &KeyRange) -> Option<TimeRange> {
        let codec = self.parts.get(self.time?)?.codec;
        let first = self.time_bytes(&range.start)?;
        let prefix = &range.start[..range.start.len() - first.len()];
        if !KeyRange::prefix(prefix).covers(range) {
            return None;
        }
        // A side without a time is open. A time may be cut short: the successor of a descending round time lacks its last bytes.
        // Padded with zeros, it bounds the same keys.
        let time_of = |bytes: &[u8]| {
            let padded: [u8; 9] = std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0));
            codec.read_time(&mut &padded[..]).filter(|_| bytes.len() > usize::from(codec.nullable))
        };
        let (first, last) = (time_of(first), range.end.as_ref().and_then(|end| time_of(end.strip_prefix(prefix)?)));
        let (low, high) = if codec.descending { (last, first) } else { (first, last) };
        Some(TimeRange { start: low.unwrap_or(Micros::MIN), end: high.map_or(Micros::MAX, |t| Micros(t.0.saturating_add(1))) })
    }

    /// Bytes of a row key before its event time: what all rows of one user, say, share. `None` if no part or the first one
    /// holds the time, or the bytes are no key of this table. A function of the bytes up to there alone, so all keys
    /// that begin with a prefix have it.
    #[must_use]
    pub fn prefix_len(&self, key: &[u8]) -> Option<usize> {
        let time = self.time_bytes(key)?;
        (self.time > Some(0)).then(|| key.len() - time.len())
    }

    /// The prefix, as [`Self::prefix_len`] cuts it, that all keys of `range` share; `None` if there is none.
    #[must_use]
    pub fn common_prefix<'r>(&self, range: &'r KeyRange) -> Option<&'r [u8]> {
        let prefix = &range.start[..self.prefix_len(&range.start)?];
        KeyRange::prefix(prefix).covers(range).then_some(prefix)
    }

    /// For each part, the bytes that each key has there; those of the first begin with the [prefix](Self::prefix). `None` unless all keys
    /// are made of exactly these parts.
    #[must_use]
    pub fn cut<'k>(&self, keys: &[&'k [u8]]) -> Option<Vec<Vec<&'k [u8]>>> {
        let mut parts: Vec<_> = self.parts.iter().map(|_| Vec::with_capacity(keys.len())).collect();
        let lengths: Vec<_> = self.parts.iter().map(|part| part.codec.fixed_bytes()).collect();
        for mut key in keys.iter().copied() {
            let mut rest = if self.prefixed { key.strip_prefix(&[DATA_PREFIX])? } else { key };
            for ((part, length), values) in self.parts.iter().zip(&lengths).zip(&mut parts) {
                match length {
                    Some(length) => rest = rest.get(*length..)?,
                    None => part.codec.skip(&mut rest)?,
                }
                values.push(key.split_off(..key.len() - rest.len())?);
            }
            if !key.is_empty() {
                return None;
            }
        }
        (!parts.is_empty()).then_some(parts)
    }

    /// What of a key begins with the time's part.
    fn time_bytes<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        let mut rest = if self.prefixed { key.strip_prefix(&[DATA_PREFIX])? } else { key };
        for part in self.parts.get(..self.time?)? {
            part.codec.skip(&mut rest)?;
        }
        Some(rest)
    }

    /// The table's parts.
    #[must_use]
    pub fn parts(&self) -> &'a [KeyPart] {
        self.parts
    }

    /// Its salt, if it has one.
    #[must_use]
    pub fn salt(&self) -> Option<&'a Salt> {
        if let PartRole::Salt(salt) = &self.parts.first()?.role { Some(salt) } else { None }
    }

    /// The parts behind its salt; all, if it has none.
    #[must_use]
    pub fn unsalted(&self) -> &'a [KeyPart] {
        &self.parts[usize::from(self.salt().is_some())..]
    }

    /// The buckets of the keys whose [unsalted](Self::unsalted) parts begin with these values: one if the hashed part is among them.
    fn buckets(&self, salt: &Salt, values: &[Option<Value>]) -> Result<Range<i64>> {
        let Some((part, value)) = self.unsalted().iter().zip(values).find(|(part, _)| part.name == salt.column) else {
            return Ok(0..salt.buckets.into());
        };
        let mut encoded = Vec::new();
        part.codec.encode(value.as_ref(), &mut encoded).map_err(|e| e.context(format!("key part '{}'", part.name)))?;
        let bucket = salt.bucket(&encoded);
        Ok(bucket..bucket + 1)
    }

    /// What the keys begin with whose [unsalted](Self::unsalted) parts begin with these values: one prefix, or one for each bucket.
    ///
    /// # Errors
    /// As [`Self::encode_prefix`].
    pub fn prefixes(&self, values: &[Option<Value>]) -> Result<Vec<Vec<u8>>> {
        let Some(salt) = self.salt() else { return Ok(vec![self.encode_prefix(values)?]) };
        self.buckets(salt, values)?.map(|bucket| self.encode_prefix(&[&[Some(Value::Int64(bucket))], values].concat())).collect()
    }

    /// [`Self::encode`] of the [unsalted](Self::unsalted) parts.
    ///
    /// # Errors
    /// As there.
    pub fn encode_unsalted(&self, values: &[Option<Value>]) -> Result<Bytes> {
        let Some(salt) = self.salt() else { return self.encode(values) };
        self.encode(&[&[Some(Value::Int64(self.buckets(salt, values)?.start))], values].concat())
    }

    /// How many bytes of a key say in which bucket it lies; 0 without a salt.
    #[must_use]
    pub fn bucket_bytes(&self) -> usize {
        self.salt().map_or(0, |_| usize::from(self.prefixed) + size_of::<i64>())
    }

    /// The range that holds all visible rows.
    #[must_use]
    pub fn data_range(&self) -> KeyRange {
        if self.prefixed { KeyRange::prefix(&[DATA_PREFIX]) } else { KeyRange::ALL }
    }

    /// The bytes in front of the first part.
    #[must_use]
    pub fn prefix(&self) -> Vec<u8> {
        if self.prefixed { vec![DATA_PREFIX] } else { Vec::new() }
    }

    /// Encodes the first `values.len()` parts: a whole key, or a prefix of one.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the part that is null, of another type or too many.
    pub fn encode_prefix(&self, values: &[Option<Value>]) -> Result<Vec<u8>> {
        if values.len() > self.parts.len() {
            return Err(Error::invalid(format!("{} key values for {} key parts", values.len(), self.parts.len())));
        }
        let mut out = self.prefix();
        for (part, value) in self.parts.iter().zip(values) {
            part.codec.encode(value.as_ref(), &mut out).map_err(|e| e.context(format!("key part '{}'", part.name)))?;
        }
        Ok(out)
    }

    /// Encodes a whole row key.
    ///
    /// # Errors
    /// As [`Self::encode_prefix`], for missing parts, and for a key above its limit.
    pub fn encode(&self, values: &[Option<Value>]) -> Result<Bytes> {
        if values.len() != self.parts.len() {
            return Err(Error::invalid(format!("{} key values for {} key parts", values.len(), self.parts.len())));
        }
        let key = self.encode_prefix(values)?;
        check_key(&key)?;
        Ok(key.into())
    }

    /// Decodes a whole row key into one value a part.
    ///
    /// # Errors
    /// `Corrupt` if the bytes are not a key of this table.
    pub fn decode(&self, key: &[u8]) -> Result<Vec<Option<Value>>> {
        let mut values = Vec::with_capacity(self.parts.len());
        self.decode_each(key, |value| values.push(value))?;
        Ok(values)
    }

    /// As [`Self::decode`], but passes each value to `visit`, in the order of the parts.
    ///
    /// # Errors
    /// `Corrupt` if the bytes are not a key of this table.
    pub fn decode_each(&self, key: &[u8], mut visit: impl FnMut(Option<Value>)) -> Result<()> {
        let mut rest = key;
        if self.prefixed {
            rest = rest.strip_prefix(&[DATA_PREFIX]).ok_or_else(|| Error::corrupt("a derived table's row key without its prefix"))?;
        }
        for part in self.parts {
            visit(part.codec.decode(&mut rest).map_err(|e| e.context(format!("key part '{}'", part.name)))?);
        }
        if rest.is_empty() { Ok(()) } else { Err(Error::corrupt(format!("row key has {} bytes after its parts", rest.len()))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::ValueType;
    use proptest::prelude::*;

    fn part(name: &str, ty: ValueType, descending: bool, nullable: bool) -> KeyPart {
        KeyPart { name: name.into(), codec: PartCodec { ty, descending, nullable }, hidden: false, role: PartRole::Declared }
    }

    fn prefix_end_of(prefix: &[u8]) -> Bytes {
        crate::key::prefix_end(prefix).unwrap()
    }

    proptest! {
        #[test]
        fn the_event_time_is_what_decoding_gives(
            text in "[a-c\0\u{ff}]{0,4}",
            time in prop_oneof![any::<i64>(), -5i64..5],
            null: bool,
            (text_desc, descending, nullable, prefixed) in any::<(bool, bool, bool, bool)>(),
            cut in 0usize..30,
            other in -5i64..5,
        ) {
            let parts = [
                part("user", ValueType::String, text_desc, false),
                part("n", ValueType::Int64, false, true),
                part("at", ValueType::Timestamp, descending, nullable),
                part("id", ValueType::Bytes, false, false),
            ];
            let keys = KeySchema::new(&parts, prefixed).with_time(Some(2));
            let at = (!(null && nullable)).then_some(Micros(time));
            let values = [Some(Value::String(text)), None, at.map(Value::Timestamp), Some(Value::Bytes(Bytes::from_static(b"x")))];
            let key = keys.encode(&values).unwrap();
            prop_assert_eq!(keys.event_time(&key), at);
            let _ = keys.event_time(&key[..cut.min(key.len())]);
            let mut with = values.clone();
            with[2] = Some(Value::Timestamp(Micros(other)));
            let start = keys.encode(&with).unwrap();
            let whole = KeyRange::prefix(&keys.encode_prefix(&values[..2]).unwrap());
            for range in [
                KeyRange::single(&key),
                KeyRange::new(start.clone(), whole.end.clone()),
                KeyRange::new(whole.start.clone(), Some(start.clone())),
                KeyRange::new(whole.start.clone(), Some(Bytes::copy_from_slice(&start[..cut.min(start.len())]))),
                KeyRange::new(start[..cut.min(start.len())].to_vec(), Some(start)),
                KeyRange::ALL,
                whole,
            ] {
                if let (true, Some(at)) = (range.contains(&key), at) {
                    prop_assert!(keys.event_times(&range).contains(at), "{:?}", range);
                }
            }
            let single = keys.event_times(&KeyRange::single(&key));
            prop_assert!(at.is_none_or(|at| single.start == at));

            let prefix = keys.encode_prefix(&values[..2]).unwrap();
            prop_assert_eq!(keys.prefix_len(&key), Some(prefix.len()));
            prop_assert_eq!(keys.prefix_len(&key[..cut.min(key.len())]), (cut >= prefix.len()).then_some(prefix.len()));
            let end = prefix_end_of(&prefix);
            for range in [KeyRange::single(&key), KeyRange::prefix(&prefix), KeyRange::new(key.clone(), Some(end.clone()))] {
                prop_assert_eq!(keys.common_prefix(&range), Some(prefix.as_slice()));
            }
            let over = KeyRange::new(key, KeyRange::single(&end).end);
            prop_assert_eq!(keys.common_prefix(&over), None);
        }
    }

    #[test]
    fn a_bound_at_midnight_narrows_the_times_of_a_descending_key() {
        const MIDNIGHT: i64 = 20_000 * 86_400_000_000;
        for nullable in [false, true] {
            let parts = [part("user", ValueType::Int64, false, false), part("at", ValueType::Timestamp, true, nullable)];
            let keys = KeySchema::new(&parts, false).with_time(Some(1));
            let values = [Some(Value::Int64(7)), Some(Value::Timestamp(Micros(MIDNIGHT)))];
            let user = KeyRange::prefix(&keys.encode_prefix(&values[..1]).unwrap());
            let cut = KeyRange::prefix(&keys.encode(&values).unwrap()).end.unwrap();
            assert_eq!(keys.event_times(&KeyRange::new(user.start, Some(cut.clone()))).start, Micros(MIDNIGHT - 1));
            assert_eq!(keys.event_times(&KeyRange::new(cut, user.end)).end, Micros(MIDNIGHT));
        }
    }

    #[test]
    fn a_date_part_gives_its_first_instant_and_other_keys_give_none() {
        let parts = [part("day", ValueType::Date, true, false)];
        let keys = KeySchema::new(&parts, false).with_time(Some(0));
        let key = keys.encode(&[Some(Value::Date(2))]).unwrap();
        assert_eq!(keys.event_time(&key), Some(Micros(2 * 86_400_000_000)));
        assert_eq!(keys.event_time(b"short"), None);
        assert_eq!(KeySchema::new(&parts, false).event_time(&key), None);
        assert_eq!(keys.prefix_len(&key), None, "nothing lies before the time");
        assert_eq!(KeySchema::new(&parts, false).prefix_len(&key), None, "there is no time");
    }
}
