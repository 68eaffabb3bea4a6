//! WAL on a local disk. One writer thread commits many appends with one write and one fdatasync.

use super::batch::{Batch, Done, EncodedRecords};
use super::commit_delay::{CommitDelay, Wait};
use super::commit_marker::CommitMarker;
use super::group::{GroupHeader, HEADER_BYTES, segment_end, segment_header};
use super::index::Index;
use super::live::LiveSegments;
use super::segment_file::SegmentFile;
use super::segments::{create_folder, sync_folder};
use super::{Durable, Log, LogReader};
use crate::format::{LogName, names};
use crate::metrics::{Metrics, WAL_COMMIT_SECONDS};
use common::store::{DurableLocal, SharedStore};
use common::time::{SharedClock, Timing};
use common::{Error, Result};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Instant;
use tokio::sync::oneshot;

/// Bytes of records that one group commit takes at most, unless its first append alone is larger.
const MAX_GROUP_BYTES: usize = 16 << 20;
/// A group of this size waits for no further append. Its commit is bound by throughput, and not by the latency of a sync.
const MAX_DELAYED_BYTES: usize = 256 << 10;

/// Settings of a [`DiskLog`].
#[derive(Clone, Debug)]
pub(crate) struct DiskLogConfig {
    pub(crate) log_dir: PathBuf,
    pub(crate) name: LogName,
    pub(crate) segment_bytes: u64,
    pub(crate) clock: SharedClock,
}

/// A WAL whose segments are local files.
#[derive(Debug)]
pub(crate) struct DiskLog {
    name: LogName,
    folder: PathBuf,
    /// The log folder, for reading back.
    files: SharedStore,
    clock: SharedClock,
    jobs: mpsc::Sender<Job>,
    shared: Arc<Shared>,
    metrics: Arc<Metrics>,
}

/// What the writer thread tells the others.
#[derive(Debug, Default)]
struct Shared {
    newest: AtomicU64,
    segments: LiveSegments,
    /// The next group commit begins a new segment.
    roll: AtomicBool,
    /// The first failed write. No append succeeds after it.
    failure: OnceLock<Error>,
}

#[derive(Debug)]
enum Job {
    Append(EncodedRecords, Done),
    Close(Done),
}

impl DiskLog {
    /// Begins the log of a new incarnation.
    ///
    /// # Errors
    /// `AlreadyExists` if this incarnation has written a log before, `Unavailable`.
    pub(crate) fn create(config: DiskLogConfig, metrics: Arc<Metrics>) -> Result<Self> {
        let folder = names::log_folder(&config.log_dir, config.name);
        if folder.exists() {
            return Err(Error::already_exists(format!("the log '{}' exists: an incarnation is used once", folder.display())));
        }
        create_folder(&folder)?;
        let files = Arc::new(DurableLocal::open(&config.log_dir)?);
        let shared = Arc::new(Shared::default());
        let writer = Writer::begin(&config, folder.clone(), shared.clone(), metrics.clone())?;
        let (jobs, queue) = mpsc::channel();
        let thread = std::thread::Builder::new().name("stele-log".into());
        thread.spawn(move || writer.run(&queue)).map_err(|e| Error::unavailable(format!("cannot start the log thread: {e}")))?;
        Ok(Self { name: config.name, folder, files, clock: config.clock, jobs, shared, metrics })
    }
}

#[async_trait::async_trait]
impl Log for DiskLog {
    fn name(&self) -> LogName {
        self.name
    }

    fn ready(&self) -> Result<()> {
        self.shared.failure.get().cloned().map_or(Ok(()), Err)
    }

    fn append(&self, records: EncodedRecords) -> Durable {
        let (done, durable) = oneshot::channel();
        if let Err(mpsc::SendError(Job::Append(_, done))) = self.jobs.send(Job::Append(records, done)) {
            let _ = done.send(Err(closed()));
        }
        durable
    }

    fn roll(&self) {
        self.shared.roll.store(true, Ordering::Release);
    }

    fn newest(&self) -> u64 {
        self.shared.newest.load(Ordering::Acquire)
    }

    fn keep_from(&self, bytes: u64, segments: usize) -> u64 {
        self.shared.segments.keep_from(bytes, segments)
    }

    fn bytes(&self) -> u64 {
        self.shared.segments.bytes()
    }

    fn reader(&self, from: u64) -> LogReader {
        LogReader::live(self.files.clone(), self.name, self.shared.segments.indexes(from))
    }

    async fn trim(&self, needed: u64) -> Result<()> {
        let (newest, young) = (self.newest(), self.clock.monotonic().saturating_sub(Timing::current().wal_retention));
        while let Some(number) = self.shared.segments.trimmable(needed.min(newest), young) {
            fail::fail_point!("log-trim-delete", |_| Err(Error::unavailable("failpoint: log-trim-delete")));
            let path = self.folder.join(names::segment(number));
            tokio::fs::remove_file(&path).await.map_err(|e| Error::unavailable(format!("cannot delete '{}': {e}", path.display())))?;
            self.shared.segments.remove(number);
            self.metrics.log_segments_trimmed.add(1);
        }
        Ok(())
    }

    async fn close(&self) -> Result<()> {
        let (done, closed) = oneshot::channel();
        if self.jobs.send(Job::Close(done)).is_err() {
            return Ok(());
        }
        closed.await.map_or(Ok(()), |r| r.map(|_| ()))
    }
}

fn closed() -> Error {
    Error::unavailable("the log is closed: the server is shutting down or its disk has failed")
}

/// The only one that writes: owned by its thread.
struct Writer {
    name: LogName,
    folder: PathBuf,
    segment_bytes: u64,
    clock: SharedClock,
    shared: Arc<Shared>,
    metrics: Arc<Metrics>,
    file: SegmentFile,
    marker: CommitMarker,
    segment: u64,
    /// Number of the next group in it.
    group: u64,
    /// Reused from group to group.
    buffer: Vec<u8>,
}

impl Writer {
    fn begin(config: &DiskLogConfig, folder: PathBuf, shared: Arc<Shared>, metrics: Arc<Metrics>) -> Result<Self> {
        let file = create_segment(&folder, config.name, 1, config.segment_bytes)?;
        let (name, segment_bytes, clock) = (config.name, config.segment_bytes, config.clock.clone());
        let (marker, buffer) = (CommitMarker::create(&config.log_dir, name)?, Vec::new());
        let writer = Self { name, folder, segment_bytes, clock, shared, metrics, file, marker, segment: 1, group: 1, buffer };
        writer.publish(|_| {});
        Ok(writer)
    }

    fn run(mut self, queue: &mpsc::Receiver<Job>) {
        let (mut next, mut delay, mut wait) = (NextGroup::default(), CommitDelay::default(), None);
        while next.begin(queue) {
            if let Some(is_complete) = wait.and_then(|wait| next.wait_for(wait, queue)) {
                delay.record_wait(is_complete);
            }
            let (NextGroup { mut batch, close }, began) = (std::mem::take(&mut next), Instant::now());
            let result = match self.shared.failure.get() {
                Some(e) => Err(Error::clone(e)),
                None => self.commit(&mut batch),
            };
            if let Err(e) = &result {
                tracing::error!(error = %e, "the log has failed; this server takes no more writes");
                self.shared.failure.get_or_init(|| e.clone());
            }
            if close.is_none() {
                // Before the acknowledgements, so that no writer is counted twice.
                next.take_queued(queue);
                wait = delay.after_commit((began, Instant::now()), batch.appends() + next.batch.appends());
            }
            batch.finish(&result);
            if let Some(done) = close {
                let ended = result.and_then(|_| self.end());
                let _ = done.send(ended.map(|()| self.segment));
                return;
            }
        }
    }

    /// Makes the records durable in one segment; its number.
    fn commit(&mut self, batch: &mut Batch) -> Result<u64> {
        let records = batch.records();
        if records == 0 {
            return Ok(self.segment);
        }
        let started = Instant::now();
        let _span = tracing::debug_span!(target: "stele_trace", parent: None, "wal.commit", bytes = batch.bytes()).entered();
        if self.shared.roll.swap(false, Ordering::AcqRel) || self.file.written() >= self.segment_bytes {
            self.roll()?;
        }
        let mut index = Index::default();
        self.buffer.clear();
        self.buffer.resize(HEADER_BYTES, 0);
        batch.write(self.file.written() + HEADER_BYTES as u64, &mut self.buffer, &mut index);
        let header = GroupHeader::of(self.group, records, &self.buffer[HEADER_BYTES..])?.encode();
        self.buffer[..HEADER_BYTES].copy_from_slice(&header);
        self.write_synced()?;
        self.marker.advance(self.segment, self.group - 1);
        WAL_COMMIT_SECONDS.observe(started.elapsed().as_secs_f64());
        self.metrics.log_groups.add(1);
        self.metrics.log_bytes.add(batch.bytes() as u64);
        self.publish(|known| known.extend(index));
        Ok(self.segment)
    }

    /// Appends the buffer.
    fn write_synced(&mut self) -> Result<()> {
        let failed = |e: std::io::Error| append_failed(&self.folder, &e);
        fail::fail_point!("log-append", |_| Err(Error::unavailable("failpoint: log-append")));
        self.file.append(&self.buffer).map_err(failed)?;
        fail::fail_point!("log-sync", |_| Err(Error::unavailable("failpoint: log-sync")));
        self.file.sync().map_err(failed)?;
        fail::fail_point!("log-sync-done", |_| Err(Error::unavailable("failpoint: log-sync-done")));
        self.group += 1;
        self.buffer.shrink_to(MAX_GROUP_BYTES);
        Ok(())
    }

    fn end(&mut self) -> Result<()> {
        let index = self.shared.segments.indexes(self.segment).pop().map(|(_, index)| index).unwrap_or_default();
        self.buffer = segment_end(self.name, self.segment, &index, self.group, self.file.written())?;
        self.file.truncate().map_err(|e| append_failed(&self.folder, &e))?;
        self.write_synced()
    }

    fn roll(&mut self) -> Result<()> {
        self.end()?;
        fail::fail_point!("log-roll", |_| Err(Error::unavailable("failpoint: log-roll")));
        let file = create_segment(&self.folder, self.name, self.segment + 1, self.segment_bytes)?;
        (self.file, self.segment, self.group) = (file, self.segment + 1, 1);
        Ok(())
    }

    fn publish(&self, note: impl FnOnce(&mut Index)) {
        let (bytes, touched) = (self.file.written(), self.clock.monotonic());
        self.shared.segments.change(self.segment, |s| {
            (s.bytes, s.touched) = (bytes, touched);
            note(Arc::make_mut(&mut s.index));
        });
        self.shared.newest.store(self.segment, Ordering::Release);
    }
}

/// The end of a log: how much of the group is on disk is not known, so nothing may come after it.
fn append_failed(folder: &Path, e: &std::io::Error) -> Error {
    let first = if e.kind() == std::io::ErrorKind::StorageFull { "make room there, then " } else { "" };
    Error::unavailable(format!(
        "cannot append to the log in '{}': {e}: {first}start the server again; all acknowledged writes are kept",
        folder.display()
    ))
}

/// The jobs that have been taken from the queue for the next commit.
#[derive(Default)]
struct NextGroup {
    batch: Batch,
    /// The last job, if the log closes after this group.
    close: Option<Done>,
}

impl NextGroup {
    fn add(&mut self, job: Job) {
        match job {
            Job::Append(records, done) => self.batch.push(records, done),
            Job::Close(done) => self.close = Some(done),
        }
    }

    fn takes_more(&self, max_bytes: usize) -> bool {
        self.close.is_none() && self.batch.bytes() < max_bytes
    }

    fn take_queued(&mut self, queue: &mpsc::Receiver<Job>) {
        while self.takes_more(MAX_GROUP_BYTES)
            && let Ok(job) = queue.try_recv()
        {
            self.add(job);
        }
    }

    /// Blocks until there is a job, and takes all that are queued. Returns false if the log has been dropped.
    fn begin(&mut self, queue: &mpsc::Receiver<Job>) -> bool {
        if self.batch.is_empty() && self.close.is_none() {
            let Ok(job) = queue.recv() else { return false };
            self.add(job);
        }
        self.take_queued(queue);
        true
    }

    /// Returns whether the expected appends have arrived in time, or `None` if the group has not waited.
    fn wait_for(&mut self, wait: Wait, queue: &mpsc::Receiver<Job>) -> Option<bool> {
        let mut outcome = None;
        while self.batch.appends() < wait.appends && self.takes_more(MAX_DELAYED_BYTES) {
            let Some(left) = wait.until.checked_duration_since(Instant::now()) else { return outcome.map(|_| false) };
            let Ok(job) = queue.recv_timeout(left) else { return Some(false) };
            self.add(job);
            self.take_queued(queue);
            outcome = Some(true);
        }
        outcome
    }
}

fn create_segment(folder: &Path, log: LogName, number: u64, max_bytes: u64) -> Result<SegmentFile> {
    let path = folder.join(names::segment(number));
    let failed = |e: std::io::Error| Error::unavailable(format!("cannot create '{}': {e}", path.display()));
    let file = SegmentFile::create(&path, &segment_header(log, number)?, max_bytes).map_err(failed)?;
    sync_folder(folder)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::ErrorKind;
    use std::time::Duration;

    #[test]
    fn a_wait_ends_with_the_last_append_the_close_or_its_deadline() {
        let (jobs, queue) = mpsc::channel();
        let append = || jobs.send(Job::Append(EncodedRecords::default(), oneshot::channel().0)).unwrap();
        let within = |appends, millis| Wait { appends, until: Instant::now() + Duration::from_millis(millis) };
        let mut next = NextGroup::default();
        append();
        assert!(next.begin(&queue));
        assert_eq!(next.wait_for(within(1, 600_000), &queue), None);
        append();
        append();
        assert_eq!((next.wait_for(within(2, 600_000), &queue), next.batch.appends()), (Some(true), 3));
        assert_ne!(next.wait_for(within(4, 1), &queue), Some(true));
        jobs.send(Job::Close(oneshot::channel().0)).unwrap();
        append();
        next.wait_for(within(9, 600_000), &queue);
        assert!(next.close.is_some() && next.batch.appends() == 3);
    }

    #[test]
    fn a_full_disk_is_named_with_what_to_do() {
        let said = |kind: ErrorKind| append_failed(Path::new("/data/log"), &kind.into()).message;
        let full = said(ErrorKind::StorageFull);
        assert!(full.contains("/data/log") && full.contains("make room") && full.contains("start the server again"), "{full}");
        assert!(!said(ErrorKind::Other).contains("make room"));
    }
}
