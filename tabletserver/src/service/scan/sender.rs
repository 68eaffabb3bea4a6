//! The response of a scan: the batches of its parts go in, and the chunks of one Arrow IPC stream come out.
//!
//! Parts run in parallel. Their batches are interleaved, but the chunks of one batch stay together.

use crate::ipc::IpcEncoder;
use crate::pool::Permits;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use common::row::compact::{self, compact_schema};
use common::{Error, Result};
use futures::StreamExt;
use protocol::rpc::tablet::ArrowChunk;
use std::sync::Arc;
use storage::arrow::ScanPosition;
use storage::{ArrowBatches, Requests};
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;
use tonic::Status;
use tracing::Instrument;

/// Bytes of one message; larger batches go in several.
const CHUNK_BYTES: usize = 2 << 20;

pub(super) type ChunkSender = mpsc::Sender<Result<ArrowChunk, Status>>;
/// Is called with the rows and bytes of each piece before it is sent. An error ends the scan.
pub(super) type BeforeSend = Box<dyn Fn(usize, usize) -> Result<()> + Send + Sync>;

/// The result of a scan.
pub(super) struct Output {
    pub(super) schema: SchemaRef,
    pub(super) parts: Vec<ArrowBatches>,
    /// `None`: the scan cannot be resumed. A scan with a position has one part.
    pub(super) position: Option<ScanPosition>,
    /// Whether it is sent as [compact batches](common::row::compact).
    pub(super) compact: bool,
}

struct Sender {
    /// Held until all chunks of a batch are sent. Its holder has no permit, so a slow reader delays no other scan.
    encoder: Mutex<IpcEncoder>,
    /// The schema of the stream, if its batches are compact.
    compact: Option<SchemaRef>,
    permits: Permits,
    position: Option<ScanPosition>,
    requests: Requests,
    before_send: BeforeSend,
    chunks: ChunkSender,
}

/// Sends all batches and then the end of the stream. After an error the stream has no end. Dropping the future stops all parts.
pub(super) async fn send_all(output: Output, permits: Permits, before_send: BeforeSend, chunks: ChunkSender) -> Result<()> {
    let Output { schema, mut parts, position, compact } = output;
    let compact = compact.then(|| compact_schema(&schema));
    let encoder = Mutex::new(IpcEncoder::new(compact.as_ref().unwrap_or(&schema))?);
    let sender = Arc::new(Sender { encoder, compact, permits, position, requests: Requests::default(), before_send, chunks });
    if parts.len() == 1 {
        sender.clone().send_part(parts.remove(0)).await?;
    }
    let mut tasks = JoinSet::new();
    for part in parts {
        tasks.spawn(sender.clone().send_part(part).in_current_span());
    }
    while let Some(ended) = tasks.join_next().await {
        ended.map_err(|e| Error::unavailable(format!("a part of a scan has stopped: {e}")))??;
    }
    let end = sender.encoder.lock().await.finish()?;
    (sender.before_send)(0, end.len())?;
    sender.send_chunks(end, None).await;
    Ok(())
}

impl Sender {
    async fn send_part(self: Arc<Self>, mut batches: ArrowBatches) -> Result<()> {
        loop {
            let next = {
                let _turn = self.permits.turn().await?;
                let next = self.requests.count(self.requests.time(batches.next())).await;
                next.map(|batch| self.wire_form(batch?))
            };
            let Some((rows, batch)) = next.transpose()? else { return Ok(()) };
            let mut encoder = self.encoder.lock().await;
            let bytes = self.requests.time_call(|| encoder.encode(&batch))?;
            // A batch may share the memory of whole blocks.
            drop(batch);
            (self.before_send)(rows, bytes.len())?;
            if !self.send_chunks(bytes, self.position.as_ref().map(ScanPosition::key)).await {
                return Ok(());
            }
        }
    }

    /// The number of rows of a batch, and the batch as it is sent.
    fn wire_form(&self, batch: RecordBatch) -> Result<(usize, RecordBatch)> {
        let rows = batch.num_rows();
        let Some(schema) = &self.compact else { return Ok((rows, batch)) };
        Ok((rows, self.requests.time_call(|| compact::encode(schema, &batch))?))
    }

    /// Sends bytes in messages of bounded size. Returns false if the reader has disconnected.
    async fn send_chunks(&self, mut bytes: Bytes, mut resume_after: Option<Bytes>) -> bool {
        while !bytes.is_empty() {
            let ipc = bytes.split_to(bytes.len().min(CHUNK_BYTES));
            let resume_after = resume_after.take_if(|_| bytes.is_empty());
            let (object_requests, cpu_us) = (self.requests.take(), Some(self.requests.take_cpu_us()));
            let rows_examined = self.requests.take_examined();
            if self.chunks.send(Ok(ArrowChunk { ipc, object_requests, resume_after, cpu_us, rows_examined })).await.is_err() {
                return false;
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pool::ScanPool;
    use arrow::array::{ArrayRef, AsArray, Int64Array};
    use arrow::datatypes::Int64Type;
    use arrow::ipc::reader::StreamReader;
    use common::threads::Threads;
    use futures::stream;
    use tokio_stream::wrappers::ReceiverStream;

    const END_OF_STREAM: [u8; 8] = [0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0];

    fn batch(value: i64, rows: usize) -> RecordBatch {
        RecordBatch::try_from_iter([("n", Arc::new(Int64Array::from_value(value, rows)) as ArrayRef)]).unwrap()
    }

    async fn sent(parts: Vec<ArrowBatches>) -> (Result<()>, Vec<u8>) {
        let (pool, (chunks, out)) = (ScanPool::new(Threads::Callers).unwrap(), mpsc::channel(1));
        let output = Output { schema: batch(0, 0).schema(), parts, position: None, compact: false };
        let received = ReceiverStream::new(out).map(|chunk: Result<ArrowChunk, Status>| chunk.unwrap().ipc.to_vec()).concat();
        tokio::join!(send_all(output, pool.permits(), Box::new(|_, _| Ok(())), chunks), received)
    }

    #[tokio::test]
    async fn more_parts_than_permits_form_one_stream_of_whole_batches() {
        let rows = CHUNK_BYTES / 8 + 1;
        let part = |n: i64| -> ArrowBatches { stream::iter([Ok(batch(2 * n, rows)), Ok(batch(2 * n + 1, 3))]).boxed() };
        let (ended, bytes) = sent((0..5).map(part).collect()).await;
        assert!(ended.is_ok() && bytes.ends_with(&END_OF_STREAM));
        let mut batches: Vec<RecordBatch> = StreamReader::try_new(bytes.as_slice(), None).unwrap().map(|batch| batch.unwrap()).collect();
        batches.sort_by_key(|batch| batch.column(0).as_primitive::<Int64Type>().value(0));
        let expected: Vec<_> = (0..10).map(|n| batch(n, if n % 2 == 0 { rows } else { 3 })).collect();
        assert!(batches == expected);
    }

    #[tokio::test]
    async fn chunks_report_the_cpu_time_of_their_batches() {
        let (pool, (chunks, out)) = (ScanPool::new(Threads::Callers).unwrap(), mpsc::channel(1));
        let batches = stream::repeat_with(|| Ok(batch(1, 100_000))).take(1000).boxed();
        let output = Output { schema: batch(0, 0).schema(), parts: vec![batches], position: None, compact: false };
        let reported =
            ReceiverStream::new(out).any(|chunk: Result<ArrowChunk, Status>| std::future::ready(chunk.unwrap().cpu_us > Some(0)));
        assert!(tokio::join!(send_all(output, pool.permits(), Box::new(|_, _| Ok(())), chunks), reported).1);
    }

    #[tokio::test]
    async fn a_failed_part_stops_the_others_and_leaves_the_stream_without_an_end() {
        let failing: ArrowBatches = stream::iter([Ok(batch(1, 1)), Err(Error::corrupt("damaged"))]).boxed();
        let (ended, bytes) = sent(vec![stream::pending().boxed(), failing]).await;
        assert_eq!(ended.unwrap_err().message, "damaged");
        assert!(!bytes.is_empty() && !bytes.ends_with(&END_OF_STREAM));
    }
}
