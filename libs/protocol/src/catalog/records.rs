//! Replicated records: a small key-value store in the master's Raft state, with compare-and-swap writes.
//!
//! Gateways receive all records with the catalog. The master does not interpret them. A key begins with its namespace, such as
//! `auth/`, and a value is JSON text. Values can be secrets, so `Debug` and errors omit them.

use common::time::Micros;
use common::{Error, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The JSON text of a record.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RecordValue(pub String);

impl fmt::Debug for RecordValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<{} bytes>", self.0.len())
    }
}

/// A stored record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// `namespace/name`.
    pub key: String,
    /// The value.
    pub value: RecordValue,
    /// The catalog version of the last change. It is never 0.
    pub version: u64,
    /// The time of the last change.
    pub written_at: Micros,
}

impl Record {
    /// Decodes the value.
    ///
    /// # Errors
    /// `Internal` if it is not a `T`.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_str(&self.value.0).map_err(|e| {
            Error::internal(format!("record '{}' does not decode at byte {}: a later version may have written it", self.key, e.column()))
        })
    }
}

/// A write of one record. It succeeds without effect if the record already has this value, so it can be retried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordWrite {
    /// `namespace/name`.
    pub key: String,
    /// `None` deletes the record.
    pub value: Option<RecordValue>,
    /// The version that the record must have, or 0 if it must be absent. `None` writes unconditionally.
    pub expected: Option<u64>,
}

impl RecordWrite {
    /// Creates or replaces a record.
    ///
    /// # Errors
    /// `Internal` if the value has no JSON form.
    pub fn put(key: impl Into<String>, value: &impl Serialize) -> Result<Self> {
        let key = key.into();
        let text = serde_json::to_string(value).map_err(|e| Error::internal(format!("record '{key}' does not encode: {e}")))?;
        Ok(Self { key, value: Some(RecordValue(text)), expected: None })
    }

    /// Deletes a record.
    pub fn delete(key: impl Into<String>) -> Self {
        Self { key: key.into(), value: None, expected: None }
    }

    /// Makes the write fail with `FailedPrecondition` unless the record has this version. 0 stands for an absent record.
    #[must_use]
    pub fn if_version(self, version: u64) -> Self {
        Self { expected: Some(version), ..self }
    }
}

/// The entry in `system.changes` for a write of records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordNote {
    /// The `kind` column.
    pub kind: String,
    /// The `detail` column.
    pub detail: String,
}
