//! Arrow IPC decoding: the chunks of one tablet server's response go in, and record batches with their resume keys come out.

use super::Cluster;
use super::call::Route;
use arrow::buffer::Buffer;
use arrow::datatypes::SchemaRef;
use arrow::ipc::reader::StreamDecoder;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use common::row::compact;
use common::{Error, Result};
use protocol::rpc::tablet::ArrowChunk;
use std::collections::VecDeque;
use tonic::Streaming;

/// The end-of-stream marker of Arrow IPC.
const END_OF_STREAM: [u8; 8] = [0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0];

/// A decoded batch.
pub(super) struct Batch {
    pub(super) rows: RecordBatch,
    /// See [`ArrowChunk::resume_after`].
    pub(super) resume_after: Option<Bytes>,
}

/// Reads one response stream.
pub(super) struct BatchReader {
    pub(super) route: Route,
    /// Bytes received so far. A compact batch counts with its decoded size.
    pub(super) received: usize,
    chunks: Streaming<ArrowChunk>,
    decoder: StreamDecoder,
    /// The schema of the decoded batches, once a compact one has arrived.
    original: Option<SchemaRef>,
    buffer: Buffer,
    /// Resume keys of batches that are not yet decoded. A batch without columns is decoded only when the next chunk arrives.
    resume_keys: VecDeque<Bytes>,
    /// The last chunk ended with [`END_OF_STREAM`].
    complete: bool,
}

impl BatchReader {
    pub(super) fn new(route: Route, chunks: Streaming<ArrowChunk>) -> Self {
        let buffer = Buffer::from(Vec::<u8>::new());
        Self {
            route,
            received: 0,
            chunks,
            decoder: StreamDecoder::new(),
            original: None,
            buffer,
            resume_keys: VecDeque::new(),
            complete: false,
        }
    }

    /// The next batch; `None` at the end. A stream that stops without its end marker is an error.
    pub(super) async fn next(&mut self, cluster: &Cluster) -> Result<Option<Batch>> {
        let damaged = |e| Error::unavailable(format!("a scan's Arrow stream is damaged: {e}"));
        loop {
            if let Some(rows) = self.decoder.decode(&mut self.buffer).map_err(damaged)? {
                return Ok(Some(Batch { rows: self.expand(rows, cluster)?, resume_after: self.resume_keys.pop_front() }));
            }
            match cluster.answered(self.route, self.chunks.message()).await? {
                Some(chunk) => {
                    cluster.traffic.add(chunk.ipc.len(), chunk.object_requests);
                    cluster.traffic.add_cpu(chunk.cpu_us);
                    super::traffic::report_examined(chunk.rows_examined);
                    self.received += chunk.ipc.len();
                    self.complete = chunk.ipc.ends_with(&END_OF_STREAM);
                    self.resume_keys.extend(chunk.resume_after);
                    self.buffer = Buffer::from(chunk.ipc);
                }
                None if self.complete => return self.decoder.finish().map(|()| None).map_err(damaged),
                None => return Err(Error::unavailable("a tablet server has stopped in the middle of a scan")),
            }
        }
    }

    /// Decodes a compact batch, and returns another one as it is.
    fn expand(&mut self, batch: RecordBatch, cluster: &Cluster) -> Result<RecordBatch> {
        self.original = self.original.take().or_else(|| compact::original_schema(batch.schema_ref()));
        let Some(schema) = &self.original else { return Ok(batch) };
        let (rows, saved_bytes) = compact::decode(schema, &batch)?;
        cluster.traffic.add(saved_bytes, 0);
        self.received += saved_bytes;
        Ok(rows)
    }
}
