//! Column constraints of plain writes: rejects rows that violate one, and gives new rows their defaults.
//!
//! A write that omits a required or defaulted column is right only for an existing row, or only for a new one. It checks its rows
//! while it holds `existence` exclusively. All other writes of such a table share that lock until they have their seqs.

use super::row_lookup::{CONCURRENT_LOOKUPS, Prefetched};
use crate::tablet::state::inner::Inner;
use crate::tablet::state::validate::check_row;
use bytes::Bytes;
use common::row::RowMutation;
use common::schema::WriteRules;
use common::{Error, Result};
use futures::future::try_join_all;
use std::collections::{BTreeMap, HashMap};
use tokio::sync::{RwLockReadGuard, RwLockWriteGuard};

/// Must be held until the write has its seqs.
#[derive(Default)]
pub(super) struct ExistenceGuard<'a> {
    _shared: Option<RwLockReadGuard<'a, ()>>,
    _exclusive: Option<RwLockWriteGuard<'a, ()>>,
}

impl Inner {
    /// The guard of a write that may create or delete rows.
    pub(super) async fn share_existence(&self) -> ExistenceGuard<'_> {
        if !self.table().spec.checks_writes() {
            return ExistenceGuard::default();
        }
        ExistenceGuard { _shared: Some(self.existence.read().await), _exclusive: None }
    }

    /// Adds defaults to `rows`, and adds the rows that violate a constraint to `refused`.
    pub(super) async fn constrain(
        &self,
        rows: &mut [RowMutation],
        refused: &mut BTreeMap<usize, Error>,
        prefetched: Prefetched,
    ) -> Result<ExistenceGuard<'_>> {
        let table = self.table();
        if !table.spec.checks_writes() {
            return Ok(ExistenceGuard::default());
        }
        let rules = WriteRules::of(&table);
        let partial: Vec<Bytes> = rows.iter().filter(|row| rules.is_partial(row)).map(|row| row.key.clone()).collect();
        let guard = match partial.is_empty() {
            true => self.share_existence().await,
            false => ExistenceGuard { _shared: None, _exclusive: Some(self.existence.write().await) },
        };
        let (mut existing, now) = (Box::pin(self.existing(&partial, &prefetched)).await?, self.shared.config.clock.now());
        for (at, row) in rows.iter_mut().enumerate() {
            if refused.contains_key(&at) {
                continue;
            }
            let known = existing.get_mut(&row.key);
            let exists = known.as_deref().is_none_or(|exists| *exists);
            match check_row(row, &self.range, &table).and_then(|()| rules.complete(row, exists, now)) {
                Ok(exists) => known.into_iter().for_each(|known| *known = exists),
                Err(e) => drop(refused.insert(at, e)),
            }
        }
        Ok(guard)
    }

    async fn existing(&self, keys: &[Bytes], prefetched: &Prefetched) -> Result<HashMap<Bytes, bool>> {
        let mut existing = HashMap::with_capacity(keys.len());
        for some in keys.chunks(CONCURRENT_LOOKUPS) {
            let mut lookups = Vec::with_capacity(some.len());
            for key in some {
                lookups.push(self.row_so_far_numbered(key, prefetched));
            }
            let rows = try_join_all(lookups).await?;
            existing.extend(some.iter().cloned().zip(rows.iter().map(Option::is_some)));
        }
        Ok(existing)
    }
}
