//! Backup deletion: removes a backup's document, and then the objects that no other backup names. No backup may run meanwhile.

use super::points;
use super::repository::{DAMAGED, LISTS, MANIFESTS, POINTS, Repository, SSTABLES, STATES};
use super::write::marker_of;
use common::Result;
use common::store::delete_objects;
use common::time::Micros;
use futures::future::BoxFuture;
use object_store::path::Path;
use std::collections::BTreeSet;

/// The objects that are deleted after one confirmation.
const BATCH_OBJECTS: usize = 1_000;

/// Ends the existence of a backup.
///
/// # Errors
/// `Unavailable`: it can be repeated.
pub async fn delete_backup(repository: &Repository, id: &str) -> Result<()> {
    delete_objects(&repository.store, &[Repository::document_path(id)]).await.map_err(|e| repository.context(e))
}

/// Deletes the objects that no backup names, and that the next backup of `cluster` does not need. `confirm` fails if this process may no
/// longer do so.
///
/// # Errors
/// `Corrupt` if a list is unreadable, because its objects are then unknown; `Unavailable`: it can be repeated.
pub async fn delete_unused(
    repository: &Repository,
    cluster: &str,
    confirm: &(dyn Fn() -> BoxFuture<'static, Result<()>> + Sync),
) -> Result<()> {
    let mut unused = BTreeSet::new();
    for folder in [LISTS, STATES, POINTS, MANIFESTS, SSTABLES] {
        unused.extend(repository.sizes(folder).await?.into_keys());
    }
    let mut newest = Micros::MIN;
    for id in repository.ids().await? {
        let unreadable = |e: common::Error| e.context(format!("cannot tell which objects backup {id} needs; delete it if it is damaged"));
        let document = repository.document(&id).await.map_err(unreadable)?;
        let list = repository.list(&document).await.map_err(unreadable)?;
        for path in list.paths().chain([&document.list]) {
            unused.remove(path);
        }
        if document.summary.cluster == cluster {
            newest = newest.max(document.summary.begun_at);
        }
    }
    for path in points::pending_paths(repository, cluster, newest).await? {
        unused.remove(&path);
    }
    let markers = repository.sizes(DAMAGED).await?;
    let obsolete: Vec<String> = match markers.is_empty() {
        true => Vec::new(),
        false => unused.iter().map(|path| marker_of(path)).filter(|marker| markers.contains_key(marker)).collect(),
    };
    let unused: Vec<Path> = unused.into_iter().chain(obsolete).map(Path::from).collect();
    for batch in unused.chunks(BATCH_OBJECTS) {
        confirm().await?;
        delete_objects(&repository.store, batch).await.map_err(|e| repository.context(e))?;
    }
    Ok(())
}
