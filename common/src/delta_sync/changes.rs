//! The messages of delta synchronization: upserts and deletions of keyed items between two versions of a list.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;

/// An item of a list that is known by a key of its own.
pub trait Keyed {
    /// What tells items of one list apart.
    type Key: Clone + fmt::Debug + Ord + Serialize + DeserializeOwned;

    /// This item's.
    fn key(&self) -> Self::Key;
}

impl<T: Keyed> Keyed for std::sync::Arc<T> {
    type Key = T::Key;

    fn key(&self) -> T::Key {
        T::key(self)
    }
}

/// What changes in a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(bound(serialize = "T: Serialize", deserialize = "T: DeserializeOwned"))]
pub struct Part<T: Keyed> {
    /// Items that are new or other than before.
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    pub put: Vec<T>,
    /// Items that are no more.
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<T::Key>,
}

impl<T: Keyed> Default for Part<T> {
    fn default() -> Self {
        Self { put: Vec::new(), gone: Vec::new() }
    }
}

impl<T: Keyed> Part<T> {
    /// Whether nothing changes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.put.is_empty() && self.gone.is_empty()
    }
}

/// What brings a list from one version to another.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(bound(serialize = "T: Serialize", deserialize = "T: DeserializeOwned"))]
pub struct Changes<T: Keyed> {
    /// Whoever has this version or a later one can take them; `None`: the whole list, whatever it was before.
    pub base: Option<u64>,
    /// The version afterwards.
    pub version: u64,
    /// What changes.
    pub part: Part<T>,
}

impl<T: Keyed> Changes<T> {
    /// The whole list.
    #[must_use]
    pub fn whole(version: u64, items: Vec<T>) -> Self {
        Self { base: None, version, part: Part { put: items, gone: Vec::new() } }
    }
}
