//! Change log maintenance: flushes, expires, merges and purges log files.

use crate::change_log::{Records, end_of, pick_merge, position_of, read_files, read_memtable, write_file};
use crate::compaction::Target;
use crate::format::{ChangeLogRef, Manifest, SstableRef};
use crate::memtable::Memtable;
use crate::raw::RawRow;
use crate::read::{Sources, rules};
use crate::shared::Shared;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::sstable_handle::{SstHandle, reference};
use common::ids::Seq;
use common::key::KeyRange;
use common::schema::Table;
use common::time::Micros;
use common::version::ChangePosition;
use common::{Error, Result};
use futures::{StreamExt, TryStreamExt};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

/// Changes outlive their retention by this time, which exceeds the allowed clock skew between servers.
const EXPIRY_SLACK: Duration = Duration::from_secs(30);
/// The time that readers have to receive the deletes of an erasure, before a purge removes them.
const PURGE_GRACE: Duration = Duration::from_secs(5);

/// Writes the changes of a memtable that takes no more writes. The result is to be [joined](ChangeLogRef::join) to the manifest's log.
pub(crate) async fn flush_changes(
    shared: &Shared,
    table: &Table,
    memtable: &Arc<Memtable>,
    inputs: impl FnOnce() -> (Sources<SstHandle>, Target),
) -> Result<ChangeLogRef> {
    let start = || ChangePosition::at(Micros::MIN);
    if table.spec.change_stream.is_none() {
        return Ok(ChangeLogRef::empty(memtable.commits().end().unwrap_or_else(start)));
    }
    let complete_from = memtable.commits().gap_end().unwrap_or_else(start);
    let (sources, target) = inputs();
    let records = read_memtable(memtable.clone(), sources, rules(table), complete_from.clone());
    Ok(ChangeLogRef { complete_from, files: write(shared, records, target).await? })
}

async fn write(shared: &Shared, records: Records, target: Target) -> Result<Vec<SstableRef>> {
    let written = shared.pool.run(write_file(records, target)).await?;
    shared.metrics.sstable_bytes_written.add(written.as_ref().map_or(0, |output| output.finished.size));
    Ok(written.iter().map(|output| reference(output, 0, &KeyRange::ALL)).collect())
}

impl Inner {
    /// Drops expired log files and merges small ones. The next round retries after a failure.
    pub(crate) fn trim_change_log_in_background(self: &Arc<Self>) {
        if self.state().change_files.files.is_empty() {
            return;
        }
        let this = self.clone();
        tokio::spawn(async move {
            if let Err(e) = this.trim_change_log().await
                && this.check_open().is_ok()
            {
                tracing::warn!(tablet = %this.id, error = %e, "failed to trim the change log; will retry");
            }
        });
    }

    async fn trim_change_log(&self) -> Result<()> {
        let Ok(_one) = self.trimming.try_lock() else { return Ok(()) };
        loop {
            let log = self.state().change_files.clone();
            // The manifest stores this timestamp, so no later owner commits before the cut.
            let now = self.timestamp(&mut self.numbering.lock()).min(self.shared.removal_time());
            let cut = match self.table().stored_change_retention(now.before(EXPIRY_SLACK)) {
                Some(retention) => ChangePosition::at(now.before(retention + EXPIRY_SLACK)).max(log.complete_from.clone()),
                None => log.end(),
            };
            let expired: Vec<_> = log.files.iter().filter(|file| end_of(&file.0.entry).as_ref() <= Some(&cut)).cloned().collect();
            let inputs = if expired.is_empty() { pick_merge(&log.files) } else { expired };
            if inputs.is_empty() {
                return Ok(());
            }
            self.rewrite_change_files(inputs, cut).await?;
        }
    }

    /// Truncates the log after the last flushed change whose seq is at most `horizon`.
    pub(crate) async fn purge_change_log(&self, horizon: Seq) -> Result<()> {
        let _one = self.trimming.lock().await;
        let mut inputs = self.state().change_files.files.clone();
        // An inherited file keeps all objects of its home tablet alive, so it is rewritten too.
        inputs.retain(|file| file.0.entry.seqs.0 <= horizon || file.0.entry.name.home != self.id);
        let mut cut = (!inputs.is_empty()).then(|| ChangePosition::at(Micros::MIN));
        for file in &inputs {
            cut = cut.max(end_up_to(file, horizon).await?);
        }
        let Some(cut) = cut else { return Ok(()) };
        if cut.time.after(PURGE_GRACE) > self.shared.config.clock.now() {
            tokio::time::sleep(PURGE_GRACE).await;
        }
        self.rewrite_change_files(inputs, cut).await
    }

    /// Replaces files by one with this tablet's records from `cut` on, and gives up all earlier changes.
    async fn rewrite_change_files(&self, inputs: Vec<SstHandle>, cut: ChangePosition) -> Result<()> {
        let _blocks_close = self.compacting.read().await;
        let names: Vec<_> = inputs.iter().map(|file| file.0.entry.name).collect();
        let range = self.range.clone();
        let own = move |record: RawRow| ready(position_of(&record.key).map(|position| range.contains(&position.key).then_some(record)));
        let records = read_files(inputs, KeyRange::new(cut.encode(), None)).try_filter_map(own).boxed();
        let pending = self.integrity.begin_outputs();
        let files = tokio::select! {
            biased;
            () = self.until_leaving() => return Err(Error::unavailable(format!("tablet {} closes", self.id))),
            files = write(&self.shared, records, pending.track(self.target(u64::MAX, None))) => files?,
        };
        let edit = |manifest: &mut Manifest| {
            let mut log = manifest.change_log_or_empty();
            log.files.retain(|file| !names.contains(&file.name));
            manifest.change_log = Some(log.join(ChangeLogRef { complete_from: cut, files }));
        };
        self.put_manifest(None, edit, |_| {}).await?;
        pending.commit();
        Ok(())
    }
}

/// The position after a file's last commit whose seq is at most `horizon`.
async fn end_up_to(file: &SstHandle, horizon: Seq) -> Result<Option<ChangePosition>> {
    if file.0.entry.seqs.1 <= horizon {
        return Ok(end_of(&file.0.entry));
    }
    let (mut records, mut end) = (read_files(vec![file.clone()], KeyRange::ALL), None);
    while let Some(record) = records.try_next().await? {
        let position = position_of(&record.key)?;
        if position.seq <= horizon {
            end = Some(ChangePosition::after_commit(position.time, position.seq));
        }
    }
    Ok(end)
}
