//! Replays the tails of an archived table. The result is a table backup whose manifests and newest SSTables are in memory.

use super::cuts::{CutName, StoredCut, TailRef, pack_path};
use crate::backup::capture;
use crate::backup::cluster::repository::{MAX_CONCURRENT_REQUESTS, Repository};
use crate::backup::table::{Backup, BackupObject, Part, Sstable};
use bytes::Bytes;
use common::objects::SstableName;
use common::schema::Table;
use common::store::{SharedStore, failed, get_opt};
use common::{Error, Result};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use object_store::ObjectStoreExt;
use object_store::memory::InMemory;
use object_store::path::Path;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::format::names;
use storage::{Tail, TailReplay};

impl StoredCut {
    /// A table of its state, or `None` if the cut lacks it.
    pub async fn replay(&self, repository: &Repository, name: &CutName, table: &Arc<Table>) -> Result<Option<Backup>> {
        let Some(archived) = self.tables.get(&table.id) else { return Ok(None) };
        let built: SharedStore = Arc::new(InMemory::new());
        let (mut parts, mut sstables) = (Vec::new(), BTreeMap::new());
        for tails in &archived.tablets {
            let mut manifest = replay(repository, tails).await?.flush(table, name.at, &built).boxed().await?;
            if let Some(version) = &archived.version {
                manifest = capture::at_version(&manifest, version)?;
            }
            for sstable in &manifest.sstables {
                sstables.insert(sstable.name, self.sstable(sstable.name, &built).await?);
            }
            let object = in_memory(Backup::manifest_path("replay", manifest.tablet), manifest.encode()?.into());
            parts.push(Part { tablet: manifest.tablet, range: manifest.range, seq: manifest.flushed, manifest: object });
        }
        parts.sort_by(|a, b| a.range.start.cmp(&b.range.start));
        Ok(Some(Backup {
            backup: name.path(),
            begun_at: name.at,
            taken_at: name.until,
            table: Table::clone(table),
            watermark: self.state.watermarks.get(&table.id).copied(),
            parts,
            sstables: sstables.into_values().collect(),
            definition: None,
            protection: None,
        }))
    }

    /// Reads all its tails.
    pub async fn check_tails(&self, repository: &Repository) -> Result<()> {
        for table in self.tables.values() {
            for tails in &table.tablets {
                replay(repository, tails).await?;
            }
        }
        Ok(())
    }

    async fn sstable(&self, name: SstableName, built: &SharedStore) -> Result<Sstable> {
        if let Ok(at) = self.sstables.binary_search_by_key(&name, |sstable| sstable.name) {
            return Ok(self.sstables[at].clone());
        }
        let content = get_opt(built, &names::sstable(&name)).await?;
        let content = content.ok_or_else(|| Error::corrupt(format!("the archive lacks SSTable '{}'", name.path())))?;
        Ok(Sstable { name, object: in_memory(name.path(), content) })
    }
}

fn in_memory(path: String, content: Bytes) -> BackupObject {
    BackupObject { content: Some(content.clone()), ..BackupObject::of(path, &content) }
}

async fn replay(repository: &Repository, tails: &[TailRef]) -> Result<TailReplay> {
    let reads: Vec<_> = tails.iter().map(|tail| read(repository, *tail)).collect();
    let (mut reads, mut replay) = (stream::iter(reads).buffered(MAX_CONCURRENT_REQUESTS), TailReplay::default());
    while let Some(tail) = reads.try_next().await? {
        replay = crate::offload::run(true, move || replay.apply(tail).map(|()| replay)).await?;
    }
    Ok(replay)
}

async fn read(repository: &Repository, TailRef(pack, offset, length): TailRef) -> Result<Tail> {
    let path = Path::from(pack_path(pack));
    match repository.store.get_range(&path, offset..offset + length).await {
        Ok(sealed) => repository.unseal(path.as_ref(), sealed, Arc::default(), |plain| Tail::decode(&plain)).await,
        Err(e) => {
            let is_short = (repository.read(path.as_ref()).await?.len() as u64) < offset + length;
            Err(repository.context(if is_short {
                Error::corrupt(format!("object '{path}' is cut short"))
            } else {
                failed("read", &path, &e)
            }))
        }
    }
}
