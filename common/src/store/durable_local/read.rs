//! Range reads of local files.
//!
//! Handing a read to a blocking thread and back takes longer than a small read from an SSD. Small reads therefore run on the calling
//! thread, as long as their measured time stays low. Large reads, and all reads of a slow disk, run on a blocking thread.

use super::open_files::OpenFiles;
use bytes::Bytes;
use rustix::buffer::spare_capacity;
use rustix::io::{pread, retry_on_intr};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The most bytes that are read on the calling thread.
const MAX_INLINE_BYTES: u64 = 256 << 10;
/// Small reads move to a blocking thread while their mean time is above this.
const MAX_INLINE_MEAN: Duration = Duration::from_micros(250);
/// Below this mean time, reads come from the page cache, and nothing is gained by asking whether they would wait.
const MAX_CACHED_MEAN: Duration = Duration::from_micros(25);
/// A longer read counts as this long, so that one preempted read does not make a disk look slow.
const MAX_SAMPLE: Duration = Duration::from_millis(2);
/// Each read contributes 1/n to the moving average.
const SMOOTHING: u64 = 32;

/// Reads ranges of the files on one disk. Clones share its measured speed and its open files.
#[derive(Clone, Debug, Default)]
pub(super) struct RangeReader {
    /// The exponential moving average of the time that a small read blocks its thread. Concurrent updates may be lost.
    mean_nanos: Arc<AtomicU64>,
    files: OpenFiles,
}

impl RangeReader {
    /// Reads each range into memory of its own. A range that reaches past the end of the file is cut short.
    pub(super) async fn read(&self, path: PathBuf, ranges: &[Range<u64>]) -> io::Result<Vec<Bytes>> {
        let bytes = ranges.iter().fold(0_u64, |sum, range| sum.saturating_add(range.end.saturating_sub(range.start)));
        let is_small = bytes <= MAX_INLINE_BYTES;
        if is_small && self.is_fast() {
            return self.read_inline(&path, ranges).await;
        }
        let (this, ranges) = (self.clone(), ranges.to_vec());
        let work = move || -> io::Result<Vec<Bytes>> {
            let started = Instant::now();
            let read = read_ranges(&File::open(path)?, &ranges)?;
            if is_small {
                this.record(started.elapsed());
            }
            Ok(read)
        };
        tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
    }

    /// Unless the page cache has the ranges, it starts the device's read and yields before it waits. Concurrent reads of one task then
    /// reach the device together.
    async fn read_inline(&self, path: &Path, ranges: &[Range<u64>]) -> io::Result<Vec<Bytes>> {
        let started = Instant::now();
        let file = self.files.open(path)?;
        let cached = match self.mean() <= MAX_CACHED_MEAN {
            true => Some(read_ranges(&file, ranges)?),
            false => ranges.iter().map(|range| read_cached(&file, range)).collect(),
        };
        if let Some(cached) = cached {
            self.record(started.elapsed());
            return Ok(cached);
        }
        start_reading(&file, ranges);
        let blocked = started.elapsed();
        tokio::task::yield_now().await;
        let resumed = Instant::now();
        let read = read_ranges(&file, ranges)?;
        self.record(blocked + resumed.elapsed());
        Ok(read)
    }

    fn is_fast(&self) -> bool {
        self.mean() <= MAX_INLINE_MEAN
    }

    fn mean(&self) -> Duration {
        Duration::from_nanos(self.mean_nanos.load(Ordering::Relaxed))
    }

    fn record(&self, took: Duration) {
        let (mean, sample) = (self.mean_nanos.load(Ordering::Relaxed), u64::from(took.min(MAX_SAMPLE).subsec_nanos()));
        self.mean_nanos.store((mean * (SMOOTHING - 1) + sample) / SMOOTHING, Ordering::Relaxed);
    }
}

/// A range, if the page cache has all of it. Errors are left to the ordinary read.
#[cfg(target_os = "linux")]
fn read_cached(file: &File, range: &Range<u64>) -> Option<Bytes> {
    use rustix::io::{ReadWriteFlags, preadv2};
    let mut out = vec![0; usize::try_from(range.end.checked_sub(range.start)?).ok()?];
    let read = preadv2(file, &mut [io::IoSliceMut::new(&mut out)], range.start, ReadWriteFlags::NOWAIT).ok()?;
    (read > 0 && read == out.len()).then(|| out.into())
}

#[cfg(not(target_os = "linux"))]
fn read_cached(_: &File, _: &Range<u64>) -> Option<Bytes> {
    None
}

/// Asks the kernel to load the ranges into the page cache, without waiting for them.
#[cfg(target_os = "linux")]
fn start_reading(file: &File, ranges: &[Range<u64>]) {
    use rustix::fs::{Advice, fadvise};
    for range in ranges {
        if let Some(length) = std::num::NonZeroU64::new(range.end.saturating_sub(range.start)) {
            // Only a hint: the read itself reports errors.
            let _ = fadvise(file, range.start, Some(length), Advice::WillNeed);
        }
    }
}

#[cfg(not(target_os = "linux"))]
fn start_reading(_: &File, _: &[Range<u64>]) {}

fn read_ranges(file: &File, ranges: &[Range<u64>]) -> io::Result<Vec<Bytes>> {
    let size = file.metadata()?.len();
    ranges.iter().map(|range| read_range(file, size, range)).collect()
}

fn read_range(file: &File, size: u64, range: &Range<u64>) -> io::Result<Bytes> {
    if range.start >= size || range.end <= range.start {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("bytes {} to {} of {size}", range.start, range.end)));
    }
    let length = usize::try_from(range.end.min(size) - range.start).map_err(io::Error::other)?;
    let mut out = Vec::with_capacity(length);
    // The standard library would fill the memory first, and ask for it in several pieces.
    while out.len() < length {
        let offset = range.start + out.len() as u64;
        if retry_on_intr(|| pread(file, spare_capacity(&mut out), offset))? == 0 {
            break;
        }
    }
    out.truncate(length);
    Ok(out.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_disk_is_read_on_other_threads_until_it_is_fast_again() {
        let (file, reader) = (tempfile::NamedTempFile::new().unwrap(), RangeReader::default());
        std::fs::write(file.path(), "0123456789").unwrap();
        reader.record(Duration::from_secs(1));
        assert!(reader.is_fast(), "one slow read is not enough");
        for (took, is_fast) in [(Duration::from_millis(1), false), (Duration::from_micros(100), true), (Duration::ZERO, true)] {
            (0..200).for_each(|_| reader.record(took));
            assert_eq!(reader.is_fast(), is_fast);
            assert_eq!(reader.read(file.path().to_owned(), &[1..3, 8..20]).await.unwrap(), ["12", "89"]);
            assert_eq!(reader.read(file.path().to_owned(), &[1..3, 8..10]).await.unwrap(), ["12", "89"]);
            let missing = reader.read(file.path().with_extension("missing"), &[1..3, 8..20]).await;
            assert_eq!(missing.unwrap_err().kind(), io::ErrorKind::NotFound);
        }
    }
}
