//! How a writer lays an SSTable out: sizes, and what is known of columns beforehand.

use super::encode::MAX_PARTS;
use crate::EngineConfig;
use crate::event_time::time_part;
use crate::format::SstableVersion;
use crate::slice::is_by_entity;
use bytes::Bytes;
use common::ids::FamilyId;
use common::schema::{KeyPart, KeySchema, Table, TableKind};
use common::value::ValueType;
use std::collections::HashMap;
use std::sync::Arc;

/// The most rows of a block: what a reader accepts.
pub(super) const MAX_BLOCK_ROWS: usize = 1 << 16;

/// What a column's values look like, from its declared type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Kind {
    /// 8 bytes, ordered as big-endian signed integers.
    Int,
    /// 8 bytes, ordered as big-endian doubles.
    Float,
    /// One byte, 0 or 1.
    Bool,
    /// Any bytes, ordered as such.
    Bytes,
}

impl Kind {
    fn of(ty: ValueType) -> Self {
        match ty {
            ValueType::Int64 | ValueType::Timestamp | ValueType::Date => Self::Int,
            ValueType::Float64 => Self::Float,
            ValueType::Bool => Self::Bool,
            ValueType::String | ValueType::Bytes | ValueType::Json => Self::Bytes,
            // Decimals and UUIDs sort as their cells do. The bounds of the other types are never used.
            ValueType::Decimal { .. } | ValueType::Uuid | ValueType::Interval | ValueType::List(_) | ValueType::Struct(_) => Self::Bytes,
        }
    }
}

/// The sizes and column information that a writer uses. The fields of the same names in [`EngineConfig`] say what they trade.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    pub(crate) version: SstableVersion,
    pub(crate) block_bytes: usize,
    pub(crate) block_rows: usize,
    pub(crate) wide_block_bytes: usize,
    pub(crate) stripe_bytes: usize,
    pub(crate) wide_value_bytes: usize,
    pub(crate) cell_block_cells: usize,
    pub(crate) cell_block_bytes: usize,
    /// Declared columns by family and stored qualifier.
    pub(crate) kinds: Arc<HashMap<(FamilyId, Bytes), Kind>>,
    pub(crate) keys: KeyParts,
}

/// What a table's keys are made of.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyParts {
    parts: Arc<[KeyPart]>,
    derived: bool,
    /// The one with the event time.
    time: Option<usize>,
    is_by_entity: bool,
}

impl KeyParts {
    pub(crate) fn of(table: &Table) -> Self {
        Self {
            parts: table.key.clone().into(),
            derived: table.kind == TableKind::Derived,
            time: time_part(table),
            is_by_entity: is_by_entity(table),
        }
    }

    fn schema(&self) -> KeySchema<'_> {
        KeySchema::new(&self.parts, self.derived).with_time(self.time)
    }
}

impl Layout {
    pub(crate) fn new(config: &EngineConfig, table: &Table) -> Self {
        let kinds = table.columns.iter().map(|c| ((c.family, c.stored()), Kind::of(c.ty))).collect();
        Self {
            version: config.sstable_version,
            block_bytes: config.block_bytes,
            block_rows: config.block_rows.clamp(1, MAX_BLOCK_ROWS),
            wide_block_bytes: config.wide_block_bytes,
            stripe_bytes: config.stripe_bytes,
            wide_value_bytes: config.wide_value_bytes,
            cell_block_cells: config.cell_block_cells,
            cell_block_bytes: config.cell_block_bytes,
            kinds: Arc::new(kinds),
            keys: KeyParts::of(table),
        }
    }

    /// The same sizes, for opaque keys and values.
    pub(crate) fn untyped(&self) -> Self {
        Self { kinds: Arc::default(), keys: KeyParts::default(), ..*self }
    }

    /// Small blocks and no declared columns.
    #[cfg(test)]
    pub(crate) fn small(block_bytes: usize) -> Self {
        Self {
            version: SstableVersion::NEWEST,
            block_bytes,
            block_rows: 64,
            wide_block_bytes: block_bytes / 2,
            stripe_bytes: block_bytes * 8,
            wide_value_bytes: 64,
            cell_block_cells: 24,
            cell_block_bytes: block_bytes * 2,
            kinds: Arc::default(),
            keys: KeyParts::default(),
        }
    }

    #[cfg(test)]
    pub(crate) fn with_kinds(self, kinds: impl IntoIterator<Item = ((FamilyId, Bytes), Kind)>) -> Self {
        Self { kinds: Arc::new(kinds.into_iter().collect()), ..self }
    }

    /// Whether a row of so many cells and bytes goes into a columnar block.
    pub(crate) fn is_small(&self, cells: usize, bytes: usize) -> bool {
        cells <= self.cell_block_cells && bytes <= self.cell_block_bytes
    }

    /// What is declared of a column.
    pub(super) fn kind(&self, family: FamilyId, qualifier: &Bytes) -> Option<Kind> {
        if self.kinds.is_empty() { None } else { self.kinds.get(&(family, qualifier.clone())).copied() }
    }

    /// Whether the numbers of a block count with their packed size, which gives scans longer blocks. If the time follows another part of
    /// the key, blocks stay short, because a read of one prefix fetches a block of each time slice.
    pub(super) fn counts_packed_bytes(&self) -> bool {
        self.version >= SstableVersion::V5 && self.keys.time.is_none_or(|part| part == 0)
    }

    /// The bytes at which a columnar block ends. Much of a row read's work follows the size of its blocks.
    pub(super) fn columnar_block_bytes(&self) -> usize {
        if self.keys.is_by_entity { self.block_bytes / 2 } else { self.block_bytes }
    }

    /// Bytes of a key before its event time, if it has one.
    pub(super) fn prefix_len(&self, key: &[u8]) -> Option<usize> {
        self.keys.time.and_then(|_| self.keys.schema().prefix_len(key))
    }

    /// See [`KeySchema::cut`]; `None` also for more parts than a block keeps apart.
    pub(super) fn cut<'k>(&self, keys: &[&'k [u8]]) -> Option<Vec<Vec<&'k [u8]>>> {
        if self.keys.parts.len() <= MAX_PARTS { self.keys.schema().cut(keys) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::{Incarnation, ServerId, TableId};
    use common::time::SystemClock;
    use object_store::memory::InMemory;
    use serde_json::json;

    #[test]
    fn only_a_table_by_entity_has_half_blocks() {
        let (user, at) = (json!({"user": "int64"}), json!({"at": "timestamp"}));
        let config = EngineConfig::with_object_log(ServerId(1), Incarnation(1), Arc::new(InMemory::new()), SystemClock::shared());
        let block_bytes = |key| {
            let spec = serde_json::from_value(json!({"name": "t.events", "key": key, "time_column": "at"})).unwrap();
            Layout::new(&config, &Table::create(TableId(1), TableKind::Raw, spec).unwrap()).columnar_block_bytes()
        };
        assert_eq!(block_bytes([&user, &at]), config.block_bytes / 2);
        assert_eq!(block_bytes([&at, &user]), config.block_bytes);
    }
}
