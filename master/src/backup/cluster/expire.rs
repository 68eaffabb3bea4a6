//! Backup deletion: removes a backup's document, and then the objects that no other backup names. No backup may run meanwhile.

use super::archive::{self, ARCHIVE, Archiver};
use super::points;
use super::repository::{DAMAGED, LISTS, MANIFESTS, POINTS, Repository, SSTABLES, STATES};
use super::write::marker_of;
use common::Result;
use common::store::delete_objects;
use common::time::Micros;
use futures::future::BoxFuture;
use object_store::path::Path;
use std::collections::BTreeSet;
use tokio::sync::Mutex;

/// The objects that are deleted after one confirmation. The archive waits for a batch.
const BATCH_OBJECTS: usize = 250;

/// Ends the existence of a backup.
///
/// # Errors
/// `Unavailable`: it can be repeated.
pub async fn delete_backup(repository: &Repository, id: &str) -> Result<()> {
    delete_objects(&repository.store, &[Repository::document_path(id)]).await.map_err(|e| repository.context(e))
}

/// Deletes the objects that no backup names, and that neither the archive nor the next backup of `cluster` needs. `confirm` fails if
/// this process may no longer do so.
///
/// # Errors
/// `Corrupt` if a list is unreadable, because its objects are then unknown; `Unavailable`: it can be repeated.
pub async fn delete_unused(
    repository: &Repository,
    cluster: &str,
    archiver: &Mutex<Option<Archiver>>,
    confirm: &(dyn Fn() -> BoxFuture<'static, Result<()>> + Sync),
) -> Result<()> {
    let mut unused = BTreeSet::new();
    for folder in [ARCHIVE, LISTS, STATES, POINTS, MANIFESTS, SSTABLES] {
        unused.extend(repository.sizes(folder).await?.into_keys());
    }
    let (mut newest, mut backups) = (Micros::MIN, Vec::new());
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
        backups.push(document.summary);
    }
    backups.sort_by_key(|backup| backup.begun_at);
    for path in archive::kept_paths(repository, &backups).await? {
        unused.remove(&path);
    }
    for path in points::pending_paths(repository, cluster, newest).await? {
        unused.remove(&path);
    }
    let markers = repository.sizes(DAMAGED).await?;
    let obsolete: Vec<String> = match markers.is_empty() {
        true => Vec::new(),
        false => unused.iter().map(|path| marker_of(path)).filter(|marker| markers.contains_key(marker)).collect(),
    };
    let unused: Vec<String> = unused.into_iter().chain(obsolete).collect();
    for batch in unused.chunks(BATCH_OBJECTS) {
        let paused = archiver.lock().await;
        confirm().await?;
        let needed =
            paused.as_ref().filter(|own| own.repository().location == repository.location).map(Archiver::paths).unwrap_or_default();
        let batch: Vec<Path> = batch.iter().filter(|path| !needed.contains(*path)).map(|path| Path::from(path.as_str())).collect();
        delete_objects(&repository.store, &batch).await.map_err(|e| repository.context(e))?;
    }
    Ok(())
}
