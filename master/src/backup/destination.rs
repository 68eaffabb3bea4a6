//! Validation of the location that a backup is written to. Nothing is created until all checks have passed.

use super::location::Location;
use super::table::DOCUMENT;
use common::store::SharedStore;
use common::{Error, Result};
use protocol::config::MasterConfig;

/// Checks that a new backup can be written to `url`.
///
/// # Errors
/// `InvalidArgument` for a malformed URL and for one that overlaps a store or a data folder; `AlreadyExists` if the location is not
/// empty; `FailedPrecondition` for an unusable folder; `Unavailable`.
pub async fn check_destination(url: &str, config: &MasterConfig) -> Result<()> {
    checked(url, config, None).await.map(drop)
}

/// Opens `url` for the backup whose objects go into `folder`. An earlier attempt may have written some of them.
///
/// # Errors
/// As [`check_destination`].
pub async fn open_destination(url: &str, config: &MasterConfig, folder: &str) -> Result<SharedStore> {
    checked(url, config, Some(folder)).await?.create()
}

/// The location, which must be empty unless it contains `folder`.
pub(super) async fn checked(url: &str, config: &MasterConfig, folder: Option<&str>) -> Result<Location> {
    let location = Location::of_backup(url).await?;
    let context = |e: Error| e.context(format!("backup location '{url}'"));
    check_apart(&location, config).await.map_err(context)?;
    // The listing comes first: it reports an unreachable bucket after one request.
    let entries = location.entries().await.map_err(context)?;
    if let Some(owner) = location.owner().await.map_err(context)? {
        return Err(context(overlap(&owner)));
    }
    if !entries.iter().any(|entry| Some(entry.as_str()) == folder) {
        check_empty(url, &entries)?;
    }
    Ok(location)
}

pub(super) async fn check_apart(location: &Location, config: &MasterConfig) -> Result<()> {
    if location.has_dot_segment() {
        return Err(Error::invalid("write the prefix without '.' and '..'"));
    }
    let data_dir = format!("file://{}", config.data_dir.display());
    for (url, what) in [(&config.store, "the object store of this cluster"), (&data_dir, "the data folder of a master")] {
        let own = Location::of_store(url).await?;
        if own.contains(location) || location.contains(&own) {
            return Err(overlap(&format!("{what} ('{url}')")));
        }
    }
    Ok(())
}

fn overlap(owner: &str) -> Error {
    Error::invalid(format!("it overlaps {owner}: name an empty folder outside it"))
}

fn check_empty(url: &str, entries: &[String]) -> Result<()> {
    if entries.iter().any(|entry| entry == DOCUMENT) {
        return Err(Error::already_exists(format!("'{url}' holds a backup already: name another folder")));
    }
    match entries.iter().min() {
        None => Ok(()),
        Some(entry) => {
            Err(Error::already_exists(format!("backup location '{url}' is not empty, it contains '{entry}': name a new folder")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ErrorKind::{self, AlreadyExists, FailedPrecondition, InvalidArgument};
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::path::Path;

    fn config(root: &Path, store: &str) -> MasterConfig {
        MasterConfig::new("127.0.0.1:0".parse().unwrap(), root.join("master"), store.to_owned())
    }

    fn touch(root: &Path, files: &[&str]) {
        for file in files.iter().map(|file| root.join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
    }

    #[tokio::test]
    async fn only_an_empty_folder_outside_stores_and_data_folders_is_accepted() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        touch(root, &["data/store/tablets/1/x", "other/cluster/identity", "m2/raft.redb", "ts/identity.json", "ts/lock", "used/a/b"]);
        fs::create_dir_all(root.join("empty/c-1/sst")).unwrap();
        symlink(root.join("data/store/tablets"), root.join("link")).unwrap();
        symlink(root.join("data/store/missing"), root.join("dangling")).unwrap();
        let config = config(root, &format!("file://{}/data/./store/", root.display()));
        let cases: [(&[&str], Option<ErrorKind>); 5] = [
            (&["new/deep", "empty", "data/store2", "data/store/../beside"], None),
            (&["data/store", "data//store/new/", "data", "link/2", "link/../new", "missing/../data/store/new"], Some(InvalidArgument)),
            (&["master/new", "other/new", "m2/new", "ts/log/new"], Some(InvalidArgument)),
            (&["used"], Some(AlreadyExists)),
            (&["used/a/b", "used/a/b/c", "dangling"], Some(FailedPrecondition)),
        ];
        for (paths, expected) in cases {
            for (scheme, path) in paths.iter().flat_map(|path| [("", path), ("file://", path)]) {
                let outcome = check_destination(&format!("{scheme}{}/{path}", root.display()), &config).await;
                assert_eq!(outcome.as_ref().err().map(|e| e.kind), expected, "{scheme}{path}: {outcome:?}");
            }
        }
        assert!(["new", "missing", "master", "data/store/new"].iter().all(|path| !root.join(path).exists()));
    }

    #[tokio::test]
    async fn a_backup_resumes_only_in_its_own_location() {
        let dir = tempfile::tempdir().unwrap();
        touch(dir.path(), &["b/c-1/sst/1"]);
        let (url, config) = (format!("{}/b", dir.path().display()), config(dir.path(), "s3://bucket/prefix"));
        open_destination(&url, &config, "c-1").await.unwrap();
        assert_eq!(open_destination(&url, &config, "c-2").await.unwrap_err().kind, AlreadyExists);
    }

    #[tokio::test]
    async fn prefixes_are_compared_by_segment() {
        let config = config(Path::new("/nonexistent"), "s3://bucket/a/b/");
        let apart = async |url| check_apart(&Location::of_backup(url).await.unwrap(), &config).await.is_ok();
        for url in ["s3://bucket", "s3://bucket/a", "s3://bucket/a/b?region=eu-west-1", "s3a://Bucket//a//b/c", "s3://bucket/x/../a/b"] {
            assert!(!apart(url).await, "{url}");
        }
        for url in ["s3://bucket/a/bc", "s3://bucket/backups", "s3://other/a/b", "gs://bucket/a/b"] {
            assert!(apart(url).await, "{url}");
        }
    }
}
