//! The part of an ingest that takes the chunks of the file reader: packed rows join the write batch, and columnar rows join a load.
//!
//! One load is stored at a time, and never beside a write batch. The later of two rows with one key therefore wins.

use super::convert::{Chunk, Conversion};
use super::load::{PendingLoad, store};
use super::{Ingest, Written};
use crate::admission::truncate_middle;
use crate::metrics::IngestCounters;
use crate::rest::problem::MAX_ROW_DETAIL_BYTES;
use cluster_client::Loaded;
use cluster_client::rows::json::EncodedRows;
use common::{Error, Result};
use futures::StreamExt;

impl Ingest<'_> {
    /// Batches the reader's rows. Returns the error that ended the body early, if any. `Err` is a failed write.
    pub(super) async fn take_converted(&mut self, mut conversion: Conversion) -> Result<Option<Error>> {
        let (mut load, mut has_loaded) = (PendingLoad::default(), false);
        let unreadable = loop {
            let due = self.batch.due.or(load.due);
            let chunk = tokio::select! {
                biased;
                Some(written) = self.writing.next() => {
                    self.settle(written)?;
                    continue;
                }
                chunk = conversion.next(&mut self.upload) => chunk,
                () = tokio::time::sleep_until(due.unwrap_or(self.arrived_at)), if due.is_some() => {
                    self.send().await?;
                    self.send_load(&mut load).await?;
                    continue;
                }
            };
            let Chunk { rows, lines, rejected, warnings, format, end } = match chunk {
                Ok(chunk) => chunk,
                Err(error) => break Some(error),
            };
            if let Some(format) = format {
                self.counters = IngestCounters::of(format);
            }
            self.done.warnings.extend(warnings.iter().map(|warning| truncate_middle(warning, MAX_ROW_DETAIL_BYTES)));
            rejected.iter().for_each(|(line, why)| self.fail(*line, why));
            match rows {
                EncodedRows::Columnar(rows) => {
                    has_loaded = true;
                    self.done.count_columnar(self.rows.table(), &rows, &self.app.cluster);
                    if load.add(rows, lines, &self.app.admission) {
                        self.send_load(&mut load).await?;
                    }
                }
                EncodedRows::Packed(rows) if rows.is_empty() => {}
                EncodedRows::Packed(rows) => {
                    if std::mem::take(&mut has_loaded) {
                        self.send_load(&mut load).await?;
                        self.settle_all().await?;
                    }
                    self.batch.encoder.append(&rows);
                    lines.iter().for_each(|line| self.batch.record(*line));
                    if self.batch.is_full() {
                        self.send().await?;
                    }
                }
            }
            if let Some(end) = end {
                break end.err();
            }
        };
        self.send_load(&mut load).await.map(|()| unreadable)
    }

    /// Starts to store `load`, once all earlier rows are stored.
    async fn send_load(&mut self, load: &mut PendingLoad) -> Result<()> {
        if load.batches.is_empty() {
            return Ok(());
        }
        self.send().await?;
        self.settle_all().await?;
        let (app, table, load) = (self.app, self.rows.table().clone(), std::mem::take(load));
        self.writing.push(Box::pin(async move {
            let loaded = store(app, &table, &load.batches, None).await;
            Written::Load(load, loaded)
        }));
        Ok(())
    }

    pub(super) fn settle_load(&mut self, load: &PendingLoad, loaded: Result<Loaded>) -> Result<()> {
        let first = load.lines.first().and_then(|lines| lines.first()).copied().unwrap_or(0);
        let loaded = loaded.map_err(|e| e.context(format!("{} rows are stored, line {first} may not be", self.done.rows)))?;
        let stored = (load.size.rows - loaded.rejected.len()) as u64;
        self.done.rows += stored;
        self.counters.stored.inc_by(stored);
        for (at, error) in loaded.rejected {
            self.fail(load.lines[at.batch as usize][at.row as usize], &error.message);
        }
        Ok(())
    }
}
