//! Capability probe: checks at startup that the object store enforces conditional puts (create-if-absent).
//!
//! The probe creates the same object sequentially and concurrently. It fails if more than one create succeeds.

use super::{Creation, SharedStore, create_if_absent, delete_objects, get_opt};
use crate::{Error, Result};
use futures::future::join_all;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, PutOptions};

/// The number of races. A store that checks and writes in two steps fails most races, but not all.
const RACE_ROUNDS: usize = 3;
/// Concurrent creates of the same object in one race.
const CONCURRENT_CREATES: usize = 4;

/// Proves that the store enforces create-if-absent, the one condition that Stele relies on: some S3-alikes accept the
/// header and ignore it, others look first and write then, and on either two owners would both win.
///
/// Puts and deletes a few objects under `cluster/proof/`.
///
/// # Errors
/// `FailedPrecondition` if a second create of one object succeeds, or two at once do; `Unavailable` if the store does not
/// answer or refuses the requests.
pub async fn prove_create_if_absent(store: &SharedStore) -> Result<()> {
    probe_sequential(store).await?;
    for _ in 0..RACE_ROUNDS {
        probe_concurrent(store).await?;
    }
    Ok(())
}

/// Whether the bucket has versioning: a put returns a version, which a delete does not provably remove. Soft delete is not detected.
///
/// # Errors
/// `Unavailable`.
pub async fn keeps_deleted_objects(store: &SharedStore) -> Result<bool> {
    let at = probe_path();
    let put = store.put_opts(&at, "versioning".into(), PutOptions::default()).await;
    remove(store, &at).await?;
    // S3 reports the version `null` while versioning is suspended. GCS reports one in any bucket.
    let version = put.map_err(|e| super::failed("put", &at, &e))?.version.filter(|version| version != "null");
    if version.is_none() {
        return Ok(false);
    }
    let old = store.get_opts(&at, GetOptions { version, ..GetOptions::default() }).await;
    Ok(!matches!(old, Err(object_store::Error::NotFound { .. })))
}

/// How a create ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Created {
    Won,
    /// It was there already.
    Lost,
}

async fn probe_sequential(store: &SharedStore) -> Result<()> {
    let at = probe_path();
    let first = create(store, &at, "first").await?;
    let second = create(store, &at, "second").await;
    let there = get_opt(store, &at).await?;
    let removed = remove(store, &at).await;
    if second? == Created::Won || there.as_deref() != Some(b"first".as_slice()) {
        let what = if first == Created::Won { "created twice" } else { "created although it already existed" };
        return Err(ignored(store, &format!("object '{at}' could be {what}")));
    }
    removed
}

async fn probe_concurrent(store: &SharedStore) -> Result<()> {
    let at = probe_path();
    let texts: Vec<String> = (0..CONCURRENT_CREATES).map(|n| format!("racer {n}")).collect();
    let ended = join_all(texts.iter().map(|text| create(store, &at, text))).await;
    let there = get_opt(store, &at).await?;
    let removed = remove(store, &at).await;
    let winners: Vec<_> = texts.iter().zip(&ended).filter(|(_, ended)| **ended == Ok(Created::Won)).map(|(text, _)| text).collect();
    match winners.as_slice() {
        [winner] if there.as_deref() != Some(winner.as_bytes()) => {
            Err(ignored(store, &format!("object '{at}' was created and then overwritten by another create at the same time")))
        }
        [_] => removed,
        // All were refused, or nobody knows: the store has not done wrong, only little.
        [] => ended.into_iter().find_map(Result::err).map_or(removed, Err),
        several => Err(ignored(store, &format!("object '{at}' was created {} times at once", several.len()))),
    }
}

fn probe_path() -> Path {
    Path::from(format!("cluster/proof/{:032x}", rand::random::<u128>()))
}

async fn create(store: &SharedStore, at: &Path, text: &str) -> Result<Created> {
    Ok(match create_if_absent(store, at, text.as_bytes().to_vec().into()).await? {
        Creation::Created => Created::Won,
        Creation::Exists(_) => Created::Lost,
    })
}

async fn remove(store: &SharedStore, at: &Path) -> Result<()> {
    let need = "Stele needs permission to delete objects, and an S3 server must implement DeleteObjects (`POST ?delete`)";
    delete_objects(store, std::slice::from_ref(at)).await.map_err(|e| Error::unavailable(format!("{}. {need}", e.message)))
}

fn ignored(store: &SharedStore, seen: &str) -> Error {
    Error::refused(format!(
        "the object store {store} does not enforce create-if-absent (If-None-Match: *): {seen}. Two servers could own one tablet, so Stele does \
         not start on it: use a store that keeps the condition, for example S3, GCS, Azure Blob Storage, Ceph or a folder"
    ))
}

#[cfg(test)]
mod tests;
