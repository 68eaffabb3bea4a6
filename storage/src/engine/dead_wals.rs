//! Dead WALs in the object store: finds them, and deletes those that no manifest references.

use crate::format::{LogName, Manifest, NO_SEGMENT, names};
use crate::manifest::ManifestStore;
use crate::wal::{LogReader, fence_log, remove_objects};
use common::Result;
use common::ids::{Incarnation, ServerId};
use common::store::SharedStore;
use futures::{StreamExt, TryStreamExt};
use std::collections::HashSet;

/// Manifests that a sweep reads at once.
const CONCURRENT_MANIFESTS: usize = 16;

/// Fences and deletes the WALs of each server up to the given incarnation, unless a manifest references them. The fence objects
/// stay. Returns the members of `last` that have no such WAL left.
///
/// The caller must know that these incarnations have ended, and that no tablet is assigned to them.
///
/// # Errors
/// `Unavailable`, `Corrupt`. The call can be repeated.
pub async fn remove_dead_wals(store: &SharedStore, last: &[LogName]) -> Result<Vec<LogName>> {
    let mut dead = Vec::new();
    for end in last {
        let stored = stored_wals(store, end.server).await?;
        dead.extend(stored.into_iter().filter(|log| log.incarnation <= end.incarnation));
    }
    let referenced = if dead.is_empty() { HashSet::new() } else { referenced_wals(store).await? };
    let mut unfinished = HashSet::new();
    for log in dead {
        if referenced.contains(&log) {
            unfinished.insert(log.server);
        } else if LogReader::objects_as_listed(store.clone(), log).await?.oldest().is_some() {
            let position = fence_log(store, log, common::store::nonce()).await?;
            remove_objects(store, log, position).await?;
        }
    }
    Ok(last.iter().filter(|end| !unfinished.contains(&end.server)).copied().collect())
}

/// All WALs of a server in the object store.
pub(super) async fn stored_wals(store: &SharedStore, server: ServerId) -> Result<Vec<LogName>> {
    let prefix = names::server_log_prefix(server);
    let listed = store.list_with_delimiter(Some(&prefix)).await.map_err(|e| common::store::failed("list", &prefix, &e))?;
    let numbers = listed.common_prefixes.iter().filter_map(|p| p.filename()?.parse().ok());
    Ok(numbers.map(|n| LogName { server, incarnation: Incarnation(n) }).collect())
}

/// The WALs that some manifest references. A tablet may reference a WAL that has none of its records, so all manifests are read.
/// A closed tablet references its WAL for the request ids in it, until it is open again.
pub(super) async fn referenced_wals(store: &SharedStore) -> Result<HashSet<LogName>> {
    wals_of_manifests(store, |manifest| manifest.logs().collect()).await
}

/// The WALs from which some tablet has yet to recover rows.
pub(super) async fn unrecovered_wals(store: &SharedStore) -> Result<HashSet<LogName>> {
    wals_of_manifests(store, |manifest| Vec::from_iter((manifest.log_from != NO_SEGMENT).then_some(manifest.log))).await
}

async fn wals_of_manifests(store: &SharedStore, wals: fn(&Manifest) -> Vec<LogName>) -> Result<HashSet<LogName>> {
    let mut referenced = HashSet::new();
    let tablets = futures::stream::iter(ManifestStore::tablets(store).await?);
    let mut manifests = tablets.map(|tablet| ManifestStore::newest(store.clone(), tablet)).buffer_unordered(CONCURRENT_MANIFESTS);
    while let Some(newest) = manifests.try_next().await? {
        referenced.extend(newest.iter().flat_map(|(_, m)| wals(m)));
    }
    Ok(referenced)
}
