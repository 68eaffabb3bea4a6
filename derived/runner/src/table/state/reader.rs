//! Reads of the state at the base version of a run.

use super::rows::{self, Edits, Size};
use crate::table::snapshot::TargetSnapshot;
use async_trait::async_trait;
use bytes::Bytes;
use common::Result;
use common::key::KeyRange;
use common::time::Micros;
use delta::{StateCache, StateEdits, StateEntry, StateReader};
use futures::stream::{BoxStream, StreamExt, TryStreamExt};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The state of a table at one version.
pub struct StoredState<'a> {
    base: &'a TargetSnapshot<'a>,
    cache: Option<&'a StateCache>,
    rows_read: AtomicU64,
}

impl<'a> StoredState<'a> {
    /// The catalog must show that the state is valid for the plan that reads it.
    #[must_use]
    pub fn new(base: &'a TargetSnapshot<'a>) -> Self {
        Self { base, cache: None, rows_read: AtomicU64::new(0) }
    }

    /// Reads through a cache of the same version.
    #[must_use]
    pub fn with_cache(self, cache: &'a StateCache) -> Self {
        Self { cache: Some(cache), ..self }
    }

    /// The rows that were read so far.
    #[must_use]
    pub fn rows_read(&self) -> u64 {
        self.rows_read.load(Relaxed)
    }

    /// The edits that store the state of a step. They sort before window records and visible rows.
    #[must_use]
    pub fn edits(&self, step: &StateEdits, timestamp: Micros) -> Edits {
        Edits::of(self.base.table, step, timestamp)
    }

    fn read(&self, ranges: Vec<KeyRange>) -> BoxStream<'_, Result<Vec<StateEntry>>> {
        rows::read(self.base, ranges).inspect_ok(|entries| _ = self.rows_read.fetch_add(entries.len() as u64, Relaxed)).boxed()
    }
}

#[async_trait]
impl StateReader for StoredState<'_> {
    async fn get(&self, keys: &[Bytes]) -> Result<Vec<StateEntry>> {
        let (mut found, unknown) = self.cache.map_or_else(|| (Vec::new(), keys.to_vec()), |cache| cache.get(keys));
        self.rows_read.fetch_add(found.len() as u64, Relaxed);
        found.extend(self.read(unknown.iter().map(|key| KeyRange::single(key)).collect()).try_concat().await?);
        Ok(found)
    }

    fn scan(&self, prefixes: Vec<Bytes>) -> BoxStream<'_, Result<Vec<StateEntry>>> {
        self.read(prefixes.iter().map(|prefix| KeyRange::prefix(prefix)).collect())
    }
}

/// Whether the table has any state row.
///
/// # Errors
/// `Unavailable` and the like.
pub async fn exists(base: &TargetSnapshot<'_>) -> Result<bool> {
    rows::read(base, [KeyRange::ALL]).try_any(|entries| std::future::ready(!entries.is_empty())).await
}

/// Reads all state rows. Returns whether their checksums are right, and whether they add up to `size`, if that is known.
///
/// # Errors
/// `Unavailable` and the like.
pub async fn is_sound(base: &TargetSnapshot<'_>, size: Option<Size>) -> Result<bool> {
    let (mut stored, mut total) = (rows::read(base, [KeyRange::ALL]), Size::default());
    while let Some(entries) = stored.try_next().await? {
        for (key, value) in entries {
            if !delta::is_intact(&key, &value) {
                return Ok(false);
            }
            total.add_entry(&key, &value);
        }
    }
    Ok(size.is_none_or(|size| size == total))
}
