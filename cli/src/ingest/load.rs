//! Loads: consecutive columnar batches are joined into one request, which a tablet stores as one sorted run of SSTables.
//!
//! A load ends when it is full, and also when the input pauses. The rows of a live source therefore appear without much delay.

use super::batch::Batch;
use anyhow::Result;
use common::row::columnar::LoadSize;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// A load is sent if no batch has come for this long, and at the latest this long after its first batch.
const MAX_PAUSE: Duration = Duration::from_millis(250);
const MAX_AGE: Duration = Duration::from_secs(5);

/// The batches of one request. Several share a request only if all their rows are columnar.
pub type Load = Vec<Batch>;

/// Joins `batches` into loads of about `max_bytes`. An error follows the batches that came before it.
pub fn join(mut batches: mpsc::Receiver<Result<Batch>>, max_bytes: usize) -> mpsc::Receiver<Result<Load>> {
    let (sender, loads) = mpsc::channel(1);
    tokio::spawn(async move {
        let mut next = batches.recv().await;
        while let Some(first) = next.take() {
            let load = match first {
                Ok(first) => Ok(fill(first, &mut batches, max_bytes, &mut next).await),
                Err(e) => Err(e),
            };
            // The receiver is gone when the upload has failed.
            if sender.send(load).await.is_err() {
                return;
            }
            if next.is_none() {
                next = batches.recv().await;
            }
        }
    });
    loads
}

/// The load that begins with `first`. `next` receives an item that was taken from `batches` and belongs to a later load.
async fn fill(first: Batch, batches: &mut mpsc::Receiver<Result<Batch>>, max_bytes: usize, next: &mut Option<Result<Batch>>) -> Load {
    if first.columnar.is_none() {
        return vec![first];
    }
    let (mut load, mut size, mut extra_bytes) = (Vec::new(), LoadSize::default(), 0);
    let (mut batch, deadline) = (first, Instant::now() + MAX_AGE);
    loop {
        batch.columnar.iter().for_each(|rows| size.add(rows));
        extra_bytes += batch.extra_bytes;
        load.push(batch);
        if size.is_full(max_bytes) || extra_bytes >= max_bytes || Instant::now() >= deadline {
            return load;
        }
        batch = match timeout_at(deadline.min(Instant::now() + MAX_PAUSE), batches.recv()).await {
            Ok(Some(Ok(batch))) if batch.columnar.is_some() || batch.origins.is_empty() => batch,
            other => {
                *next = other.ok().flatten();
                return load;
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use common::row::columnar::{CellColumn, ColumnarRows, NewColumn};

    fn batch(position: u64, is_columnar: bool) -> Result<Batch> {
        let (mut cells, name) = (CellColumn::default(), (1.into(), Bytes::new()));
        cells.push(&[1; 500]);
        let rows = ColumnarRows::encode(&cells, vec![NewColumn { name: &name, cells: &cells, clears: false }], false)?;
        Ok(Batch { position, origins: vec![(0, 1)], columnar: is_columnar.then_some(rows), ..Batch::default() })
    }

    #[tokio::test(start_paused = true)]
    async fn a_load_ends_at_its_size_at_another_form_at_an_error_and_at_a_pause() {
        let (sender, batches) = mpsc::channel(16);
        let mut loads = join(batches, 3_000);
        let items = [1, 2, 3, 4].map(|at| batch(at, true)).into_iter().chain([batch(5, false), batch(6, true)]);
        for item in items.chain([Err(anyhow::anyhow!("unreadable")), batch(7, true)]) {
            sender.send(item).await.unwrap();
        }
        let mut found: Vec<Vec<u64>> = Vec::new();
        for _ in 0..6 {
            found.push(loads.recv().await.unwrap().map(|load| load.iter().map(|batch| batch.position).collect()).unwrap_or_default());
        }
        assert_eq!(found, [vec![1, 2, 3], vec![4], vec![5], vec![6], vec![], vec![7]]);
        drop(sender);
        assert!(loads.recv().await.is_none());
    }
}
