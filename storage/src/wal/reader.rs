//! WAL reader: one reader serves all tablets that need a WAL, and gives each a stream of its own records.
//!
//! Files of a [`super::DiskLog`] and objects of an [`super::ObjectLog`] share their naming, trailing index and read interface.
//! Only the newest file may lack its index. That file is scanned, and a torn tail is discarded.

use super::commit_marker::LastCommit;
use super::index::{Index, Part, find_index};
use super::object_format::{ObjectHeader, ObjectKind};
use super::replay_cache::ReplayCache;
use super::scan::{damaged, scan};
use super::segments::numbers;
use crate::format::{LogName, LogRecord, names};
use bytes::Bytes;
use common::ids::TabletId;
use common::store::{SharedStore, failed};
use common::{Error, Result};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectStoreExt};
use std::collections::BTreeMap;
use std::ops::{Range, RangeBounds};
use std::sync::Arc;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};

/// What is read first of a segment: its footer, mostly its index, and all of a small object.
const TAIL_BYTES: u64 = 16 << 10;
/// Neighbouring runs are read together up to this many bytes; a single run is at most one group commit.
const CHUNK_BYTES: u64 = 4 << 20;
/// Runs with less than this between them are read together.
const JOIN_BYTES: u64 = 64 << 10;
/// Indexes that one tablet fetches ahead, and chunks. A busy log has 1,200 objects or more: at 80 ms they take 0.8 s.
const READS_AHEAD: usize = 128;
/// Indexes that the search for a tablet's newest records fetches ahead. A busy log adds as many objects in 1.6 s.
const TAILS_AHEAD: usize = 32;
/// Bytes of chunks that one tablet fetches ahead. A larger chunk is read alone.
const BYTES_AHEAD: u32 = 32 << 20;
/// Chunks that all tablets together request from one log at once. Each takes a connection.
const MAX_CHUNK_REQUESTS: usize = 256;
/// An object goes to the replay cache if at least so many tablets have records in it, and on average at most [`JOIN_BYTES`] each.
const MIN_SHARING_TABLETS: u64 = 4;

/// Records with the segments that hold them, in the order they were appended.
pub(crate) type RecordStream = BoxStream<'static, Result<(u64, LogRecord)>>;

/// A reader of one WAL, shared by the tablets that replay it.
#[derive(Debug)]
pub(crate) struct LogReader {
    store: SharedStore,
    name: LogName,
    segments: BTreeMap<u64, Arc<OnceCell<Contents>>>,
    /// Whether the newest may be torn.
    torn: bool,
    /// Nothing up to here is torn.
    last_commit: Option<LastCommit>,
    /// A permit for each chunk request in flight.
    requests: Semaphore,
    cache: Option<Arc<ReplayCache>>,
}

#[derive(Clone, Debug)]
struct Contents {
    index: Arc<Index>,
    /// All bytes, if they are few.
    whole: Option<Bytes>,
    /// The bytes up to the end of its records, if those are worth reading at once for all tablets.
    shared_bytes: Option<u64>,
}

/// Runs that are read together.
#[derive(Debug)]
struct Chunk {
    number: u64,
    part: Part,
    span: Range<u64>,
    runs: Vec<Range<u64>>,
    whole: Option<Bytes>,
}

impl LogReader {
    /// A dead log of files; `store` is its log folder.
    ///
    /// # Errors
    /// `Corrupt` if one is missing, `Unavailable`.
    pub(crate) async fn files(store: SharedStore, name: LogName) -> Result<Self> {
        let numbers = numbers(&store, name).await?;
        if let Some(gap) = numbers.windows(2).find(|w| w[0] + 1 != w[1]) {
            let folder = names::log_prefix(name);
            return Err(Error::corrupt(format!("log folder '{folder}': segment {} is missing", gap[0] + 1)));
        }
        Ok(Self::of(store, name, numbers, true))
    }

    /// Makes the loss of anything up to `last_commit` an error of the reads that need it.
    pub(crate) fn reaching(mut self, last_commit: Option<LastCommit>) -> Self {
        if let Some(last) = last_commit.as_ref().filter(|last| last.segment >= self.end()) {
            self.segments.insert(last.segment, Arc::default());
        }
        Self { last_commit, ..self }
    }

    /// The objects of a log that lie without gap below its fence.
    ///
    /// # Errors
    /// `Unavailable`.
    pub(crate) async fn objects(store: SharedStore, name: LogName, fence: u64) -> Result<Self> {
        let mut found = numbers(&store, name).await?;
        found.retain(|n| *n < fence);
        let below = found.iter().rev().zip((0..fence).rev()).take_while(|(found, due)| *found == due).count();
        let first = found.len() - below;
        Ok(Self::of(store, name, found.split_off(first), false))
    }

    /// All objects of a log that may go on growing. Of a tablet that was closed everything is there; of others the last
    /// records may be of puts that were never acknowledged.
    ///
    /// # Errors
    /// `Unavailable`.
    pub(crate) async fn objects_as_listed(store: SharedStore, name: LogName) -> Result<Self> {
        let found = numbers(&store, name).await?;
        Ok(Self::of(store, name, found, false))
    }

    /// The log in use, as far as it is durable now.
    pub(crate) fn live(store: SharedStore, name: LogName, indexes: Vec<(u64, Arc<Index>)>) -> Self {
        let known = |index| OnceCell::new_with(Some(Contents { index, whole: None, shared_bytes: None }));
        let segments = indexes.into_iter().map(|(number, index)| (number, Arc::new(known(index)))).collect();
        Self { store, name, segments, torn: false, last_commit: None, requests: Semaphore::new(MAX_CHUNK_REQUESTS), cache: None }
    }

    fn of(store: SharedStore, name: LogName, numbers: Vec<u64>, torn: bool) -> Self {
        Self {
            store,
            name,
            segments: numbers.into_iter().map(|n| (n, Arc::default())).collect(),
            torn,
            last_commit: None,
            requests: Semaphore::new(MAX_CHUNK_REQUESTS),
            cache: None,
        }
    }

    /// Loads the indexes of all segments, newest first, and skips those that fail.
    pub(crate) async fn load_indexes(&self) {
        let numbers: Vec<u64> = self.segments.keys().rev().copied().collect();
        stream::iter(numbers).map(|number| self.last_run(number, Part::default())).buffer_unordered(READS_AHEAD).count().await;
    }

    /// Shares the indexes of an earlier reader of the same objects.
    pub(crate) fn with_indexes_of(mut self, earlier: Option<&Self>) -> Self {
        for (number, cell) in earlier.iter().flat_map(|reader| &reader.segments) {
            self.segments.entry(*number).and_modify(|own| own.clone_from(cell));
        }
        self
    }

    /// Reads the objects that many tablets share through `cache`.
    pub(crate) fn with_cache(self, cache: Arc<ReplayCache>) -> Self {
        Self { cache: Some(cache), ..self }
    }

    /// The segments in a range that have records of a part, or whose index is not loaded yet.
    pub(crate) fn segments_of(&self, part: Part, segments: impl RangeBounds<u64>) -> Vec<u64> {
        let possible = self.segments.range(segments).filter(|(_, cell)| cell.get().is_none_or(|known| !known.index.runs(part).is_empty()));
        possible.map(|(number, _)| *number).collect()
    }

    /// The oldest segment; `None` if there is none.
    pub(crate) fn oldest(&self) -> Option<u64> {
        self.segments.first_key_value().map(|(number, _)| *number)
    }

    /// One past the newest; 0 if there is none.
    pub(crate) fn end(&self) -> u64 {
        self.segments.last_key_value().map_or(0, |(number, _)| number + 1)
    }

    /// Checks that a tablet's replay can begin at the segment `from`.
    ///
    /// # Errors
    /// `Corrupt`.
    pub(crate) fn require(&self, tablet: TabletId, from: u64) -> Result<()> {
        let missing = match self.oldest() {
            Some(first) if from < first => first - 1,
            Some(_) if from <= self.end() => return Ok(()),
            Some(_) => self.end(),
            None => from,
        };
        let path = names::log_object(self.name, missing);
        Err(Error::corrupt(format!("log segment '{path}' is missing, and tablet {tablet} needs the segments from {from} on")))
    }

    /// The records of one tablet and epoch. Errors in the stream: `Corrupt`, naming segment and offset, `Unavailable`.
    pub(crate) fn records(self: &Arc<Self>, part: Part) -> RecordStream {
        self.records_in(part, ..)
    }

    /// As [`Self::records`], from some segments. Nothing is read before the stream is polled.
    pub(crate) fn records_in(self: &Arc<Self>, part: Part, segments: impl RangeBounds<u64>) -> RecordStream {
        let (indexing, reading) = (self.clone(), self.clone());
        let numbers = self.segments_of(part, segments);
        let budget = Arc::new(Semaphore::new(BYTES_AHEAD as usize));
        stream::iter(numbers)
            .map(move |number| {
                let this = indexing.clone();
                async move { this.chunks(number, part).await }
            })
            .buffered(READS_AHEAD)
            .map_ok(|chunks| stream::iter(chunks.into_iter().map(Ok)))
            .try_flatten()
            // Reserved in log order, so that a later chunk never holds the bytes that an earlier one waits for.
            .and_then(move |chunk| reserve(budget.clone(), chunk))
            .map(move |reserved: Result<(Chunk, OwnedSemaphorePermit)>| {
                let this = reading.clone();
                async move {
                    let (chunk, permit) = reserved?;
                    this.read(chunk).await.map(|records| (records, permit))
                }
            })
            .buffered(READS_AHEAD)
            .map_ok(|(records, _permit)| stream::iter(records.into_iter().map(Ok)))
            .try_flatten()
            .boxed()
    }

    /// The newest records of one tablet and epoch: those of its last run, which is within one group commit or one object. Empty
    /// if it has none.
    ///
    /// # Errors
    /// `Corrupt`, naming segment and offset, `Unavailable`.
    pub(crate) async fn newest(&self, part: Part) -> Result<Vec<(u64, LogRecord)>> {
        let numbers: Vec<u64> = self.segments.keys().rev().copied().collect();
        let mut last_runs = stream::iter(numbers).map(|number| self.last_run(number, part)).buffered(TAILS_AHEAD);
        while let Some(run) = last_runs.try_next().await? {
            if let Some(chunk) = run {
                drop(last_runs);
                return self.read(chunk).await;
            }
        }
        Ok(Vec::new())
    }

    /// The part's last run in a segment.
    async fn last_run(&self, number: u64, part: Part) -> Result<Option<Chunk>> {
        let Some(cell) = self.segments.get(&number) else { return Ok(None) };
        let Contents { index, whole, .. } = cell.get_or_try_init(|| self.load(number)).await?;
        Ok(index.runs(part).last().map(|run| Chunk { number, part, span: run.clone(), runs: vec![run.clone()], whole: whole.clone() }))
    }

    /// The part's runs in a segment, joined to chunks.
    async fn chunks(&self, number: u64, part: Part) -> Result<Vec<Chunk>> {
        let Some(cell) = self.segments.get(&number) else { return Ok(Vec::new()) };
        let Contents { index, whole, .. } = cell.get_or_try_init(|| self.load(number)).await?;
        let mut chunks: Vec<Chunk> = Vec::new();
        for run in index.runs(part) {
            match chunks.last_mut() {
                Some(last) if run.start - last.span.end < JOIN_BYTES && run.end - last.span.start <= CHUNK_BYTES => {
                    last.span.end = run.end;
                    last.runs.push(run.clone());
                }
                _ => chunks.push(Chunk { number, part, span: run.clone(), runs: vec![run.clone()], whole: whole.clone() }),
            }
        }
        Ok(chunks)
    }

    async fn load(&self, number: u64) -> Result<Contents> {
        fail::fail_point!("log-read-index", |_| Err(Error::unavailable("failpoint: log-read-index")));
        let path = names::log_object(self.name, number);
        let options = GetOptions { range: Some(GetRange::Suffix(TAIL_BYTES)), ..GetOptions::default() };
        let got = match self.store.get_opts(&path, options).await {
            Ok(got) => got,
            Err(e @ object_store::Error::NotFound { .. }) => return Err(missing(&path, &e)),
            Err(e) => return Err(range_failed(&self.store, &path, &e).await),
        };
        let (size, start, length) = (got.meta.size, got.range.start, got.range.end - got.range.start);
        let tail = got.bytes().await.map_err(|e| failed("read", &path, &e))?;
        if tail.len() as u64 != length || start + length != size {
            return Err(damaged(&path, start + tail.len() as u64, "it is cut short"));
        }
        let at_end = |why: &str| damaged(&path, size.saturating_sub(super::index::FOOTER_BYTES as u64), why);
        let Some(lies) = find_index(&tail, size) else {
            if self.torn && number + 1 == self.end() {
                let index = scan(&self.store, &path, size, (self.name, number), self.last_commit.as_ref()).await?;
                return Ok(Contents { index: Arc::new(index), whole: None, shared_bytes: None });
            }
            if start == 0 && ObjectHeader::decode(&tail, self.name, number).is_ok_and(|h| h.kind == ObjectKind::Fence) {
                return Ok(Contents { index: Arc::default(), whole: None, shared_bytes: None });
            }
            return Err(at_end("no footer of a log segment, version 1"));
        };
        let index = match lies.start.checked_sub(start) {
            Some(inner) => tail.slice(inner as usize..(lies.end - start) as usize),
            None => self.store.get_range(&path, lies.clone()).await.map_err(|e| failed("read", &path, &e))?,
        };
        let index = Index::decode(&index, self.name, number, lies.start).map_err(|e| damaged(&path, lies.start, &e.message))?;
        let tablets = index.part_count() as u64;
        let shared_bytes = (tablets >= MIN_SHARING_TABLETS && lies.start / tablets <= JOIN_BYTES).then_some(lies.start);
        Ok(Contents { index: Arc::new(index), whole: (start == 0).then_some(tail), shared_bytes })
    }

    /// Reads a span of a segment, through the replay cache if that takes the segment.
    async fn read_span(&self, number: u64, path: &Path, span: Range<u64>) -> Result<Bytes> {
        let size = self.segments.get(&number).and_then(|cell| cell.get()?.shared_bytes);
        let slot = size.and_then(|size| self.cache.as_ref()?.slot(self.name, number, size));
        let Some((size, slot)) = size.zip(slot) else { return self.get(path, span).await };
        let records = slot.get_or_try_init(|| self.get(path, 0..size)).await?;
        Ok(records.slice(span.start as usize..span.end as usize))
    }

    async fn get(&self, path: &Path, span: Range<u64>) -> Result<Bytes> {
        let _request = self.requests.acquire().await;
        let bytes = self.store.get_range(path, span.clone()).await.map_err(|e| missing(path, &e))?;
        if bytes.len() as u64 != span.end - span.start {
            return Err(damaged(path, span.start + bytes.len() as u64, "it is cut short"));
        }
        Ok(bytes)
    }

    async fn read(&self, chunk: Chunk) -> Result<Vec<(u64, LogRecord)>> {
        fail::fail_point!("log-read-records", |_| Err(Error::unavailable("failpoint: log-read-records")));
        let path = names::log_object(self.name, chunk.number);
        let bytes = match &chunk.whole {
            Some(whole) => whole.slice(chunk.span.start as usize..chunk.span.end as usize),
            None => self.read_span(chunk.number, &path, chunk.span.clone()).await?,
        };
        let mut records = Vec::new();
        for run in &chunk.runs {
            let inner = (run.start - chunk.span.start) as usize..(run.end - chunk.span.start) as usize;
            let decoded = decode_run(&bytes[inner], chunk.part).map_err(|(at, why)| damaged(&path, run.start + at as u64, &why))?;
            records.extend(decoded.into_iter().map(|record| (chunk.number, record)));
        }
        Ok(records)
    }
}

/// Waits until the read-ahead `budget` has room for a chunk.
async fn reserve(budget: Arc<Semaphore>, chunk: Chunk) -> Result<(Chunk, OwnedSemaphorePermit)> {
    let bytes = (chunk.span.end - chunk.span.start).min(BYTES_AHEAD.into()) as u32;
    let permit = budget.acquire_many_owned(bytes).await.map_err(|e| Error::internal(format!("reading a log ahead: {e}")))?;
    Ok((chunk, permit))
}

fn decode_run(bytes: &[u8], part: Part) -> Result<Vec<LogRecord>, (usize, String)> {
    let (mut records, mut at) = (Vec::new(), 0);
    while at < bytes.len() {
        let (record, length) = LogRecord::decode(&bytes[at..]).map_err(|e| (at, e.message))?;
        if (record.tablet, record.epoch) != part {
            return Err((at, format!("a record of {:?} where the index says {part:?}", (record.tablet, record.epoch))));
        }
        records.push(record);
        at += length;
    }
    Ok(records)
}

/// The error of a ranged read. Stores refuse every range of an empty object, which is damage and no outage.
pub(super) async fn range_failed(store: &SharedStore, path: &Path, e: &object_store::Error) -> Error {
    if store.head(path).await.is_ok_and(|meta| meta.size == 0) { damaged(path, 0, "it is empty") } else { failed("read", path, e) }
}

fn missing(path: &Path, e: &object_store::Error) -> Error {
    match e {
        object_store::Error::NotFound { .. } => Error::corrupt(format!("log segment '{path}' is missing")),
        e => failed("read", path, e),
    }
}
