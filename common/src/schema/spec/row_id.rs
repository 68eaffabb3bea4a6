//! Row ids: the hidden key of a table without a primary key.

use super::TableSpec;
use crate::schema::key_part::KeyPartSpec;
use crate::schema::key_role::PartRole;
use crate::time::SystemClock;
use crate::value::{Value, ValueType};
use std::sync::atomic::{AtomicU64, Ordering};

/// The only key part of a table without a primary key. It is a hidden UUID.
pub const ROW_ID: &str = "_row_id";

/// A new row id: 64 bits of nanoseconds, and 64 random bits. The ids of one process rise, so scans return rows in insertion order.
#[must_use]
pub fn new_row_id() -> Value {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_max(SystemClock::shared().now().0.unsigned_abs().saturating_mul(1000), Ordering::Relaxed);
    let time = NEXT.fetch_add(1, Ordering::Relaxed);
    Value::Uuid(((u128::from(time) << 64) | u128::from(rand::random::<u64>())).to_be_bytes())
}

impl TableSpec {
    /// The key of a table without a primary key.
    #[must_use]
    pub fn row_id_key() -> Vec<KeyPartSpec> {
        vec![KeyPartSpec {
            name: ROW_ID.into(),
            ty: ValueType::Uuid,
            descending: false,
            nullable: false,
            hidden: true,
            role: PartRole::Declared,
        }]
    }

    /// Whether the table has no primary key.
    #[must_use]
    pub fn has_row_id(&self) -> bool {
        matches!(self.key.as_slice(), [part] if part.hidden && !part.nullable && part.name == ROW_ID && part.ty == ValueType::Uuid)
    }
}
