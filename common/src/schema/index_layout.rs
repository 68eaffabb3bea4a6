//! The stored form of a secondary index: a hidden derived table with one entry for each row of its base table.
//!
//! An entry is a row without columns. Its key parts are:
//!
//! | part | value |
//! |---|---|
//! | `_1`, `_2`, … | The indexed values, nullable and ascending. Text is stored as bytes, and cut after [`MAX_VALUE_BYTES`]. |
//! | `_key` | The base row's stored key. A longer one than [`MAX_BASE_KEY_BYTES`] is cut there, and its 128-bit XXH3 follows. |
//!
//! Entries only name candidates. A reader must test the base row, because values are cut and an index lags behind its table.

use super::key_part::KeyPartSpec;
use super::key_role::PartRole;
use super::keyspec::{DATA_PREFIX, KeyPart};
use super::row_keys::RowKeys;
use super::spec::{MAX_INDEX_COLUMNS, TableSpec};
use super::table::{IndexOf, Table, TableKind};
use crate::ids::TableId;
use crate::key::{KeyRange, encode_bytes, prefix_end};
use crate::limits::MAX_KEY_BYTES;
use crate::value::{Value, ValueType, value_at};
use crate::{Error, Result};
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

/// Bytes of an indexed text or byte string that an entry has.
const MAX_VALUE_BYTES: usize = 128;
/// Bytes of a base row's key that an entry has.
const MAX_BASE_KEY_BYTES: usize = 900;
/// An index has the largest precision, so that its column can gain precision.
const DECIMAL_PRECISION: u8 = 38;

// Escaping at most doubles a byte string. A tag and a terminator take three more bytes.
const _: () = assert!(MAX_INDEX_COLUMNS * (2 * MAX_VALUE_BYTES + 3) + 2 * (MAX_BASE_KEY_BYTES + 16) + 3 < MAX_KEY_BYTES);

impl IndexOf {
    /// The index of `base` on `columns`.
    #[must_use]
    pub fn new(base: &Table, columns: &[String], history: u64) -> Self {
        let expiring = base.families.iter().filter(|family| !family.hidden && family.gc.max_age().is_some());
        Self {
            base: base.id,
            columns: columns.to_vec(),
            column_ids: columns.iter().filter_map(|name| base.column(name)).map(|column| column.id).collect(),
            expiry: expiring.map(|family| (family.id, family.gc.clone())).collect(),
            history,
        }
    }

    /// Whether an index on `columns` finds rows by the values of `wanted`, in whichever order these are listed.
    #[must_use]
    pub fn serves(columns: &[String], wanted: &[String]) -> bool {
        columns.get(..wanted.len()).is_some_and(|first| first.iter().all(|column| wanted.contains(column)))
    }

    /// The table that stores the index. Its name is in the dataset `system`, where no table of a user can be.
    ///
    /// # Errors
    /// `InvalidArgument` if `base` cannot have an index on these columns.
    pub fn create(self, id: TableId, base: &Table) -> Result<Table> {
        base.spec.check_index_columns(&self.columns).map_err(Error::invalid)?;
        let part =
            |name: String, ty, nullable| KeyPartSpec { name, ty, descending: false, nullable, hidden: false, role: PartRole::Declared };
        let types = self.columns.iter().filter_map(|name| base.spec.type_of(name)).map(|ty| match ty {
            ValueType::String => ValueType::Bytes,
            ValueType::Decimal { scale, .. } => ValueType::Decimal { precision: DECIMAL_PRECISION, scale },
            other => other,
        });
        let values = types.enumerate().map(|(position, ty)| part(format!("_{}", position + 1), ty, true));
        let key = values.chain([part(IndexLayout::BASE_KEY.into(), ValueType::Bytes, false)]).collect();
        let spec = TableSpec { key, undeclared: Some("none".into()), ..TableSpec::named(format!("system.index_{id}")) };
        Ok(Table { index: Some(Box::new(self)), ..Table::create(id, TableKind::Derived, spec)? })
    }
}

/// Encodes the keys of one index. Values must have the types of the base table's columns.
#[derive(Clone, Copy, Debug)]
pub struct IndexLayout<'a> {
    of: &'a IndexOf,
    /// The key parts of the indexed values.
    parts: &'a [KeyPart],
}

impl<'a> IndexLayout<'a> {
    /// The key part that leads to the base row; see [`Self::base_range`].
    pub const BASE_KEY: &'static str = "_key";

    /// The layout of an index's table.
    ///
    /// # Errors
    /// `Internal` for any other table.
    pub fn of(index: &'a Table) -> Result<Self> {
        let layout = index.index.as_deref().and_then(|of| Some(Self { of, parts: index.key.get(..of.columns.len())? }));
        layout.ok_or_else(|| Error::internal(format!("table '{}' is not an index", index.name)))
    }

    /// Whether a search for null finds all such rows. It does not if cells expire, because the index follows expiry with a delay.
    #[must_use]
    pub fn finds_nulls(&self) -> bool {
        self.of.expiry.is_empty()
    }

    /// The entries whose first columns have these values.
    ///
    /// # Errors
    /// `InvalidArgument` for too many values, or one of another type.
    pub fn prefix(&self, values: &[Option<Value>]) -> Result<KeyRange> {
        self.encode_prefix(values).map(|prefix| KeyRange::prefix(&prefix))
    }

    /// The entries whose first columns have `values`, and whose next one is not null and from `low` to `high`, both included.
    ///
    /// # Errors
    /// As [`Self::prefix`].
    pub fn range(&self, values: &[Option<Value>], low: Option<&Value>, high: Option<&Value>) -> Result<KeyRange> {
        let with = |last: Option<&Value>| self.encode_prefix(&[values, &[last.cloned()]].concat());
        let start = if low.is_some() { with(low)? } else { self.encode_prefix(values)? };
        // Nulls sort last.
        let end = if high.is_some() { prefix_end(&with(high)?) } else { Some(with(None)?.into()) };
        Ok(KeyRange::new(start, end))
    }

    /// The keys among which is the base row of an entry with this [`Self::BASE_KEY`]. It is one key, unless that is very long.
    #[must_use]
    pub fn base_range(base_key: &[u8]) -> KeyRange {
        if base_key.len() > MAX_BASE_KEY_BYTES { KeyRange::prefix(&base_key[..MAX_BASE_KEY_BYTES]) } else { KeyRange::single(base_key) }
    }

    /// The columns of `base` that [`Self::for_each_entry`] needs.
    #[must_use]
    pub fn base_columns(&self, base: &Table) -> Vec<String> {
        let mut names = RowKeys::columns(base);
        names.extend(self.of.columns.iter().filter(|name| base.key_part(name).is_none()).cloned());
        names
    }

    /// Passes the number and the entry's key of each row in a batch of `base` to `visit`.
    ///
    /// # Errors
    /// `Internal` if the batch lacks one of [`Self::base_columns`], or has it in another type.
    pub fn for_each_entry(&self, base: &Table, batch: &RecordBatch, mut visit: impl FnMut(usize, &[u8])) -> Result<()> {
        let column = |name: &String| {
            let found = base.spec.type_of(name).zip(batch.column_by_name(name));
            found.ok_or_else(|| Error::internal(format!("a batch of '{}' lacks the indexed column '{name}'", base.name)))
        };
        let columns = self.of.columns.iter().map(column).collect::<Result<Vec<_>>>()?;
        let (keys, mut base_key, mut entry) = (RowKeys::of(base, batch)?, Vec::new(), vec![DATA_PREFIX]);
        for row in 0..batch.num_rows() {
            entry.truncate(1);
            for (part, (ty, array)) in self.parts.iter().zip(&columns) {
                part.codec.encode(value_at(*ty, array.as_ref(), row)?.map(stored_value).as_ref(), &mut entry)?;
            }
            keys.write(row, &mut base_key)?;
            if base_key.len() > MAX_BASE_KEY_BYTES {
                let hash = xxh3_128(&base_key);
                base_key.truncate(MAX_BASE_KEY_BYTES);
                base_key.extend(hash.to_be_bytes());
            }
            encode_bytes(&base_key, &mut entry);
            visit(row, &entry);
        }
        Ok(())
    }

    fn encode_prefix(&self, values: &[Option<Value>]) -> Result<Vec<u8>> {
        if values.len() > self.parts.len() {
            return Err(Error::invalid(format!("{} values for an index of {} columns", values.len(), self.parts.len())));
        }
        let mut key = vec![DATA_PREFIX];
        for (part, value) in self.parts.iter().zip(values) {
            part.codec.encode(value.clone().map(stored_value).as_ref(), &mut key)?;
        }
        Ok(key)
    }
}

/// A value as an entry has it. The order of values is kept, but long ones become equal.
fn stored_value(value: Value) -> Value {
    let mut bytes = match value {
        Value::String(text) => Bytes::from(text),
        Value::Bytes(bytes) => bytes,
        other => return other,
    };
    bytes.truncate(MAX_VALUE_BYTES);
    Value::Bytes(bytes)
}

#[cfg(test)]
mod tests;
