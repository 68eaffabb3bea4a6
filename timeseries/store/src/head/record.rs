//! Undo records: the in-memory encoding of versions.
//!
//! A series keeps its latest version in full, and each record leads from a version to the one appended before it. A read of recent
//! samples can therefore stop early. A record is read from its end:
//!
//! | Field | Bytes |
//! |---|---|
//! | header: the length codes of the other fields | 1 |
//! | the previous kind, if it differs | 0 or 1 |
//! | delta of the value | 0 to 8 |
//! | delta of delta of the seq | 0, 1, 2 or 8 |
//! | delta of delta of the time | 0, 1 (in milliseconds), 4 or 8 |

use crate::codec::bits;
use crate::codec::decimal::{self, MAX_SCALE};
use series_model::binary::{unzigzag, zigzag};

/// The kind of a value that is stored as its bits. Lower kinds are decimal scales.
const RAW: u8 = MAX_SCALE + 1;
const TOMBSTONE: u8 = RAW + 1;
const COMPOSITE: u8 = TOMBSTONE + 1;

const TIME_BYTES: [usize; 4] = [0, 1, 4, 8];
const SEQ_BYTES: [usize; 4] = [0, 1, 2, 8];
const VALUE_BYTES: [usize; 8] = [0, 1, 2, 3, 4, 6, 7, 8];
/// The shortest length code for each number of bytes.
const SEQ_CODES: [u8; 9] = [0, 1, 2, 3, 3, 3, 3, 3, 3];
const VALUE_CODES: [u8; 9] = [0, 1, 2, 3, 4, 5, 5, 6, 7];
const MILLISECONDS_CODE: u8 = 1;
const KIND_CHANGED: u8 = 0x80;

/// Fields are written and read as whole words, so a buffer needs this many bytes after its last record.
pub(super) const SPARE_BYTES: usize = 8;

pub(super) struct Record {
    /// Each field with its length.
    fields: [(u64, usize); 4],
    header: u8,
}

impl Record {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.fields.iter().map(|field| field.1).sum::<usize>() + 1
    }

    #[inline]
    pub(super) fn write(&self, records: &mut [u8], mut at: usize) {
        for (field, bytes) in self.fields {
            records[at..at + 8].copy_from_slice(&field.to_le_bytes());
            at += bytes;
        }
        records[at] = self.header;
    }
}

/// The value of a version. Appends are compiled for each implementation, so floats take no branch for composite values.
pub(super) trait Value: Copy {
    /// The kind and the number of the value, after the version `previous`.
    fn encode(self, previous: Option<&Version>) -> (u8, i64);
}

/// A float, or a tombstone.
impl Value for Option<f64> {
    #[inline]
    fn encode(self, previous: Option<&Version>) -> (u8, i64) {
        previous.map_or_else(|| classify(self), |previous| previous.convert(self))
    }
}

/// The position of a composite value in the head's list of them.
#[derive(Clone, Copy)]
pub(super) struct CompositeId(pub(super) u32);

impl Value for CompositeId {
    fn encode(self, _: Option<&Version>) -> (u8, i64) {
        (COMPOSITE, self.0.into())
    }
}

/// One version, with its distance from the one before.
#[derive(Clone, Copy)]
pub(super) struct Version {
    pub(super) time: i64,
    pub(super) seq: u64,
    time_step: i64,
    seq_step: i64,
    number: i64,
    kind: u8,
    /// Whether no earlier version has a later time. [`Self::undo`] does not restore it.
    pub(super) in_order: bool,
    /// The number of versions up to this one. [`Self::undo`] does not restore it.
    pub(super) count: u16,
}

impl Version {
    pub(super) fn first(time: i64, value: impl Value, seq: u64) -> Self {
        let (kind, number) = value.encode(None);
        Self { time, seq, time_step: 0, seq_step: 0, number, kind, in_order: true, count: 1 }
    }

    #[inline]
    pub(super) fn value(&self) -> Option<f64> {
        match self.kind {
            0 => Some(self.number as f64),
            1..RAW => Some(decimal::from_units(self.number, self.kind)),
            RAW => Some(f64::from_bits(self.number as u64)),
            _ => None,
        }
    }

    #[inline]
    pub(super) fn composite(&self) -> Option<CompositeId> {
        (self.kind == COMPOSITE).then_some(CompositeId(self.number as u32))
    }

    /// Keeps the current kind if it fits. The search for a scale is slow, so raw values repeat it only now and then.
    #[inline]
    fn convert(&self, value: Option<f64>) -> (u8, i64) {
        const SEARCH_INTERVAL: u16 = 32;
        match value {
            _ if self.count.is_multiple_of(SEARCH_INTERVAL) && self.kind > 3 => classify(value),
            Some(value) if self.kind == RAW => (RAW, value.to_bits() as i64),
            Some(value) if self.kind < RAW => {
                let units = decimal::to_units(value, self.kind);
                if decimal::correction(value, units, self.kind) == 0 { (self.kind, units) } else { classify(Some(value)) }
            }
            _ => classify(value),
        }
    }

    /// Becomes the next version, and returns the record that undoes this step.
    #[inline]
    pub(super) fn advance(&mut self, time: i64, value: impl Value, seq: u64) -> Record {
        let (time_step, seq_step) = (time.wrapping_sub(self.time), seq.wrapping_sub(self.seq) as i64);
        let (kind, number) = value.encode(Some(self));
        let (time_code, time_field) = time_field(time_step.wrapping_sub(self.time_step));
        let (seq_field, value_field) = (zigzag(seq_step.wrapping_sub(self.seq_step)), zigzag(number.wrapping_sub(self.number)));
        let (seq_code, value_code) = (SEQ_CODES[byte_width(seq_field)], VALUE_CODES[byte_width(value_field)]);

        let fields = [
            (time_field, TIME_BYTES[usize::from(time_code)]),
            (seq_field, SEQ_BYTES[usize::from(seq_code)]),
            (value_field, VALUE_BYTES[usize::from(value_code)]),
            (self.kind.into(), usize::from(kind != self.kind)),
        ];
        let header = time_code | seq_code << 2 | value_code << 4 | if kind == self.kind { 0 } else { KIND_CHANGED };
        *self = Self { time, seq, time_step, seq_step, number, kind, in_order: self.in_order && time >= self.time, count: self.count + 1 };
        Record { fields, header }
    }

    /// Undoes the record that ends at `end`, and returns its start.
    #[inline]
    pub(super) fn undo(&mut self, records: &[u8], mut end: usize) -> usize {
        const MASKS: [u64; 9] = [0, !0 >> 56, !0 >> 48, !0 >> 40, !0 >> 32, !0 >> 24, !0 >> 16, !0 >> 8, !0];
        end -= 1;
        let header = records[end];
        if header & KIND_CHANGED != 0 {
            end -= 1;
            self.kind = records[end];
        }
        let mut take = |bytes: usize| {
            end -= bytes;
            unzigzag(bits::word_at(records, end) & MASKS[bytes])
        };
        self.number = self.number.wrapping_sub(take(VALUE_BYTES[usize::from(header >> 4 & 7)]));
        self.seq = self.seq.wrapping_sub(self.seq_step as u64);
        self.seq_step = self.seq_step.wrapping_sub(take(SEQ_BYTES[usize::from(header >> 2 & 3)]));
        self.time = self.time.wrapping_sub(self.time_step);
        let unit = if header & 3 == MILLISECONDS_CODE { 1000 } else { 1 };
        self.time_step = self.time_step.wrapping_sub(take(TIME_BYTES[usize::from(header & 3)]) * unit);
        end
    }
}

/// The kind and the number of a value.
fn classify(value: Option<f64>) -> (u8, i64) {
    let Some(value) = value else { return (TOMBSTONE, 0) };
    decimal::find_scale(value, 0).map_or((RAW, value.to_bits() as i64), |scale| (scale, decimal::to_units(value, scale)))
}

#[inline]
fn byte_width(field: u64) -> usize {
    bits::width(field).div_ceil(8) as usize
}

#[inline]
fn time_field(change: i64) -> (u8, u64) {
    if change % 1000 == 0 && i8::try_from(change / 1000).is_ok() {
        (if change == 0 { 0 } else { MILLISECONDS_CODE }, zigzag(change / 1000))
    } else {
        (if i32::try_from(change).is_ok() { 2 } else { 3 }, zigzag(change))
    }
}
