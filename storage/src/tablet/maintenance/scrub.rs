//! Scrub of one tablet: verifies its manifest and the checksums of its SSTables against the object store, and tracks the damage.
//!
//! A finding belongs to the SSTable's handle, whether a read, a listing or a scrub made it. It ends when the SSTable leaves the manifest,
//! or when the stored object verifies again.

use crate::format::{Manifest, ScrubRecord, SstableName, names};
use crate::manifest::ManifestStore;
use crate::sstable::{Sstable, VerifiedChunks, missing_object};
use crate::tablet::state::inner::Inner;
use crate::tablet::state::sstable_handle::SstHandle;
use common::objects::{Damage, DamagedObject};
use common::store::{SharedStore, failed, get_opt};
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use object_store::ObjectStoreExt;

/// What is known about the stored objects of a tablet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TabletHealth {
    /// The number of its objects that are missing or corrupt.
    pub damaged_objects: u64,
    /// The first of them.
    pub first_damaged: Option<DamagedObject>,
    /// When its last complete scrub began.
    pub scrubbed_at: Option<Micros>,
}

impl Inner {
    pub(crate) fn health(&self) -> TabletHealth {
        let damaged = self.damaged_objects();
        let scrubbed_at = *self.integrity.scrubbed_at.lock();
        TabletHealth { damaged_objects: damaged.len() as u64, first_damaged: damaged.first().copied(), scrubbed_at }
    }

    pub(crate) fn damaged_objects(&self) -> Vec<DamagedObject> {
        let manifest = (*self.integrity.manifest_damage.lock()).map(|damage| DamagedObject { sstable: None, damage });
        let state = self.state();
        let files = state.sstables.iter().chain(&state.change_files.files);
        let sstables = files.filter_map(|file| Some(DamagedObject { damage: file.damage()?, sstable: Some(file.0.entry.name) }));
        manifest.into_iter().chain(sstables).collect()
    }

    /// The live SSTables and the files of the change log.
    pub(crate) fn stored_files(&self) -> Vec<SstHandle> {
        let state = self.state();
        state.sstables.iter().chain(&state.change_files.files).cloned().collect()
    }

    /// Verifies all objects.
    ///
    /// # Errors
    /// `Corrupt` after a complete scrub that has found damage; `Unavailable`, `NotMine` or `Fenced` for one that has not completed.
    pub(crate) async fn scrub(&self) -> Result<()> {
        self.load_scrub_record().await?;
        let began = self.shared.config.clock.now();
        let files: Vec<_> = self.stored_files().iter().map(|file| (file.0.entry.name, file.0.entry.size)).collect();
        self.verify_objects(files).await?;
        *self.integrity.scrubbed_at.lock() = Some(began);
        // A full disk must not hide the result.
        if let Err(e) = self.save_scrub_record().await {
            tracing::warn!(tablet = %self.id, error = %e, "failed to save the result of a scrub");
        }
        let health = self.health();
        self.check_serving()?;
        let Some(first) = health.first_damaged else { return Ok(()) };
        let others =
            if health.damaged_objects > 1 { format!(", and {} more are damaged", health.damaged_objects - 1) } else { String::new() };
        Err(Error::corrupt(format!("{}{others}", first.describe(self.id))))
    }

    /// Verifies the damaged objects again. Those that have been put back are healthy afterwards.
    pub(crate) async fn recheck_damage(&self) -> Result<()> {
        let damaged = |file: &SstHandle| file.damage().map(|_| (file.0.entry.name, file.0.entry.size));
        let files: Vec<_> = self.stored_files().iter().filter_map(damaged).collect();
        self.verify_objects(files).await
    }

    /// Verifies the manifest and these SSTables, and records the findings. It holds no SSTable, so that it never delays an erasure.
    async fn verify_objects(&self, files: Vec<(SstableName, u64)>) -> Result<()> {
        self.verify_manifest().await?;
        for (name, size) in files {
            self.check_open()?;
            let found = tokio::select! {
                biased;
                () = self.until_leaving() => return Err(Error::unavailable(format!("tablet {} closes", self.id))),
                found = self.verify_sstable(name, size) => found?,
            };
            // One that a compaction has replaced meanwhile is missing for a good reason.
            let state = self.state();
            let live = state.sstables.iter().chain(&state.change_files.files).find(|file| file.0.entry.name == name);
            if let Some(file) = live {
                file.set_damage(found);
            }
        }
        self.check_serving()
    }

    async fn verify_sstable(&self, name: SstableName, size: u64) -> Result<Option<Damage>> {
        let shared = self.shared.clone();
        let verify = async move {
            let mut chunks = VerifiedChunks::new(shared.config.store.clone(), names::sstable(&name), name, size);
            loop {
                match chunks.next().await {
                    Ok(Some(chunk)) => {
                        shared.metrics.scrub_bytes.add(chunk.len() as u64);
                        shared.scrub_limiter.spend(chunk.len()).await;
                    }
                    Ok(None) => return Ok(None),
                    Err(e) if e.kind == ErrorKind::Corrupt => return Ok(Some(chunks.damage())),
                    Err(e) => return Err(e),
                }
            }
        };
        self.shared.pool.run(verify).await
    }

    /// Reads the newest manifest from the store. `None`, and a finding, if it is missing, corrupt, or older than the last one put.
    ///
    /// # Errors
    /// `Fenced` if the tablet has a newer owner, `Unavailable`.
    pub(crate) async fn verify_manifest(&self) -> Result<Option<Manifest>> {
        let last_put = self.manifest.lock().await.number();
        let found = match ManifestStore::newest(self.shared.config.store.clone(), self.id).await {
            Ok(Some((_, manifest))) if manifest.epoch > self.epoch => {
                return Err(Error::fenced(format!("tablet {}: epoch {} is over, {} has begun", self.id, self.epoch, manifest.epoch)));
            }
            Ok(Some((number, manifest))) if number >= last_put => Ok(manifest),
            Ok(_) => Err(Damage::Missing),
            Err(e) if e.kind == ErrorKind::Corrupt => Err(Damage::Corrupt),
            Err(e) => return Err(e),
        };
        *self.integrity.manifest_damage.lock() = found.as_ref().err().copied();
        Ok(found.ok())
    }

    /// Decodes each live SSTable from the store, and compares its contents with its metadata. Records the damage.
    pub(crate) fn verify_sstables(&self) -> BoxStream<'static, Result<()>> {
        let store = self.shared.reader.store.clone();
        // An SSTable that is held is not deleted.
        stream::iter(self.state().sstables.clone()).then(move |file| verify_contents(store.clone(), file)).boxed()
    }

    /// Takes over the results of earlier owners, once. A record that does not decode only makes the next scrub due.
    pub(crate) async fn load_scrub_record(&self) -> Result<()> {
        let mut stored = self.integrity.stored_record.lock().await;
        if stored.is_some() {
            return Ok(());
        }
        let bytes = get_opt(&self.shared.config.store, &names::scrub_record(self.id)).await?;
        let record = bytes.and_then(|bytes| ScrubRecord::decode(&bytes).ok()).unwrap_or_default();
        for file in self.stored_files().iter().filter(|file| record.corrupt.contains(&file.0.entry.name)) {
            file.set_damage(Some(Damage::Corrupt));
        }
        *self.integrity.scrubbed_at.lock() = record.scrubbed_at;
        *stored = Some(record);
        Ok(())
    }

    /// Stores the results for the next owner, if they have changed.
    pub(crate) async fn save_scrub_record(&self) -> Result<()> {
        self.load_scrub_record().await?;
        let mut stored = self.integrity.stored_record.lock().await;
        let is_corrupt = |object: &DamagedObject| object.sstable.filter(|_| object.damage == Damage::Corrupt);
        let mut corrupt: Vec<SstableName> = self.damaged_objects().iter().filter_map(is_corrupt).collect();
        corrupt.sort_unstable();
        let record = ScrubRecord { scrubbed_at: *self.integrity.scrubbed_at.lock(), corrupt };
        // Checked second, because a tablet that has ended lists no SSTables.
        self.check_open()?;
        if stored.as_ref() != Some(&record) {
            let path = names::scrub_record(self.id);
            self.shared.config.store.put(&path, record.encode()?.into()).await.map_err(|e| failed("create", &path, &e))?;
            *stored = Some(record);
        }
        Ok(())
    }
}

async fn verify_contents(store: SharedStore, file: SstHandle) -> Result<()> {
    let name = file.0.entry.name;
    let (damage, error) = match Sstable::of_object(&store, &name).await {
        Err(e) if e.kind == ErrorKind::NotFound => (Damage::Missing, missing_object(&names::sstable(&name))),
        Err(e) if e.kind == ErrorKind::Corrupt => (Damage::Corrupt, e),
        other => return other.map(drop),
    };
    file.set_damage(Some(damage));
    Err(error)
}
