//! A folder of Parquet files as an export's target. Each batch is one commit, and the last batch of a pass publishes its files.

use crate::encode::{self, DELETED_COLUMN, STAMP_COLUMN};
use crate::folder::Folder;
use crate::manifest::{self, DataFile, Manifest};
use async_trait::async_trait;
use common::value::Value;
use connector_api::export::{Batch, Occupant, Pass, Target, TargetConfig, fenced};
use connector_api::{Failure, Result};
use futures::future::try_join_all;
use parquet::errors::ParquetError;
use std::time::{Duration, Instant};

const BATCH_ROWS: usize = 100_000;
/// A file is small if it is below both limits.
const SMALL_FILE_BYTES: usize = 2 << 20;
const SMALL_FILE_ROWS: usize = 500_000;
/// Small files are merged when there are this many.
const MERGE_FILES: usize = 16;
/// How often the data files are listed, to find lost files and those of a stale writer.
const COLLECT_INTERVAL: Duration = Duration::from_secs(60);

pub struct ParquetTarget {
    folder: Folder,
    config: TargetConfig,
    collected: Instant,
}

impl ParquetTarget {
    pub fn new(folder: Folder, config: TargetConfig) -> Self {
        Self { folder, config, collected: Instant::now() }
    }

    /// Replaces the small files from `start` on by one, if there are enough. Returns the replaced files.
    async fn merge_small(&self, files: &mut Vec<DataFile>, start: usize) -> Result<Option<Vec<DataFile>>> {
        let is_small = |file: &DataFile| file.bytes < SMALL_FILE_BYTES && file.rows < SMALL_FILE_ROWS;
        let (small, large): (Vec<_>, Vec<_>) = files[start..].iter().cloned().partition(is_small);
        if small.len() < MERGE_FILES {
            return Ok(None);
        }
        let reads: Vec<_> = small.iter().map(|file| self.folder.get(&file.path)).collect();
        let inputs = try_join_all(reads).await?;
        let merged = self.folder.put(blocking(move || encode::merge(inputs)).await?, manifest::rows(&small)).await?;
        files.truncate(start);
        files.extend(large.into_iter().chain([merged]));
        Ok(Some(small))
    }

    /// Makes the pending files visible to readers.
    async fn publish(&self, next: &mut Manifest, pass: Pass) -> Result<()> {
        if pass.is_snapshot {
            next.files.clear();
            next.retired.clear();
            next.snapshot_files = next.pending.len();
            next.key = self.config.schema.key().iter().map(|(name, _)| name.clone()).collect();
        }
        next.version = Some(pass.version);
        next.files.append(&mut next.pending);
        if let Some(inputs) = self.merge_small(&mut next.files, next.snapshot_files).await? {
            next.retired = inputs;
        }
        Ok(())
    }

    async fn collect_garbage(&mut self) -> Result<()> {
        self.collected = Instant::now();
        if self.folder.collect_garbage().await? { Ok(()) } else { Err(Failure::transient("a data file was deleted: a snapshot follows")) }
    }
}

#[async_trait]
impl Target for ParquetTarget {
    async fn inspect(&mut self) -> Result<Occupant> {
        self.folder.load().await?;
        if self.folder.manifest().sequence > 0 {
            return Ok(Occupant::Export(self.folder.manifest().owner.clone()));
        }
        Ok(if self.folder.is_empty().await? { Occupant::Nobody } else { Occupant::Unknown })
    }

    async fn acquire(&mut self) -> Result<()> {
        self.folder.load().await?;
        let (found, owner, epoch) = (self.folder.manifest().clone(), self.config.owner.clone(), self.config.epoch);
        if found.owner == owner && found.epoch > epoch {
            return Err(fenced());
        }
        let checkpoint = found.checkpoint.clone().filter(|_| found.owner == owner);
        self.folder.take_over(Manifest { owner, epoch, checkpoint, ..found }).await
    }

    async fn prepare(&mut self) -> Result<()> {
        if let Some((name, _)) = self.config.schema.columns.iter().find(|(name, _)| name == STAMP_COLUMN || name == DELETED_COLUMN) {
            return Err(Failure::incompatible(format!("the column name {name} is reserved in Parquet exports: rename the column")));
        }
        if !self.folder.collect_garbage().await? {
            self.folder.commit(Manifest { owner: self.config.owner.clone(), epoch: self.config.epoch, ..Manifest::default() }).await?;
        }
        self.folder.delete_history().await
    }

    async fn checkpoint(&mut self) -> Result<Option<String>> {
        self.folder.confirm().await?;
        if self.collected.elapsed() > COLLECT_INTERVAL {
            self.collect_garbage().await?;
        }
        Ok(self.folder.manifest().checkpoint.clone())
    }

    fn refuses(&self, _column: usize, _value: Option<&Value>) -> Option<String> {
        None
    }

    async fn begin(&mut self, _pass: Pass, _checkpoint: &str) -> Result<()> {
        Ok(())
    }

    async fn write(&mut self, batch: Batch<'_>) -> Result<()> {
        self.folder.confirm().await?;
        let mut next = Manifest { checkpoint: Some(batch.checkpoint.to_owned()), ..self.folder.manifest().clone() };
        if batch.index == 0 {
            next.pending.clear();
        }
        let ends_snapshot = batch.pass.is_snapshot && batch.is_last;
        // An empty table still has a file, which gives readers the columns.
        if !batch.changes.is_empty() || (ends_snapshot && next.pending.is_empty()) {
            let rows = encode::record_batch(&self.config.schema, batch.changes, batch.pass.stamp)?;
            next.pending.push(self.folder.put(blocking(move || encode::file(&rows)).await?, batch.changes.len()).await?);
        }
        let has_merged = self.merge_small(&mut next.pending, 0).await?.is_some();
        if batch.is_last {
            self.publish(&mut next, batch.pass).await?;
        }
        let leaves_garbage = ends_snapshot || has_merged || next.retired != self.folder.manifest().retired;
        self.folder.commit(next).await?;
        if leaves_garbage {
            self.collect_garbage().await?;
        }
        if ends_snapshot { self.folder.delete_history().await } else { Ok(()) }
    }

    async fn release(&mut self) -> Result<()> {
        self.folder.load().await?;
        let found = self.folder.manifest().clone();
        if found.owner == self.config.owner {
            self.folder.commit(Manifest { checkpoint: None, pending: Vec::new(), retired: Vec::new(), ..found }).await?;
            self.folder.collect_garbage().await?;
        }
        Ok(())
    }

    fn batch_rows(&self) -> usize {
        BATCH_ROWS
    }

    fn keeps_old_rows(&self) -> bool {
        true
    }

    fn wants_snapshot(&self) -> bool {
        self.folder.manifest().needs_compaction()
    }
}

async fn blocking(encode: impl FnOnce() -> Result<Vec<u8>, ParquetError> + Send + 'static) -> Result<Vec<u8>> {
    let encoded = tokio::task::spawn_blocking(encode).await.map_err(Failure::transient)?;
    encoded.map_err(|e| Failure::transient(e).context("cannot write Parquet"))
}
