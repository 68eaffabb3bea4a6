//! The objects of an export. None is ever overwritten.
//!
//! A commit creates the manifest with the next sequence number, so only one of two writers succeeds. A data file's name starts with
//! the number of the commit that adds it. A stale writer therefore never takes its successor's files for garbage.

use crate::manifest::{DataFile, FORMAT, Manifest};
use bytes::Bytes;
use common::store::{Creation, SharedStore, create_if_absent, delete_objects, get_opt, nonce};
use connector_api::export::fenced;
use connector_api::{Failure, Result};
use futures::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use std::collections::HashSet;
use std::error::Error;

const MANIFESTS: &str = "manifests";
const DATA: &str = "data";
const SEQUENCE_DIGITS: usize = 16;
/// Older manifests stay for readers that have just listed them.
const KEPT_MANIFESTS: usize = 8;

pub struct Folder {
    store: SharedStore,
    /// The manifest that was last loaded or committed.
    current: Manifest,
}

impl Folder {
    pub fn new(store: SharedStore) -> Self {
        Self { store, current: Manifest::default() }
    }

    pub fn manifest(&self) -> &Manifest {
        &self.current
    }

    pub async fn is_empty(&self) -> Result<bool> {
        Ok(self.store.list(None).try_next().await.map_err(|e| failed("list", &Path::default(), &e))?.is_none())
    }

    pub async fn load(&mut self) -> Result<()> {
        self.current = self.latest().await?;
        Ok(())
    }

    /// Fails if another writer has committed, or the folder was emptied.
    pub async fn confirm(&self) -> Result<()> {
        if self.latest().await? == self.current { Ok(()) } else { Err(fenced()) }
    }

    pub async fn commit(&mut self, next: Manifest) -> Result<()> {
        let next = Manifest { format: FORMAT, sequence: self.current.sequence + 1, ..next };
        let (path, json) = (manifest_path(next.sequence), serde_json::to_vec(&next).map_err(Failure::transient)?);
        if create_if_absent(&self.store, &path, json.into()).await? != Creation::Created {
            return Err(fenced());
        }
        // The name was also free if a successor is far ahead, or if the folder was emptied.
        let sequences = self.sequences().await?;
        if sequences.last() != Some(&next.sequence) {
            return Err(fenced());
        }
        if self.current.sequence > 0 && !sequences.contains(&self.current.sequence) {
            delete_objects(&self.store, &[path]).await?;
            return Err(fenced());
        }
        self.current = next;
        self.delete_manifests(&sequences[..sequences.len().saturating_sub(KEPT_MANIFESTS)]).await
    }

    /// Deletes all earlier manifests. Their checkpoints can contain the keys of erased rows.
    pub async fn delete_history(&self) -> Result<()> {
        let mut sequences = self.sequences().await?;
        sequences.retain(|&sequence| sequence < self.current.sequence);
        self.delete_manifests(&sequences).await
    }

    /// Deletes the data files that are no longer used. Returns whether all needed files exist.
    pub async fn collect_garbage(&self) -> Result<bool> {
        let Manifest { sequence, files, pending, retired, .. } = &self.current;
        let mut found: HashSet<Path> = self.list(DATA).await?.into_iter().collect();
        let mut keep =
            |files: &[DataFile]| files.iter().filter(|file| found.remove(&Path::from(file.path.as_str()))).count() == files.len();
        let [has_files, has_pending, _] = [keep(files), keep(pending), keep(retired)];
        let unused: Vec<_> = found.into_iter().filter(|path| data_sequence(path).is_some_and(|added| added <= *sequence)).collect();
        // In a folder that was emptied, a successor has started again from the first number.
        self.confirm().await?;
        delete_objects(&self.store, &unused).await?;
        Ok(has_files && has_pending)
    }

    /// Stores a file for the next commit.
    pub async fn put(&self, content: Vec<u8>, rows: usize) -> Result<DataFile> {
        let name = format!("{DATA}/{:0SEQUENCE_DIGITS$}-{:032x}.parquet", self.current.sequence + 1, nonce());
        let (path, bytes) = (Path::from(name.as_str()), content.len());
        self.store.put(&path, content.into()).await.map_err(|e| failed("create", &path, &e))?;
        Ok(DataFile { path: name, rows, bytes })
    }

    pub async fn get(&self, path: &str) -> Result<Bytes> {
        get_opt(&self.store, &Path::from(path)).await?.ok_or_else(|| Failure::transient(format!("the file {path} was deleted")))
    }

    /// Makes the first commit of a writer. If all manifests were lost, it deletes their data files, whose numbers may be higher.
    pub async fn take_over(&mut self, next: Manifest) -> Result<()> {
        let leftovers = if self.current.sequence == 0 { self.list(DATA).await? } else { Vec::new() };
        self.commit(next).await?;
        let leftovers: Vec<_> = leftovers.into_iter().filter(|path| data_sequence(path).is_some()).collect();
        Ok(delete_objects(&self.store, &leftovers).await?)
    }

    async fn latest(&self) -> Result<Manifest> {
        let Some(sequence) = self.sequences().await?.pop() else { return Ok(Manifest::default()) };
        let path = manifest_path(sequence);
        let parsed = serde_json::from_slice::<Manifest>(&self.get(path.as_ref()).await?).ok();
        let valid =
            parsed.filter(|found| found.format == FORMAT && found.sequence == sequence && found.snapshot_files <= found.files.len());
        valid.ok_or_else(|| Failure::incompatible(format!("{path} is not a manifest of format {FORMAT}: empty the folder, or change `to`")))
    }

    /// The numbers of all manifests, in ascending order.
    async fn sequences(&self) -> Result<Vec<u64>> {
        let sequence = |path: &Path| parse_sequence(path.as_ref().strip_prefix(MANIFESTS)?.strip_suffix(".json")?);
        let mut sequences: Vec<_> = self.list(MANIFESTS).await?.iter().filter_map(sequence).collect();
        sequences.sort_unstable();
        Ok(sequences)
    }

    async fn delete_manifests(&self, sequences: &[u64]) -> Result<()> {
        let paths: Vec<_> = sequences.iter().copied().map(manifest_path).collect();
        Ok(delete_objects(&self.store, &paths).await?)
    }

    async fn list(&self, folder: &str) -> Result<Vec<Path>> {
        let folder = Path::from(folder);
        let paths = self.store.list(Some(&folder)).map_ok(|object| object.location).try_collect().await;
        paths.map_err(|e| failed("list", &folder, &e))
    }
}

/// Adds the innermost cause, such as an untrusted certificate, which the HTTP client's message omits.
fn failed(verb: &str, path: &Path, error: &object_store::Error) -> Failure {
    let message = common::store::failed(verb, path, error).message;
    match std::iter::successors(error.source(), |&cause| cause.source()).last().map(ToString::to_string) {
        Some(cause) if !message.contains(&cause) => Failure::transient(cause).context(message),
        _ => Failure::transient(message),
    }
}

fn manifest_path(sequence: u64) -> Path {
    Path::from(format!("{MANIFESTS}/{sequence:0SEQUENCE_DIGITS$}.json"))
}

/// The commit that a data file was written for. `None` if no export has written it.
fn data_sequence(path: &Path) -> Option<u64> {
    let (sequence, nonce) = path.as_ref().strip_prefix(DATA)?.strip_suffix(".parquet")?.split_once('-')?;
    parse_sequence(sequence).filter(|_| nonce.len() == 32)
}

/// Parses a slash and a padded number.
fn parse_sequence(text: &str) -> Option<u64> {
    text.strip_prefix('/').filter(|digits| digits.len() == SEQUENCE_DIGITS)?.parse().ok()
}
