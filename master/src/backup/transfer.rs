//! Copying objects from store to store: streamed, verified on the way, and whole at the target or not at all.

use super::table::BackupObject;
use bytes::Bytes;
use common::ids::TabletId;
use common::objects::SstableName;
use common::store::{AbortOnDrop, SharedStore, delete_objects, failed};
use common::{Error, ErrorKind, Result};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectStoreExt, PutPayload, WriteMultipart};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use storage::format::{Manifest, names};
use storage::inspect::verified_chunks;
use storage::procedures::{RenamedEnd, newest_manifest};
use tokio::time::Instant;

/// Objects that are copied concurrently. Each copy buffers about three parts.
pub(super) const MAX_CONCURRENT_COPIES: usize = 4;
/// Bytes of an uploaded part. S3 wants at least 5 MiB, and at most 10,000 parts.
const PART_BYTES: usize = 8 << 20;
/// Bytes of one read.
const READ_BYTES: u64 = 4 << 20;

type Chunks = BoxStream<'static, Result<Bytes>>;

/// The pace and the progress of one backup, restore or verification.
pub struct Progress {
    bytes_per_second: u64,
    report: Box<dyn Fn(String) -> Result<()> + Send + Sync>,
    /// Never held across an await.
    counts: Mutex<Counts>,
}

#[derive(Default)]
struct Counts {
    done: usize,
    expected: usize,
    bytes: u64,
    /// When the bytes so far are within the rate.
    paid_at: Option<Instant>,
}

impl Progress {
    /// `bytes_per_second` is 0 for no limit. `report` receives a text after each chunk, and its error ends the work.
    pub fn new(bytes_per_second: u64, report: impl Fn(String) -> Result<()> + Send + Sync + 'static) -> Self {
        Self { bytes_per_second, report: Box::new(report), counts: Mutex::default() }
    }

    pub(super) fn expect(&self, objects: usize) {
        self.counts.lock().expected += objects;
    }

    fn update(&self, change: impl FnOnce(&mut Counts)) -> Result<()> {
        let text = {
            let mut counts = self.counts.lock();
            change(&mut counts);
            format!("{} of {} objects, {} bytes", counts.done, counts.expected, counts.bytes)
        };
        (self.report)(text)
    }

    async fn admit(&self, bytes: usize) -> Result<()> {
        self.update(|counts| counts.bytes += bytes as u64)?;
        if self.bytes_per_second == 0 {
            return Ok(());
        }
        let until = {
            let (mut counts, now) = (self.counts.lock(), Instant::now());
            let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
            let until = counts.paid_at.map_or(now, |paid_at| paid_at.max(now)) + cost;
            counts.paid_at = Some(until);
            until
        };
        tokio::time::sleep_until(until).await;
        Ok(())
    }

    fn object_done(&self) -> Result<()> {
        self.update(|counts| counts.done += 1)
    }
}

/// An SSTable of the cluster that a backup needs.
#[derive(Clone, Debug)]
pub struct SstableCopy {
    /// Its name.
    pub name: SstableName,
    /// Its size.
    pub size: u64,
    /// The path of its copy.
    pub path: String,
    /// Whether an interrupted attempt may have made that copy.
    pub may_exist: bool,
}

/// Copies SSTables of the cluster, and verifies every page on the way. An existing copy is verified instead.
///
/// # Errors
/// `Corrupt`, naming a missing or damaged SSTable; `Unavailable`: it can be repeated.
pub async fn copy_sstables(
    from: &SharedStore,
    to: &SharedStore,
    copies: Vec<SstableCopy>,
    progress: &Progress,
) -> Result<BTreeMap<SstableName, BackupObject>> {
    progress.expect(copies.len());
    let copy = |sstable: SstableCopy| async move { copy_sstable(from, to, &sstable, progress).await.map(|object| (sstable.name, object)) };
    stream::iter(copies).map(copy).buffer_unordered(MAX_CONCURRENT_COPIES).try_collect().await
}

/// As [`copy_sstables`], but a damaged SSTable does not end the work. Its entry is the error.
pub(super) async fn copy_intact_sstables(
    from: &SharedStore,
    to: &SharedStore,
    copies: Vec<SstableCopy>,
    progress: &Progress,
) -> Result<Vec<(SstableName, Result<BackupObject>)>> {
    progress.expect(copies.len());
    let copy = |sstable: SstableCopy| async move {
        match copy_sstable(from, to, &sstable, progress).await {
            Err(e) if e.kind != ErrorKind::Corrupt => Err(e),
            outcome => Ok((sstable.name, outcome)),
        }
    };
    stream::iter(copies).map(copy).buffer_unordered(MAX_CONCURRENT_COPIES).try_collect().await
}

/// Writes the copy of an SSTable back to the cluster's store, unless the original verifies. Returns whether it has written.
pub(super) async fn put_back(
    from: &SharedStore,
    to: &SharedStore,
    tablet: TabletId,
    copy: &SstableCopy,
    progress: &Progress,
) -> Result<bool> {
    let (name, size, path) = (copy.name, copy.size, names::sstable(&copy.name));
    match checksum(verified_chunks(to, &path, name, size), progress).await {
        Err(e) if e.kind == ErrorKind::Corrupt => {}
        verified => return verified.map(|_| false),
    }
    // An erasure may delete the SSTable during the copy. This last chunk then fails the upload.
    let store = to.clone();
    let still_live = stream::once(async move {
        let is_live = newest_manifest(&store, tablet).await?.is_some_and(|manifest| manifest.sstables.iter().any(|live| live.name == name));
        if is_live { Ok(Bytes::new()) } else { Err(Error::refused(format!("object '{}' was replaced meanwhile", name.path()))) }
    });
    let chunks = verified_chunks(from, &Path::from(copy.path.as_str()), name, size).chain(still_live).boxed();
    upload(chunks, Target { store: to, path, size, end: None }, None, progress).await.map(|_| true)
}

async fn copy_sstable(from: &SharedStore, to: &SharedStore, sstable: &SstableCopy, progress: &Progress) -> Result<BackupObject> {
    let (name, size, path) = (sstable.name, sstable.size, Path::from(sstable.path.as_str()));
    let mut crc32c = None;
    if sstable.may_exist && size_of(to, &path).await? == Some(size) {
        crc32c = match checksum(verified_chunks(to, &path, name, size), progress).await {
            Err(e) if e.kind == ErrorKind::Corrupt => None,
            read => Some(read?),
        };
    }
    let crc32c = match crc32c {
        Some(known) => known,
        None => {
            upload(verified_chunks(from, &names::sstable(&name), name, size), Target { store: to, path, size, end: None }, None, progress)
                .await?
        }
    };
    progress.object_done()?;
    Ok(BackupObject { path: sstable.path.clone(), size, crc32c, content: None })
}

/// Copies SSTables of a backup to these paths. A copy that has its size was verified before it was written.
pub(super) async fn restore_sstables(
    from: &SharedStore,
    to: &SharedStore,
    copies: Vec<(BackupObject, Path)>,
    progress: &Progress,
) -> Result<()> {
    progress.expect(copies.len());
    let copy = |(object, path): (BackupObject, Path)| async move {
        restore(&source(from, &object).await?, &object, Target { store: to, path, size: object.size, end: None }, progress).await
    };
    stream::iter(copies).map(copy).buffer_unordered(MAX_CONCURRENT_COPIES).try_collect().await
}

/// Copies SSTables of a backup, each from its old name to a new one. Returns the new name and size for each old name.
///
/// # Errors
/// `Corrupt`, naming a missing or damaged object; `Unavailable`: it can be repeated.
pub async fn restore_renamed(
    from: &SharedStore,
    to: &SharedStore,
    copies: Vec<(BackupObject, SstableName, SstableName)>,
    progress: &Progress,
) -> Result<BTreeMap<SstableName, (SstableName, u64)>> {
    progress.expect(copies.len());
    let copy = |(object, old, new): (BackupObject, SstableName, SstableName)| async move {
        let from = &source(from, &object).await?;
        check_size(from, &object).await?;
        let end = RenamedEnd::read(from, &Path::from(object.path.as_str()), object.size, old, new).await?;
        let size = end.size();
        restore(from, &object, Target { store: to, path: names::sstable(&new), size, end: Some(end) }, progress).await?;
        Ok::<_, Error>((old, (new, size)))
    };
    stream::iter(copies).map(copy).buffer_unordered(MAX_CONCURRENT_COPIES).try_collect().await
}

/// The store that has an object of the backup in `store`.
async fn source(store: &SharedStore, object: &BackupObject) -> Result<SharedStore> {
    let Some(content) = &object.content else { return Ok(store.clone()) };
    let (memory, path) = (object_store::memory::InMemory::new(), Path::from(object.path.as_str()));
    memory.put(&path, content.clone().into()).await.map_err(|e| failed("create", &path, &e))?;
    Ok(std::sync::Arc::new(memory))
}

async fn restore(from: &SharedStore, object: &BackupObject, target: Target<'_>, progress: &Progress) -> Result<()> {
    if size_of(target.store, &target.path).await? != Some(target.size) {
        check_size(from, object).await?;
        upload(chunks(from, object), target, Some(object), progress).await?;
    }
    progress.object_done()
}

/// Reads an object of a backup, and compares it with what was noted of it.
pub(super) async fn check(store: &SharedStore, object: &BackupObject, progress: &Progress) -> Result<()> {
    let read = async {
        check_size(store, object).await?;
        compare(object, checksum(chunks(store, object), progress).await?)
    };
    let outcome = read.await;
    progress.object_done().and(outcome)
}

/// Reads a manifest of a backup.
///
/// # Errors
/// `Corrupt` if it is missing or damaged; `Unavailable`.
pub async fn read_manifest(store: &SharedStore, object: &BackupObject) -> Result<Manifest> {
    let store = &source(store, object).await?;
    let bytes = common::store::get_opt(store, &Path::from(object.path.as_str())).await?.ok_or_else(|| missing(object))?;
    compare(object, crc32c::crc32c(&bytes))?;
    Manifest::decode(&bytes).map_err(|e| e.context(format!("object '{}'", object.path)))
}

fn missing(object: &BackupObject) -> Error {
    Error::corrupt(format!("object '{}' does not exist", object.path))
}

fn compare(object: &BackupObject, found: u32) -> Result<()> {
    if found == object.crc32c {
        return Ok(());
    }
    Err(Error::corrupt(format!("object '{}' is damaged: its checksum is {found:08x}, not {:08x}", object.path, object.crc32c)))
}

async fn check_size(store: &SharedStore, object: &BackupObject) -> Result<()> {
    match size_of(store, &Path::from(object.path.as_str())).await? {
        None => Err(missing(object)),
        Some(size) if size == object.size => Ok(()),
        Some(size) => Err(Error::corrupt(format!("object '{}' is damaged: it has {size} bytes, not {}", object.path, object.size))),
    }
}

async fn size_of(store: &SharedStore, path: &Path) -> Result<Option<u64>> {
    match store.head(path).await {
        Ok(meta) => Ok(Some(meta.size)),
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        Err(e) => Err(failed("look up", path, &e)),
    }
}

/// Ranged reads, so that no connection stays open while the rate limit holds a copy back.
fn chunks(store: &SharedStore, object: &BackupObject) -> Chunks {
    let (store, path, size) = (store.clone(), Path::from(object.path.as_str()), object.size);
    let read = move |index: u64| {
        let (store, path, start) = (store.clone(), path.clone(), index * READ_BYTES);
        async move { store.get_range(&path, start..size.min(start + READ_BYTES)).await.map_err(|e| failed("read", &path, &e)) }
    };
    stream::iter(0..size.div_ceil(READ_BYTES)).then(read).boxed()
}

async fn checksum(mut chunks: Chunks, progress: &Progress) -> Result<u32> {
    let mut sum = 0;
    while let Some(chunk) = chunks.try_next().await? {
        sum = crc32c::crc32c_append(sum, &chunk);
        progress.admit(chunk.len()).await?;
    }
    Ok(sum)
}

/// The object that a copy writes.
struct Target<'a> {
    store: &'a SharedStore,
    path: Path,
    size: u64,
    /// What it has instead of the original's end.
    end: Option<RenamedEnd>,
}

/// Where the chunks of a copy go. A small object takes one request instead of three.
enum Sink {
    Whole(Vec<Bytes>),
    Parts(WriteMultipart),
}

impl Sink {
    async fn put(&mut self, chunk: Bytes) -> object_store::Result<()> {
        match self {
            Self::Whole(chunks) => chunks.push(chunk),
            Self::Parts(upload) => {
                upload.wait_for_capacity(2).await?;
                upload.put(chunk);
            }
        }
        Ok(())
    }
}

/// Writes the target, unless the chunks fail or differ from `expected`. Returns their checksum.
async fn upload(chunks: Chunks, target: Target<'_>, expected: Option<&BackupObject>, progress: &Progress) -> Result<u32> {
    let unwritten = |e: object_store::Error| failed("create", &target.path, &e);
    let mut sink = match target.size <= PART_BYTES as u64 {
        true => Sink::Whole(Vec::new()),
        false => {
            // The failure of another copy, a cancellation and the loss of leadership drop this one.
            let parts = AbortOnDrop::boxed(target.store.put_multipart(&target.path).await.map_err(unwritten)?);
            Sink::Parts(WriteMultipart::new_with_chunk_size(parts, PART_BYTES))
        }
    };
    let sent = send(chunks, &mut sink, &target, progress)
        .await
        .and_then(|sum| expected.map_or(Ok(()), |object| compare(object, sum)).map(|()| sum));
    match (sink, sent) {
        (Sink::Whole(chunks), Ok(sum)) => {
            target.store.put(&target.path, PutPayload::from_iter(chunks)).await.map(|_| sum).map_err(unwritten)
        }
        (Sink::Parts(parts), Ok(sum)) => parts.finish().await.map(|_| sum).map_err(unwritten),
        (Sink::Whole(_), Err(e)) => Err(e),
        (Sink::Parts(parts), Err(e)) => {
            // Parts that were sent are removed as far as the store allows.
            let _ = parts.abort().await;
            Err(e)
        }
    }
}

async fn send(mut chunks: Chunks, sink: &mut Sink, target: &Target<'_>, progress: &Progress) -> Result<u32> {
    let unwritten = |e: object_store::Error| failed("create", &target.path, &e);
    let (mut sum, mut left) = (0, target.end.as_ref().map_or(u64::MAX, |end| end.keep));
    while let Some(chunk) = chunks.try_next().await? {
        sum = crc32c::crc32c_append(sum, &chunk);
        progress.admit(chunk.len()).await?;
        let kept = left.min(chunk.len() as u64);
        left -= kept;
        sink.put(chunk.slice(..kept as usize)).await.map_err(unwritten)?;
    }
    if let Some(end) = &target.end {
        sink.put(end.end.clone()).await.map_err(unwritten)?;
    }
    Ok(sum)
}

/// Deletes all objects under a prefix.
///
/// # Errors
/// `Unavailable`: it can be repeated.
pub async fn delete_all(store: &SharedStore, prefix: &Path) -> Result<()> {
    let listed: Vec<Path> =
        store.list(Some(prefix)).map_ok(|object| object.location).try_collect().await.map_err(|e| failed("list", prefix, &e))?;
    delete_objects(store, &listed).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::memory::InMemory;
    use std::sync::Arc;

    const GOLDEN: &[u8] = include_bytes!("../../../storage/testdata/sstable-v3");

    fn stores() -> (SharedStore, SharedStore, Progress) {
        (Arc::new(InMemory::new()), Arc::new(InMemory::new()), Progress::new(0, |_| Ok(())))
    }

    async fn content(store: &SharedStore, path: &str) -> Option<Bytes> {
        common::store::get_opt(store, &Path::from(path)).await.unwrap()
    }

    #[tokio::test]
    async fn a_damaged_sstable_is_not_copied_and_a_damaged_copy_is_replaced() {
        let (from, to, progress) = stores();
        let name = storage::inspect::Sstable::read(Bytes::from_static(GOLDEN)).await.unwrap().properties.name;
        let copy = vec![SstableCopy { name, size: GOLDEN.len() as u64, path: "copy".into(), may_exist: true }];
        let mut damaged = GOLDEN.to_vec();
        damaged[GOLDEN.len() / 4] ^= 1;
        assert_eq!(copy_sstables(&from, &to, copy.clone(), &progress).await.unwrap_err().kind, ErrorKind::Corrupt);
        from.put(&names::sstable(&name), damaged.clone().into()).await.unwrap();
        assert_eq!(copy_sstables(&from, &to, copy.clone(), &progress).await.unwrap_err().kind, ErrorKind::Corrupt);
        assert_eq!(content(&to, "copy").await, None);

        from.put(&names::sstable(&name), GOLDEN.into()).await.unwrap();
        to.put(&Path::from("copy"), damaged.into()).await.unwrap();
        let copied = copy_sstables(&from, &to, copy.clone(), &progress).await.unwrap();
        assert_eq!((content(&to, "copy").await.unwrap(), copied[&name].crc32c), (Bytes::from_static(GOLDEN), crc32c::crc32c(GOLDEN)));
        delete_all(&from, &Path::default()).await.unwrap();
        assert_eq!(copy_sstables(&from, &to, copy, &progress).await.unwrap(), copied, "a good copy is not made again");
    }

    #[tokio::test]
    async fn only_what_is_as_noted_arrives_at_the_target() {
        for size in [3, 2 * PART_BYTES + 77] {
            let (from, to, progress) = stores();
            let bytes: Vec<u8> = (0..size).map(|i| ((i * 31) >> 7) as u8).collect();
            let object = BackupObject::of("a".into(), &bytes);
            from.put(&Path::from("a"), bytes.clone().into()).await.unwrap();
            let wrong = [BackupObject { size: 4, ..object.clone() }, BackupObject { crc32c: 1, ..object.clone() }];
            for wrong in wrong.into_iter().chain([BackupObject { path: "absent".into(), ..object.clone() }]) {
                let e = restore_sstables(&from, &to, vec![(wrong.clone(), Path::from("b"))], &progress).await.unwrap_err();
                assert!(e.kind == ErrorKind::Corrupt && e.message.contains(&format!("object '{}'", wrong.path)), "{e}");
                assert_eq!(check(&from, &wrong, &progress).await.unwrap_err().kind, ErrorKind::Corrupt);
            }
            assert_eq!(content(&to, "b").await, None);
            restore_sstables(&from, &to, vec![(object, Path::from("b"))], &progress).await.unwrap();
            assert!(content(&to, "b").await.unwrap() == bytes);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_copies_share_the_rate() {
        let (progress, began) = (Progress::new(1_000, |_| Ok(())), Instant::now());
        futures::future::try_join_all([500, 1_500, 1_000].map(|bytes| progress.admit(bytes))).await.unwrap();
        assert_eq!(began.elapsed().as_secs(), 3);
    }
}
