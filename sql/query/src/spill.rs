//! Spill files: where sorts, joins and aggregates write what exceeds their memory.
//!
//! A spill file has no name in its folder (`O_TMPFILE`, or unlinked at once). The kernel frees it when its last descriptor closes,
//! also if the process is killed. Processes can therefore share a folder, and there is nothing to clean up.

use bytes::Bytes;
use bytesize::ByteSize;
use common::{Error, Result};
use datafusion::error::{DataFusionError, Result as DataFusionResult};
use datafusion::execution::disk_manager::DiskManagerBuilder;
use datafusion::execution::{SpillFile, SpillWriter, TempFileFactory};
use futures::{Stream, stream};
use parking_lot::Mutex;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The variables by which a worker inherits the settings.
const DIR_VARIABLE: &str = "STELE_SPILL_DIR";
const BYTES_VARIABLE: &str = "STELE_SPILL_BYTES";
/// The limit in a process that was not configured.
const DEFAULT_MAX_BYTES: u64 = 100 << 30;
/// Bytes of one read from a spill file.
const READ_BYTES: usize = 128 << 10;
/// Spill files that a sort merges at once. Without a limit, one merge would take all free memory.
const MERGE_FAN_IN: usize = 16;
/// When a query that ran out of disk space may be retried. With more free memory it may spill less.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The settings of this process. Held only to replace or copy them.
static SETTINGS: Mutex<Option<Settings>> = Mutex::new(None);

#[derive(Clone, Debug)]
struct Settings {
    dir: PathBuf,
    max_bytes: u64,
}

impl Settings {
    fn current() -> Self {
        SETTINGS.lock().clone().unwrap_or_else(|| Self { dir: std::env::temp_dir(), max_bytes: DEFAULT_MAX_BYTES })
    }

    fn checked(dir: Option<&Path>, max_bytes: u64) -> Result<Self> {
        let folder = dir.map_or_else(std::env::temp_dir, Path::to_owned);
        if let Err(e) = tempfile::tempfile_in(&folder).and_then(|mut file| file.write_all(b"probe")) {
            let shown = folder.display();
            if dir.is_some() {
                return Err(Error::invalid(format!("cannot write to spill_dir '{shown}': {e}: name an existing, writable folder")));
            }
            tracing::warn!("cannot write to the temporary folder '{shown}': {e}: queries and runs that spill will fail; set spill_dir");
        }
        Ok(Self { dir: folder, max_bytes })
    }
}

/// Checks and sets the spill folder of this process and of its workers, and the bytes that one query or run may spill.
///
/// Call it before a session template is created. Without `dir`, the system's temporary folder is used.
///
/// # Errors
/// `InvalidArgument` if `dir` is missing or not writable. An unwritable temporary folder is only logged.
pub fn configure(dir: Option<&Path>, max_bytes: u64) -> Result<()> {
    let settings = Settings::checked(dir, max_bytes)?;
    *SETTINGS.lock() = Some(settings);
    Ok(())
}

/// In a worker, adopts the settings of the process that started it.
pub fn inherit() {
    let max_bytes = std::env::var(BYTES_VARIABLE).ok().and_then(|text| text.parse().ok());
    if let (Some(dir), Some(max_bytes)) = (std::env::var_os(DIR_VARIABLE), max_bytes) {
        *SETTINGS.lock() = Some(Settings { dir: dir.into(), max_bytes });
    }
}

/// The environment variables that [`inherit`] reads.
pub(crate) fn variables() -> [(&'static str, OsString); 2] {
    let Settings { dir, max_bytes } = Settings::current();
    [(DIR_VARIABLE, dir.into_os_string()), (BYTES_VARIABLE, max_bytes.to_string().into())]
}

/// A disk manager whose files together stay within this process's limit.
pub(crate) fn disk_manager() -> DiskManagerBuilder {
    DiskManagerBuilder::default()
        .with_temp_file_factory(Arc::new(Factory::new(Settings::current())))
        .with_max_spill_merge_fan_in(MERGE_FAN_IN)
}

/// The disk space of one disk manager.
struct Quota {
    settings: Settings,
    used: AtomicU64,
}

impl Quota {
    fn reserve(&self, bytes: u64) -> Result<()> {
        let grown = |used: u64| used.checked_add(bytes).filter(|total| *total <= self.settings.max_bytes);
        self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, grown).map(drop).map_err(|_| {
            let limit = ByteSize::b(self.settings.max_bytes).display().iec();
            Error::exhausted(format!("the query spills more than {limit} to disk: make it smaller, or raise spill_bytes"), RETRY_AFTER)
        })
    }

    fn failed(&self, error: &io::Error) -> Error {
        let dir = self.settings.dir.display();
        Error::exhausted(format!("cannot spill to '{dir}': {error}: set spill_dir to a writable folder with free space"), RETRY_AFTER)
    }
}

struct Factory(Arc<Quota>);

impl Factory {
    fn new(settings: Settings) -> Self {
        Self(Arc::new(Quota { settings, used: AtomicU64::new(0) }))
    }
}

impl TempFileFactory for Factory {
    fn create_temp_file(&self, _description: &str) -> DataFusionResult<Arc<dyn SpillFile>> {
        let file = tempfile::tempfile_in(&self.0.settings.dir).map_err(|e| DataFusionError::External(Box::new(self.0.failed(&e))))?;
        Ok(Arc::new(Handle(Arc::new(UnnamedFile { file, length: AtomicU64::new(0), quota: self.0.clone() }))))
    }
}

/// A spill file. Dropping it frees its disk space and its share of the quota.
struct UnnamedFile {
    file: File,
    length: AtomicU64,
    quota: Arc<Quota>,
}

impl UnnamedFile {
    /// The bytes from `offset` on, [`READ_BYTES`] at most. Empty at the end of the file.
    fn read_chunk(&self, offset: u64) -> io::Result<Bytes> {
        let mut chunk = vec![0; READ_BYTES];
        let length = self.file.read_at(&mut chunk, offset)?;
        chunk.truncate(length);
        Ok(chunk.into())
    }
}

impl Drop for UnnamedFile {
    fn drop(&mut self) {
        self.quota.used.fetch_sub(*self.length.get_mut(), Ordering::Relaxed);
    }
}

/// A reference to a spill file. Its writer and its readers use explicit offsets, so they do not disturb each other.
struct Handle(Arc<UnnamedFile>);

impl SpillFile for Handle {
    fn size(&self) -> Option<u64> {
        Some(self.0.length.load(Ordering::Relaxed))
    }

    fn read_stream(&self) -> DataFusionResult<Pin<Box<dyn Stream<Item = DataFusionResult<Bytes>> + Send>>> {
        Ok(Box::pin(stream::try_unfold((self.0.clone(), 0), next_chunk)))
    }

    fn open_writer(&self) -> DataFusionResult<Box<dyn SpillWriter>> {
        Ok(Box::new(Self(self.0.clone())))
    }
}

/// A file and an offset in it.
type Position = (Arc<UnnamedFile>, u64);

/// The chunk at a position and the position after it; `None` at the end of the file.
///
/// It reads on the operator's thread, as writes do. A worker near its memory limit could not start a blocking thread.
async fn next_chunk((file, offset): Position) -> DataFusionResult<Option<(Bytes, Position)>> {
    tokio::task::coop::consume_budget().await;
    let chunk = file.read_chunk(offset).map_err(DataFusionError::IoError)?;
    let end = offset + chunk.len() as u64;
    Ok((end > offset).then_some((chunk, (file, end))))
}

impl Write for Handle {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let UnnamedFile { file, length, quota } = &*self.0;
        quota.reserve(bytes.len() as u64).map_err(io::Error::other)?;
        let offset = length.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        file.write_all_at(bytes, offset).map_err(|e| io::Error::other(quota.failed(&e)))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SpillWriter for Handle {
    fn finish(&mut self) -> DataFusionResult<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::from_datafusion;
    use common::ErrorKind;
    use datafusion::arrow::error::ArrowError;
    use futures::TryStreamExt;

    fn factory(dir: &Path, max_bytes: u64) -> Factory {
        Factory::new(Settings::checked(Some(dir), max_bytes).unwrap())
    }

    #[test]
    fn a_missing_folder_is_refused_by_the_name_of_its_setting() {
        let dir = tempfile::tempdir().unwrap();
        let error = Settings::checked(Some(&dir.path().join("missing")), 1).unwrap_err();
        assert!(error.message.contains("spill_dir") && error.message.contains("missing"), "{error}");
    }

    #[tokio::test]
    async fn a_file_has_no_name_and_can_be_read_while_it_is_written() {
        let dir = tempfile::tempdir().unwrap();
        let file = factory(dir.path(), 1 << 20).create_temp_file("test").unwrap();
        let bytes: Vec<u8> = (0..2 * READ_BYTES + 7).map(|n| (n % 251) as u8).collect();
        let (mut writer, mut reader) = (file.open_writer().unwrap(), file.read_stream().unwrap());
        writer.write_all(&bytes[..5]).unwrap();
        assert_eq!(reader.try_next().await.unwrap().unwrap().to_vec(), bytes[..5].to_vec());
        writer.write_all(&bytes[5..]).unwrap();
        assert_eq!(file.size(), Some(bytes.len() as u64));
        let rest: Vec<Bytes> = reader.try_collect().await.unwrap();
        assert_eq!(rest.concat(), bytes[5..].to_vec());
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn files_share_the_limit_until_they_are_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let factory = factory(dir.path(), 100);
        let writer = || factory.create_temp_file("test").unwrap().open_writer().unwrap();
        let (mut first, mut second) = (writer(), writer());
        first.write_all(&[0; 60]).unwrap();
        let error = from_datafusion(&ArrowError::from(second.write_all(&[0; 60]).unwrap_err()).into());
        assert!(error.kind == ErrorKind::ResourceExhausted && error.message.contains("raise spill_bytes"), "{error}");
        drop(first);
        second.write_all(&[0; 100]).unwrap();
    }
}
