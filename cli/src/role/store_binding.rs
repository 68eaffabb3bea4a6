//! Binds the data folder of `stele up` to the object store and the WAL kind of its first start.
//!
//! The cluster identity already rejects the store of another cluster. The binding also rejects a stale copy of the right store, and
//! its error can name the store to use.

use anyhow::{Context, Result, ensure};
use common::identity::is_uninitialized_folder;
use protocol::config::LogKind;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

const FILE: &str = "store.json";
/// The default store, in the data folder.
const BUCKET: &str = "bucket";

/// Where a data folder's cluster keeps its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreBinding {
    /// `None` for the default store, which moves with the data folder.
    store: Option<String>,
    pub log: LogKind,
}

impl StoreBinding {
    /// The binding for these settings. Fails if the folder `dir`, a canonical path, has another one.
    pub fn choose(dir: &Path, store: Option<&str>, log: Option<LogKind>) -> Result<Self> {
        ensure!(
            log != Some(LogKind::Replicated),
            "`log: replicated` needs several tablet servers: use `stele cluster local --log replicated`"
        );
        let store = store.map(|url| normalize(dir, url)).transpose()?.flatten();
        let Some(first) = Self::read(dir)? else {
            // With a remote store, acknowledged rows should not depend on the local volume.
            let is_remote = store.as_deref().is_some_and(|url| url.contains("://"));
            return Ok(Self { store, log: log.unwrap_or(if is_remote { LogKind::Object } else { LogKind::Disk }) });
        };
        let chosen = Self { store, log: log.unwrap_or(first.log) };
        let (folder, first_url, url) = (dir.display(), first.url(dir), chosen.url(dir));
        ensure!(
            location(&first_url) == location(&url),
            "the folder '{folder}' was first used with the object store '{first_url}', not '{url}': pass that store with --store, or choose \
             another folder with --dir; if you have moved all objects, write the new store into '{}'",
            dir.join(FILE).display()
        );
        let first_log = if first.log == LogKind::Disk { "disk" } else { "object" };
        ensure!(chosen.log == first.log, "the folder '{folder}' was first used with `log: {first_log}`: remove the setting `log`");
        Ok(chosen)
    }

    /// Whether the store is the default one, inside the data folder.
    pub fn is_in_folder(&self) -> bool {
        self.store.is_none()
    }

    /// The URL or path of the store.
    pub fn url(&self, dir: &Path) -> String {
        self.store.clone().unwrap_or_else(|| dir.join(BUCKET).display().to_string())
    }

    /// Records the binding, unless the folder has one. Call it once the store has proved usable, so that a mistyped one is not kept.
    pub fn save(&self, dir: &Path) -> Result<()> {
        let (path, temporary) = (dir.join(FILE), dir.join(format!("{FILE}.new")));
        if path.exists() {
            return Ok(());
        }
        // A folder store exists by now, so its links can be resolved.
        let binding = Self { store: normalize(dir, &self.url(dir))?, log: self.log };
        let write = || -> std::io::Result<()> {
            let mut file = File::create(&temporary)?;
            file.write_all(&serde_json::to_vec(&binding)?)?;
            file.sync_all()?;
            fs::rename(&temporary, &path)?;
            File::open(dir)?.sync_all()
        };
        write().with_context(|| format!("cannot write '{}'", path.display()))
    }

    fn read(dir: &Path) -> Result<Option<Self>> {
        let path = dir.join(FILE);
        match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map(Some).with_context(|| format!("'{}' does not decode", path.display())),
            Err(e) if e.kind() == ErrorKind::NotFound => {
                // A stored folder without the file has the defaults.
                let default = Self { store: None, log: LogKind::Disk };
                Ok((!is_uninitialized_folder(&default.url(dir))).then_some(default))
            }
            Err(e) => Err(e).with_context(|| format!("cannot read '{}'", path.display())),
        }
    }
}

/// A remote store as it is, a folder as an absolute path, and `None` for the default store.
fn normalize(dir: &Path, url: &str) -> Result<Option<String>> {
    common::store::check_url(url)?;
    let folder = match url.split_once("://") {
        None => url,
        Some(("file", path)) => path,
        Some(_) => return Ok(Some(url.to_owned())),
    };
    let resolve = |path: &Path| -> Result<PathBuf> {
        path.canonicalize().or_else(|_| std::path::absolute(path)).with_context(|| format!("cannot resolve the store '{}'", path.display()))
    };
    let folder = resolve(Path::new(folder))?;
    Ok((folder != resolve(&dir.join(BUCKET))?).then(|| folder.display().to_string()))
}

/// A store's URL without options such as `?region=`, and without a trailing slash.
fn location(url: &str) -> &str {
    url.split_once('?').filter(|_| url.contains("://")).map_or(url, |(location, _)| location).trim_end_matches('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_store_gets_the_object_wal_and_is_kept_once_saved() {
        let dir = tempfile::tempdir().unwrap();
        let choose = |store, log| StoreBinding::choose(dir.path(), store, log).map_err(|e| e.to_string());
        assert_eq!(choose(None, None).unwrap().log, LogKind::Disk);
        assert_eq!(choose(Some("s3://mistyped/p"), None).unwrap().log, LogKind::Object);
        choose(Some("s3://b/p"), Some(LogKind::Disk)).unwrap().save(dir.path()).unwrap();

        let again = choose(Some("s3://b/p/?region=x"), None).unwrap();
        assert_eq!((again.url(dir.path()).as_str(), again.log), ("s3://b/p/?region=x", LogKind::Disk));
        for other in [None, Some("s3://b/q")] {
            assert!(choose(other, None).unwrap_err().contains("first used with the object store 's3://b/p'"));
        }
        assert!(choose(Some("s3://b/p"), Some(LogKind::Object)).unwrap_err().contains("`log: disk`"));
    }

    #[test]
    fn the_default_store_moves_with_its_folder() {
        let parent = tempfile::tempdir().unwrap();
        let [old, new] = ["old", "new"].map(|name| parent.path().canonicalize().unwrap().join(name));
        fs::create_dir(&old).unwrap();
        StoreBinding::choose(&old, old.join(BUCKET).to_str(), None).unwrap().save(&old).unwrap();
        fs::rename(&old, &new).unwrap();
        assert_eq!(StoreBinding::choose(&new, None, None).unwrap().url(&new), new.join(BUCKET).display().to_string());
    }

    #[test]
    fn a_folder_of_an_earlier_release_is_bound_to_its_own_bucket() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("bucket/cluster")).unwrap();
        fs::write(dir.path().join("bucket/cluster/identity"), "{}").unwrap();
        assert!(StoreBinding::choose(dir.path(), Some("s3://b/p"), None).is_err());
        assert_eq!(StoreBinding::choose(dir.path(), None, None).unwrap().log, LogKind::Disk);
    }
}
