mod open_files;
mod read;
mod staging;

use crate::{Error, Result};
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMode, PutMultipartOptions, PutOptions,
    PutPayload, PutResult, RenameOptions, UploadPart,
};
use read::RangeReader;
use staging::StagingFile;
use std::fmt;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

type StoreResult<T> = object_store::Result<T>;

/// A local folder as an object store whose puts are on disk when they return.
///
/// `LocalFileSystem` does not fsync. Here an object is written beside its place, fsynced, linked
/// (create-if-absent) or renamed (overwrite) into place, and its folders are fsynced: after a power
/// loss an object is there whole or not at all.
///
/// `list` also deletes the staging files that killed writers have left under its prefix. Garbage collection lists a folder before
/// it empties it, so these files go with the objects.
#[derive(Clone, Debug)]
pub struct DurableLocal {
    inner: Arc<LocalFileSystem>,
    root: PathBuf,
    reader: RangeReader,
    is_cached: bool,
}

impl DurableLocal {
    /// Opens a folder, made if absent.
    ///
    /// # Errors
    /// `Unavailable`, naming the folder.
    pub fn open(root: &std::path::Path) -> Result<Self> {
        let wrong =
            |e: &dyn fmt::Display| Error::unavailable(format!("cannot open the folder '{}' as an object store: {e}", root.display()));
        fs::create_dir_all(root).map_err(|e| wrong(&e))?;
        let root = root.canonicalize().map_err(|e| wrong(&e))?;
        let inner = LocalFileSystem::new_with_prefix(&root).map_err(|e| wrong(&e))?;
        Ok(Self { inner: Arc::new(inner), root, reader: RangeReader::default(), is_cached: true })
    }

    /// The same folder for bulk copies: large objects reach the disk in small steps, and displace nothing from the page cache.
    #[must_use]
    pub fn uncached(self) -> Self {
        Self { is_cached: false, ..self }
    }

    fn put_blocking(&self, location: &Path, payload: &PutPayload, mode: &PutMode) -> StoreResult<PutResult> {
        let place = self.inner.path_to_filesystem(location)?;
        let io = |e: io::Error| generic(location, e);
        // A drop is acknowledged only after a metadata checkpoint, which may be large.
        if !location.as_ref().starts_with("cluster/") {
            super::free_space::check_room(&self.root, payload.content_length()).map_err(io)?;
        }
        let staged = self.stage(&place).map_err(io)?;
        staged.write_at(0, payload).and_then(|()| staged.sync()).map_err(io)?;
        match mode {
            PutMode::Create => fs::hard_link(staged.path(), &place).map_err(|e| match e.kind() {
                io::ErrorKind::AlreadyExists => object_store::Error::AlreadyExists { path: location.to_string(), source: e.into() },
                _ => io(e),
            })?,
            PutMode::Overwrite => fs::rename(staged.path(), &place).map_err(io)?,
            PutMode::Update(_) => {
                let (operation, implementer) = ("conditional update".into(), "DurableLocal".into());
                return Err(object_store::Error::NotImplemented { operation, implementer });
            }
        }
        drop(staged);
        place.parent().map_or(Ok(()), sync_folder).map_err(io)?;
        Ok(PutResult { e_tag: None, version: None })
    }

    /// Creates a staging file for the object at `place`, and its folder if that is missing.
    fn stage(&self, place: &std::path::Path) -> io::Result<StagingFile> {
        self.make_folder(place.parent().unwrap_or(&self.root))?;
        StagingFile::create(place)
    }

    /// Makes a folder and the missing ones above it, each durable in its parent.
    fn make_folder(&self, folder: &std::path::Path) -> io::Result<()> {
        if folder.is_dir() {
            return Ok(());
        }
        if let Some(parent) = folder.parent().filter(|p| p.starts_with(&self.root)) {
            self.make_folder(parent)?;
        }
        match fs::create_dir(folder) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => Err(e),
            _ => folder.parent().map_or(Ok(()), sync_folder),
        }
    }
}

/// Runs file I/O for one object on a blocking thread.
async fn blocking<T: Send + 'static>(location: &Path, work: impl FnOnce() -> io::Result<T> + Send + 'static) -> StoreResult<T> {
    tokio::task::spawn_blocking(work).await.map_err(|e| generic(location, e))?.map_err(|e| generic(location, e))
}

fn sync_folder(folder: &std::path::Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

fn generic(location: &Path, e: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> object_store::Error {
    let source: Box<dyn std::error::Error + Send + Sync> = e.into();
    object_store::Error::Generic { store: "DurableLocal", source: format!("{location}: {source}").into() }
}

impl fmt::Display for DurableLocal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.root.display())
    }
}

#[async_trait]
impl ObjectStore for DurableLocal {
    async fn put_opts(&self, location: &Path, payload: PutPayload, opts: PutOptions) -> StoreResult<PutResult> {
        let (this, at) = (self.clone(), location.clone());
        tokio::task::spawn_blocking(move || this.put_blocking(&at, &payload, &opts.mode)).await.map_err(|e| generic(location, e))?
    }

    async fn put_multipart_opts(&self, location: &Path, _opts: PutMultipartOptions) -> StoreResult<Box<dyn MultipartUpload>> {
        let place = self.inner.path_to_filesystem(location)?;
        let (this, at) = (self.clone(), place.clone());
        let staged = blocking(location, move || this.stage(&at)).await?;
        Ok(Box::new(DurableUpload {
            staged: Some(Arc::new(staged)),
            offset: 0,
            place,
            location: location.clone(),
            is_cached: self.is_cached,
        }))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> StoreResult<GetResult> {
        self.inner.get_opts(location, options).await
    }

    async fn get_ranges(&self, location: &Path, ranges: &[Range<u64>]) -> StoreResult<Vec<Bytes>> {
        // The general conversion goes through a URL, which takes as long as a read from the page cache.
        let name: &str = location.as_ref();
        let is_plain = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'/' | b'-'));
        let place = if is_plain { self.root.join(name) } else { self.inner.path_to_filesystem(location)? };
        self.reader.read(place, ranges).await.map_err(|e| match e.kind() {
            io::ErrorKind::NotFound => object_store::Error::NotFound { path: location.to_string(), source: e.into() },
            _ => generic(location, e),
        })
    }

    fn delete_stream(&self, locations: BoxStream<'static, StoreResult<Path>>) -> BoxStream<'static, StoreResult<Path>> {
        self.inner.delete_stream(locations)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, StoreResult<ObjectMeta>> {
        let (this, prefix) = (self.clone(), prefix.cloned());
        let listing = async move {
            let folder = match &prefix {
                Some(prefix) if prefix.filename().is_some() => this.inner.path_to_filesystem(prefix).ok(),
                _ => Some(this.root.clone()),
            };
            if let Some(folder) = folder {
                // The listing does not depend on the outcome.
                let _ = tokio::task::spawn_blocking(move || staging::remove_abandoned(&folder)).await;
            }
            this.inner.list(prefix.as_ref())
        };
        stream::once(listing).flatten().boxed()
    }

    fn list_with_offset(&self, prefix: Option<&Path>, offset: &Path) -> BoxStream<'static, StoreResult<ObjectMeta>> {
        self.inner.list_with_offset(prefix, offset)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> StoreResult<ListResult> {
        self.inner.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> StoreResult<()> {
        self.inner.copy_opts(from, to, options).await
    }

    async fn rename_opts(&self, from: &Path, to: &Path, options: RenameOptions) -> StoreResult<()> {
        self.inner.rename_opts(from, to, options).await
    }
}

#[derive(Debug)]
struct DurableUpload {
    /// `None` once the upload is completed or aborted.
    staged: Option<Arc<StagingFile>>,
    /// Where the next part starts.
    offset: u64,
    place: PathBuf,
    location: Path,
    is_cached: bool,
}

fn upload_ended(location: &Path) -> object_store::Error {
    generic(location, "the upload is already completed or aborted")
}

#[async_trait]
impl MultipartUpload for DurableUpload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let (staged, offset, location) = (self.staged.clone(), self.offset, self.location.clone());
        let is_cached = self.is_cached;
        self.offset += data.content_length() as u64;
        Box::pin(async move {
            let Some(staged) = staged else { return Err(upload_ended(&location)) };
            // Syncing each part keeps the final sync short, which would otherwise delay the WAL's syncs on the same disk.
            let write = move || {
                super::free_space::check_room(staged.path(), data.content_length())?;
                if is_cached { staged.write_at(offset, &data).and_then(|()| staged.sync()) } else { staged.write_through(offset, &data) }
            };
            blocking(&location, write).await
        })
    }

    async fn complete(&mut self) -> StoreResult<PutResult> {
        let staged = self.staged.take().ok_or_else(|| upload_ended(&self.location))?;
        let place = self.place.clone();
        let publish = move || -> io::Result<()> {
            staged.sync()?;
            fs::rename(staged.path(), &place)?;
            place.parent().map_or(Ok(()), sync_folder)
        };
        blocking(&self.location, publish).await?;
        Ok(PutResult { e_tag: None, version: None })
    }

    async fn abort(&mut self) -> StoreResult<()> {
        let staged = self.staged.take().ok_or_else(|| upload_ended(&self.location))?;
        blocking(&self.location, move || fs::remove_file(staged.path())).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::ObjectStoreExt;

    #[tokio::test]
    async fn create_is_exclusive_and_overwrite_replaces() {
        let dir = tempfile::tempdir().unwrap();
        let store = DurableLocal::open(dir.path()).unwrap();
        let at = Path::from("a/b/c");
        let create = || PutOptions { mode: PutMode::Create, ..Default::default() };
        store.put_opts(&at, "one".into(), create()).await.unwrap();
        let second = store.put_opts(&at, "two".into(), create()).await.unwrap_err();
        assert!(matches!(second, object_store::Error::AlreadyExists { .. }), "{second}");
        assert_eq!(store.get(&at).await.unwrap().bytes().await.unwrap(), "one");
        store.put(&at, "three".into()).await.unwrap();
        assert_eq!(store.get(&at).await.unwrap().bytes().await.unwrap(), "three");
        let files = fs::read_dir(dir.path().join("a/b")).unwrap().count();
        assert_eq!(files, 1, "no staging file stays");
    }

    #[tokio::test]
    async fn a_listing_deletes_abandoned_staging_files_but_not_an_upload_in_progress() {
        let dir = tempfile::tempdir().unwrap();
        let store = DurableLocal::open(dir.path()).unwrap();
        let at = Path::from("a/b/live");
        let mut upload = store.put_multipart(&at).await.unwrap();
        let (first, second) = (upload.put_part("one".into()), upload.put_part("two".into()));
        second.await.unwrap();
        for prefix in [None, Some(Path::default()), Some(Path::from("a")), Some(Path::from("a/b"))] {
            let abandoned = dir.path().join("a/b/dead.staging#17");
            fs::write(&abandoned, "half an object").unwrap();
            assert_eq!(store.list(prefix.as_ref()).count().await, 0, "{prefix:?}");
            assert!(!abandoned.exists(), "{prefix:?}");
        }
        first.await.unwrap();
        upload.complete().await.unwrap();
        assert_eq!(store.get(&at).await.unwrap().bytes().await.unwrap(), "onetwo");
        assert_eq!(fs::read_dir(dir.path().join("a/b")).unwrap().count(), 1);
    }

    #[tokio::test]
    async fn aborted_and_dropped_uploads_leave_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let store = DurableLocal::open(dir.path()).unwrap();
        let at = Path::from("a");
        let mut aborted = store.put_multipart(&at).await.unwrap();
        aborted.put_part("one".into()).await.unwrap();
        aborted.abort().await.unwrap();
        assert!(aborted.complete().await.is_err());
        drop(store.put_multipart(&at).await.unwrap());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn writers_with_the_same_process_id_do_not_share_a_staging_file() {
        let dir = tempfile::tempdir().unwrap();
        for round in 0..50 {
            let at = Path::from(round.to_string());
            let create = async |text: &'static str| {
                let store = DurableLocal::open(dir.path()).unwrap();
                store.put_opts(&at, text.into(), PutMode::Create.into()).await.map(|_| text)
            };
            let winner = match tokio::join!(create("one"), create("two")) {
                (Ok(winner), Err(object_store::Error::AlreadyExists { .. }))
                | (Err(object_store::Error::AlreadyExists { .. }), Ok(winner)) => winner,
                other => panic!("round {round}: {other:?}"),
            };
            assert_eq!(fs::read_to_string(dir.path().join(at.as_ref())).unwrap(), winner);
        }
    }

    #[tokio::test]
    async fn ranges_are_what_lies_there() {
        let dir = tempfile::tempdir().unwrap();
        let store = DurableLocal::open(dir.path()).unwrap();
        let at = Path::from("a/b");
        let data: Vec<u8> = (0..100_000u32).map(|i| (i % 251) as u8).collect();
        store.put(&at, data.clone().into()).await.unwrap();
        let ranges = [0..1, 7..70_000, 99_999..100_000, 3..5];
        let read = store.get_ranges(&at, &ranges).await.unwrap();
        for (range, read) in ranges.iter().zip(&read) {
            assert_eq!(*read, data[range.start as usize..range.end as usize]);
        }
        let over = store.get_ranges(&at, std::slice::from_ref(&(99_990..100_010))).await.unwrap();
        assert_eq!(over, [data[99_990..].to_vec()], "cut short where the object ends");
        assert!(store.get_ranges(&at, std::slice::from_ref(&(100_000..100_001))).await.is_err(), "behind the end");
        let missing = store.get_ranges(&Path::from("a/c"), &ranges).await.unwrap_err();
        assert!(matches!(missing, object_store::Error::NotFound { .. }), "{missing}");
    }
}
