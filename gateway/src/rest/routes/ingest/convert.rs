//! Body conversion: runs the synchronous file reader on the blocking pool. Body chunks go in, and parsed rows come out.
//!
//! Both directions use bounded channels, so the body is read only as fast as its rows are stored. The decompressed bytes that the
//! reader buffers count against the admission budget.

use super::format::{BodyFormat, Compression};
use crate::admission::{Admission, Upload};
use bytes::{Buf, Bytes};
use cluster_client::rows::json::{EncodedRows, JsonRows, LoadEncoder};
use common::load::may_load;
use common::{Error, Result, limits};
use file_reader::{Input, Next, Reader, Source};
use parking_lot::Mutex;
use std::io::{self, Cursor, Read};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

/// The name of the input in messages.
const NAME: &str = "request body";
/// Records of one message from the reader, and the weight of its rows.
const CHUNK_ROWS: usize = 500;
const CHUNK_BYTES: usize = 512 << 10;
/// The weight of the rows after which a body counts as a bulk load. Many small bodies would otherwise become many small SSTables.
const BULK_BYTES: usize = 16 << 20;
/// Decompressed bytes between two records: the longest record, and the reader's lookahead.
const MAX_BUFFERED_BYTES: usize = limits::MAX_INGEST_LINE_BYTES + (16 << 20);
/// Beyond [`MAX_BUFFERED_BYTES`], a body may expand by this factor.
const MAX_EXPANSION: u64 = 200;
/// The largest zstd window, 8 MiB, as in RFC 9659.
const MAX_ZSTD_WINDOW_LOG: u32 = 23;

/// Whether `start` is the magic number of gzip, zstd, bzip2 or Parquet. The reader would expand these itself, outside the budget.
fn is_packed(start: &[u8]) -> bool {
    matches!(
        start,
        [0x1F, 0x8B, ..]
            | [0x28, 0xB5, 0x2F, 0xFD, ..]
            | [0x50..=0x5F, 0x2A, 0x4D, 0x18, ..]
            | [b'B', b'Z', b'h', b'1'..=b'9', ..]
            | [b'P', b'A', b'R', b'1', ..]
    )
}

/// Consecutive records of a body.
#[derive(Default)]
pub struct Chunk {
    pub rows: EncodedRows,
    /// The line of each row.
    pub lines: Vec<u64>,
    /// The line of each rejected record, and the reason.
    pub rejected: Vec<(u64, String)>,
    pub warnings: Vec<String>,
    /// Set in the first chunk: the format that the reader has chosen.
    pub format: Option<file_reader::Format>,
    /// Set in the last chunk: whether the body was read to its end.
    pub end: Option<Result<()>>,
}

/// A running reader. Dropping it stops the reader's thread.
pub struct Conversion {
    admission: Arc<Admission>,
    /// An empty chunk ends the body. `None` after that.
    body: Option<mpsc::Sender<Bytes>>,
    chunks: mpsc::Receiver<Chunk>,
}

impl Conversion {
    /// Starts the reader, which holds `slot` until it ends.
    pub fn start(admission: &Arc<Admission>, slot: OwnedSemaphorePermit, rows: Arc<JsonRows>, format: BodyFormat) -> Self {
        let ((body, receiver), (sender, chunks)) = (mpsc::channel(1), mpsc::channel(1));
        let meter = Arc::new(Mutex::new(Meter::default()));
        let received = Received { receiver, chunk: Bytes::new(), has_ended: false, meter: meter.clone() };
        let budget = admission.clone();
        tokio::task::spawn_blocking(move || {
            let (mut chunk, mut encoder) = (Chunk::default(), LoadEncoder::new(rows.clone()));
            let done = open(received, budget, &rows, &format).and_then(|reader| read(reader, &mut encoder, &meter, &mut chunk, &sender));
            let taken = encoder.take().map(|rows| chunk.rows = rows);
            chunk.end = Some(meter.lock().refusal.take().map_or(done.and(taken), Err));
            // The receiver is gone if the request has failed or was cancelled.
            let _ = sender.blocking_send(chunk);
            drop(slot);
        });
        Self { admission: admission.clone(), body: Some(body), chunks }
    }

    /// Feeds `upload` to the reader until it has a chunk. Cancel safe.
    pub async fn next(&mut self, upload: &mut Upload) -> Result<Chunk> {
        loop {
            tokio::select! {
                biased;
                chunk = self.chunks.recv() => return chunk.ok_or_else(|| Error::internal("reading the request body failed")),
                wants_more = feed(self.body.as_ref(), upload, &self.admission) => {
                    if !wants_more? {
                        self.body = None;
                    }
                }
            }
        }
    }
}

/// Passes on one chunk of the body, and returns whether another should follow.
async fn feed(body: Option<&mpsc::Sender<Bytes>>, upload: &mut Upload, admission: &Admission) -> Result<bool> {
    let Some(body) = body else { return std::future::pending().await };
    let Ok(permit) = body.reserve().await else { return Ok(false) };
    match upload.next(Some(admission)).await? {
        Some(chunk) if chunk.is_empty() => Ok(true),
        Some(chunk) => {
            permit.send(chunk);
            Ok(true)
        }
        None => {
            permit.send(Bytes::new());
            Ok(false)
        }
    }
}

fn open(received: Received, admission: Arc<Admission>, rows: &JsonRows, format: &BodyFormat) -> Result<Reader> {
    let unreadable = |e: io::Error| Error::invalid(format!("the request body cannot be decompressed ({e}): check its Content-Encoding"));
    let meter = received.meter.clone();
    let stream: Box<dyn Read + Send> = match format.compression {
        Compression::None => Box::new(received),
        Compression::Gzip => Box::new(flate2::read::MultiGzDecoder::new(received)),
        Compression::Zstd => {
            let mut decoder = zstd::stream::read::Decoder::new(received).map_err(unreadable)?;
            decoder.window_log_max(MAX_ZSTD_WINDOW_LOG).map_err(unreadable)?;
            Box::new(decoder)
        }
    };
    let (mut stream, mut start) = (Metered { stream, admission, room: None, meter }, Vec::new());
    stream.by_ref().take(4).read_to_end(&mut start).map_err(unreadable)?;
    if is_packed(&start) {
        return Err(Error::invalid(
            "the request body is compressed or Parquet: set Content-Encoding to gzip or zstd, or use `stele ingest`",
        ));
    }
    let input = Input::stream(NAME, Read::chain(Cursor::new(start), stream)).with_memory_limit(limits::MAX_INGEST_LINE_BYTES);
    Reader::new(Source::open(input, &format.options)?, &rows.table().spec, None)
}

/// Sends full chunks. The last records stay in `chunk` and `encoder`.
fn read(
    mut reader: Reader,
    encoder: &mut LoadEncoder,
    meter: &Mutex<Meter>,
    chunk: &mut Chunk,
    sender: &mpsc::Sender<Chunk>,
) -> Result<()> {
    chunk.format = Some(reader.format());
    let mut sent_bytes = 0;
    loop {
        let positions = reader.read_columns(encoder, CHUNK_ROWS - chunk.lines.len());
        let next = positions.is_empty().then(|| reader.read_into(encoder));
        chunk.warnings.extend(reader.take_warnings().iter().map(ToString::to_string));
        match next.transpose()? {
            None => chunk.lines.extend(positions),
            Some(Next::Row(position)) => chunk.lines.push(position),
            Some(Next::Bad(position, why)) => chunk.rejected.push((position, why)),
            Some(Next::End) => return Ok(()),
        }
        meter.lock().buffered = 0;
        if chunk.lines.len() + chunk.rejected.len() >= CHUNK_ROWS || encoder.bytes() >= CHUNK_BYTES {
            sent_bytes += encoder.bytes();
            chunk.rows = encoder.take()?;
            if sent_bytes >= BULK_BYTES && may_load(encoder.codec().table()) {
                encoder.enable_columns();
            }
            sender.blocking_send(std::mem::take(chunk)).map_err(|_| Error::invalid("the request has ended"))?;
        }
    }
}

/// Byte counts of one body.
#[derive(Default)]
struct Meter {
    received: u64,
    decompressed: u64,
    /// Decompressed bytes since the last record.
    buffered: usize,
    /// The limit that stopped the reader. The reader's own error would lose its kind.
    refusal: Option<Error>,
}

/// The body as a blocking stream.
struct Received {
    receiver: mpsc::Receiver<Bytes>,
    chunk: Bytes,
    has_ended: bool,
    meter: Arc<Mutex<Meter>>,
}

impl Read for Received {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.chunk.is_empty() && !self.has_ended {
            self.chunk = self.receiver.blocking_recv().ok_or_else(|| io::Error::other("the request has ended"))?;
            self.has_ended = self.chunk.is_empty();
            self.meter.lock().received += self.chunk.len() as u64;
        }
        let length = out.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut out[..length]);
        Ok(length)
    }
}

/// The decompressed body, within the limits.
struct Metered {
    stream: Box<dyn Read + Send>,
    admission: Arc<Admission>,
    /// Covers the peak of the buffered bytes, because the reader keeps its buffers.
    room: Option<OwnedSemaphorePermit>,
    meter: Arc<Mutex<Meter>>,
}

impl Read for Metered {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let length = self.stream.read(out)?;
        let mut meter = self.meter.lock();
        meter.buffered += length;
        meter.decompressed += length as u64;
        let admitted = if meter.buffered > MAX_BUFFERED_BYTES {
            Err(Error::invalid(format!("the request body has no complete record in {MAX_BUFFERED_BYTES} bytes: send smaller records")))
        } else if meter.decompressed > MAX_BUFFERED_BYTES as u64 + MAX_EXPANSION * meter.received {
            Err(Error::invalid(format!("the request body expands more than {MAX_EXPANSION} times: send it uncompressed, or in parts")))
        } else {
            // A record is held as written and as converted.
            self.admission.hold(&mut self.room, 2 * meter.buffered)
        };
        admitted.map(|()| length).map_err(|refusal| io::Error::other(meter.refusal.insert(refusal).message.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ErrorKind;

    #[test]
    fn decompressed_bytes_stay_within_the_limits_and_the_budget() {
        let refusal = |admission: &Arc<Admission>, meter: Meter| {
            let meter = Arc::new(Mutex::new(meter));
            let mut stream = Metered { stream: Box::new(io::repeat(b' ')), admission: admission.clone(), room: None, meter: meter.clone() };
            stream.read_exact(&mut [0; 64]).unwrap_err();
            meter.lock().refusal.take().unwrap()
        };
        let admission = Arc::new(Admission::of(1 << 20));
        assert!(refusal(&admission, Meter { buffered: MAX_BUFFERED_BYTES, ..Meter::default() }).message.contains("no complete record"));
        assert!(refusal(&admission, Meter { decompressed: MAX_BUFFERED_BYTES as u64, ..Meter::default() }).message.contains("expands"));
        let mut all = None;
        admission.hold(&mut all, 1 << 20).unwrap();
        assert_eq!(refusal(&admission, Meter::default()).kind, ErrorKind::ResourceExhausted);
    }
}
