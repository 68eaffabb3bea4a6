//! Backup locations: parsing, and the checks that keep a backup away from other data.

use common::identity::IDENTITY_OBJECT;
use common::store::{self, DurableLocal, SharedStore, failed};
use common::{Error, Result};
use object_store::ObjectStoreExt;
use object_store::path::Path as ObjectPath;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

/// Bytes of a location; the longest path on Linux.
const MAX_LOCATION_BYTES: usize = 4096;
/// Files that mark a folder as the property of a cluster, and what such a folder is.
const FOLDER_MARKERS: [(&[&str], &str); 3] = [
    (&[IDENTITY_OBJECT], "the object store of a cluster"),
    (&["raft.redb"], "the data folder of a master"),
    (&["identity.json", "lock"], "the data folder of a tablet server"),
];
/// Exists in the root of a new file system.
const LOST_AND_FOUND: &str = "lost+found";

/// A folder or a prefix of a bucket, in canonical form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Location {
    /// Absolute, without symbolic links and `..`. It need not exist.
    Folder(PathBuf),
    /// `bucket` is `scheme://name`; `prefix` has no empty segments; `query` is empty or names the region.
    Bucket { bucket: String, prefix: Vec<String>, query: String },
}

impl Location {
    /// Parses the location of a backup.
    pub(super) async fn of_backup(url: &str) -> Result<Self> {
        if url.len() > MAX_LOCATION_BYTES {
            return Err(Error::invalid(format!("a backup location of {} bytes; at most {MAX_LOCATION_BYTES} are allowed", url.len())));
        }
        if folder_of(url).is_some_and(|path| !path.is_absolute()) {
            return Err(Error::invalid(format!(
                "backup location '{url}': write s3://bucket/folder, gs://bucket/folder, az://container/folder or an absolute path as \
                 file:///folder"
            )));
        }
        Self::of_store(url).await.map_err(|e| e.context(format!("backup location '{url}'")))
    }

    /// Parses the URL of a store. A relative folder is resolved against the working directory.
    pub(super) async fn of_store(url: &str) -> Result<Self> {
        if let Some(path) = folder_of(url) {
            let path = path.to_owned();
            return on_disk(move || resolve(&path)).await.map(Self::Folder);
        }
        let (url, query) = url.split_at(url.find("?region=").unwrap_or(url.len()));
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let scheme = if scheme == "s3a" { "s3" } else { scheme };
        let prefix = prefix.split('/').filter(|segment| !segment.is_empty()).map(str::to_owned).collect();
        Ok(Self::Bucket { bucket: format!("{scheme}://{name}"), prefix, query: query.to_owned() })
    }

    /// Its URL.
    pub(super) fn url(&self) -> String {
        match self {
            Self::Folder(path) => format!("file://{}", path.display()),
            Self::Bucket { bucket, prefix, query } => format!("{bucket}/{}{query}", prefix.join("/")),
        }
    }

    /// Whether `other` is this location or lies inside it.
    pub(super) fn contains(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Folder(outer), Self::Folder(inner)) => inner.starts_with(outer),
            (Self::Bucket { bucket, prefix, .. }, Self::Bucket { bucket: other, prefix: inner, .. }) => {
                bucket.eq_ignore_ascii_case(other) && inner.starts_with(prefix)
            }
            _ => false,
        }
    }

    /// Whether the prefix has a `.` or `..` segment. Stores and proxies disagree on what those mean.
    pub(super) fn has_dot_segment(&self) -> bool {
        matches!(self, Self::Bucket { prefix, .. } if prefix.iter().any(|segment| segment == "." || segment == ".."))
    }

    /// Opens the location for writing; creates the folder, which only its owner can read.
    pub(super) fn create(&self) -> Result<SharedStore> {
        match self {
            Self::Folder(path) => {
                store::private_folder::create(path)
                    .map_err(|e| Error::unavailable(format!("cannot open the folder '{}' as an object store: {e}", path.display())))?;
                Ok(Arc::new(DurableLocal::open(path)?.uncached()))
            }
            Self::Bucket { .. } => store::open(&self.url()),
        }
    }

    /// Opens the location; `None` if it is a folder that does not exist.
    pub(super) fn open(&self) -> Result<Option<SharedStore>> {
        match self {
            Self::Folder(path) if !path.is_dir() => Ok(None),
            _ => self.create().map(Some),
        }
    }

    /// The top-level names that hold data. Empty folders, which a failed backup leaves behind, do not count.
    pub(super) async fn entries(&self) -> Result<Vec<String>> {
        if let Self::Folder(path) = self {
            let path = path.clone();
            return on_disk(move || folder_entries(&path)).await;
        }
        let listed = self.create()?.list_with_delimiter(None).await.map_err(|e| failed("list", &ObjectPath::default(), &e))?;
        let paths = listed.objects.into_iter().map(|object| object.location).chain(listed.common_prefixes);
        Ok(paths.filter_map(|path| path.filename().map(str::to_owned)).collect())
    }

    /// Describes the store or data folder that contains this location. Marker files reveal it under any alias or mount point.
    pub(super) async fn owner(&self) -> Result<Option<String>> {
        match self {
            Self::Folder(path) => {
                let path = path.clone();
                on_disk(move || Ok(folder_owner(&path))).await
            }
            Self::Bucket { bucket, prefix, query } => bucket_owner(bucket, prefix, query).await,
        }
    }
}

fn folder_of(url: &str) -> Option<&Path> {
    let is_plain = url.starts_with('/') || !url.contains("://");
    url.strip_prefix("file://").or(is_plain.then_some(url)).map(Path::new)
}

async fn on_disk<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T> {
    let result = tokio::task::spawn_blocking(work).await.map_err(|e| Error::internal(format!("a file system task failed: {e}")))?;
    result.map_err(|e| Error::refused(format!("the master cannot use the folder: {e}")))
}

/// As [`fs::canonicalize`], for a path whose last components may be missing.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    let mut resolved = PathBuf::new();
    for component in std::path::absolute(path)?.components() {
        if component == Component::ParentDir {
            resolved.pop();
            continue;
        }
        resolved.push(component);
        match fs::symlink_metadata(&resolved) {
            Ok(metadata) if metadata.is_symlink() => resolved = resolved.canonicalize()?,
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            _ => {}
        }
    }
    Ok(resolved)
}

fn folder_entries(folder: &Path) -> io::Result<Vec<String>> {
    if !folder.try_exists()? {
        return Ok(Vec::new());
    }
    let entries = fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
    let used = entries.iter().filter(|entry| entry.file_name() != LOST_AND_FOUND && holds_data(entry));
    Ok(used.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect())
}

/// Whether an entry is anything but a tree of empty folders. An unreadable one counts as data.
fn holds_data(entry: &fs::DirEntry) -> bool {
    let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
    let is_empty = |mut children: fs::ReadDir| children.all(|child| child.is_ok_and(|child| !holds_data(&child)));
    !(is_folder && fs::read_dir(entry.path()).is_ok_and(is_empty))
}

fn folder_owner(path: &Path) -> Option<String> {
    path.ancestors().find_map(|folder| {
        let (_, owner) = FOLDER_MARKERS.iter().find(|(files, _)| files.iter().all(|file| folder.join(file).is_file()))?;
        Some(format!("{owner} ('{}')", folder.display()))
    })
}

async fn bucket_owner(bucket: &str, prefix: &[String], query: &str) -> Result<Option<String>> {
    let root = store::open(&format!("{bucket}/{query}"))?;
    for length in 0..=prefix.len() {
        let folder = prefix[..length].join("/");
        // Credentials may be limited to the backup's prefix, so a failed request is no reason to refuse.
        if root.head(&ObjectPath::from(format!("{folder}/{IDENTITY_OBJECT}"))).await.is_ok() {
            return Ok(Some(format!("the object store of a cluster ('{bucket}/{folder}')")));
        }
    }
    Ok(None)
}
