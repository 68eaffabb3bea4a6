//! Who this server is: kept on its volume, which one process holds at a time.

use common::identity::ClusterId;
use common::identity::tenure::Claim;
use common::ids::{Incarnation, ServerId};
use common::{Error, Result};
use serde::{Deserialize, Serialize};
use std::fs::{File, TryLockError};
use std::io::Write;
use std::path::{Path, PathBuf};

const LOCK: &str = "lock";
const IDENTITY: &str = "identity.json";
const CLAIM: &str = "tenure.json";
/// Exists in a folder that was started while its original ran.
const COPY_MARKER: &str = "copy-of-a-running-server";

/// What the volume remembers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    /// The object store's cluster, as its identity says; an id means something only there.
    pub cluster: Option<String>,
    /// Given by the master once, to an empty volume.
    pub server: ServerId,
    /// The newest life that has begun on this volume.
    pub incarnation: Incarnation,
}

/// The data folder, exclusively this process' until dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    _lock: File,
}

impl DataDir {
    /// Makes the folder if absent and takes it.
    ///
    /// # Errors
    /// `FailedPrecondition` if another process has it, `Unavailable` if the folder cannot be used.
    pub fn take(path: &Path) -> Result<Self> {
        common::store::private_folder::secure(path).map_err(|e| unusable(path, &e))?;
        let at = path.join(LOCK);
        let lock = File::options().create(true).truncate(false).write(true).open(&at).map_err(|e| unusable(&at, &e))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path: path.to_owned(), _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(Error::refused(format!(
                "data folder '{}' is in use by another tablet server: stop it, or give this one a folder of its own",
                path.display()
            ))),
            Err(TryLockError::Error(e)) => Err(unusable(&at, &e)),
        }
    }

    /// What the volume remembers; `None` if it is empty.
    ///
    /// # Errors
    /// `Corrupt` if it cannot be read back: a guessed id could be another server's.
    pub fn identity(&self) -> Result<Option<Identity>> {
        let at = self.path.join(IDENTITY);
        match std::fs::read(&at) {
            Ok(bytes) => {
                let damaged = |e| Error::corrupt(format!("'{}' does not decode: {e}", at.display()));
                serde_json::from_slice(&bytes).map(Some).map_err(damaged)
            }
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(unusable(&at, &e)),
        }
    }

    /// Starts the next incarnation of `server` in `cluster`. The new identity is durable when this returns.
    ///
    /// # Errors
    /// `FailedPrecondition` if the volume belongs to another server or cluster, `Unavailable` if it cannot be written.
    pub fn begin_incarnation(&self, server: ServerId, cluster: &ClusterId) -> Result<Identity> {
        self.check_cluster(cluster)?;
        let last = self.identity()?;
        if let Some(last) = last.as_ref().filter(|last| last.server != server) {
            let path = self.path.display();
            return Err(Error::refused(format!("data folder '{path}' belongs to tablet server {}, not to server {server}", last.server)));
        }
        let incarnation = last.map_or(Incarnation(1), |last| last.incarnation.next());
        let identity = Identity { cluster: Some(cluster.to_document()), server, incarnation };
        self.replace(&identity).map_err(|e| unusable(&self.path.join(IDENTITY), &e))?;
        Ok(identity)
    }

    /// The folder itself.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The folder's claim on its identity. A stored folder may lack it.
    ///
    /// # Errors
    /// `Corrupt`, `Unavailable`.
    pub fn claim(&self) -> Result<Option<Claim>> {
        let at = self.path.join(CLAIM);
        match std::fs::read(&at) {
            Ok(bytes) => Claim::decode(&bytes).map(Some).map_err(|e| e.context(format!("'{}'", at.display()))),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(unusable(&at, &e)),
        }
    }

    /// Whether the folder holds a WAL, or may hold one.
    #[must_use]
    pub fn has_wal(&self) -> bool {
        std::fs::read_dir(self.log_dir()).map_or_else(|e| e.kind() != std::io::ErrorKind::NotFound, |mut entries| entries.next().is_some())
    }

    /// Whether [`Self::mark_as_copy`] was called on this folder.
    #[must_use]
    pub fn is_marked_as_copy(&self) -> bool {
        self.path.join(COPY_MARKER).exists()
    }

    /// Records that another process runs on the original of this folder.
    ///
    /// # Errors
    /// `Unavailable`.
    pub fn mark_as_copy(&self) -> Result<()> {
        write_atomically(&self.path, COPY_MARKER, &[]).map_err(|e| unusable(&self.path.join(COPY_MARKER), &e))
    }

    /// Makes the folder that of a new server.
    ///
    /// # Errors
    /// `Unavailable`.
    pub fn forget_identity(&self) -> Result<()> {
        for at in [IDENTITY, CLAIM, COPY_MARKER].map(|name| self.path.join(name)) {
            match std::fs::remove_file(&at) {
                Err(e) if e.kind() != std::io::ErrorKind::NotFound => return Err(unusable(&at, &e)),
                _ => {}
            }
        }
        Ok(())
    }

    /// The folder of the server's disk cache.
    #[must_use]
    pub fn cache_dir(&self) -> PathBuf {
        self.path.join("cache")
    }

    /// The folder of the server's log.
    #[must_use]
    pub fn log_dir(&self) -> PathBuf {
        self.path.join("log")
    }

    /// The folder of the WAL replicas that the server holds.
    #[must_use]
    pub fn replica_dir(&self) -> PathBuf {
        self.path.join("replicas")
    }

    /// Checks that the folder is new or belongs to the object store's cluster.
    ///
    /// # Errors
    /// `FailedPrecondition` if it belongs to another cluster.
    pub fn check_cluster(&self, cluster: &ClusterId) -> Result<()> {
        let Some(document) = self.identity()?.and_then(|identity| identity.cluster) else { return Ok(()) };
        let path = self.path.display();
        match ClusterId::from_document(document.as_bytes()).map_err(|e| e.context(format!("data folder '{path}'")))? {
            mine if mine == *cluster => Ok(()),
            mine => Err(Error::refused(format!(
                "data folder '{path}' belongs to cluster {mine} but the object store to cluster {cluster}: correct `data_dir` or `store`"
            ))),
        }
    }

    fn replace(&self, identity: &Identity) -> std::io::Result<()> {
        write_atomically(&self.path, IDENTITY, &serde_json::to_vec(identity)?)
    }
}

/// Makes a claim durable in a data folder that this process holds.
///
/// # Errors
/// `Unavailable`.
pub fn save_claim(folder: &Path, claim: &Claim) -> Result<()> {
    write_atomically(folder, CLAIM, &claim.encode()).map_err(|e| unusable(&folder.join(CLAIM), &e))
}

fn write_atomically(folder: &Path, name: &str, content: &[u8]) -> std::io::Result<()> {
    let temporary = folder.join(format!("{name}.new"));
    let mut file = File::create(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    std::fs::rename(&temporary, folder.join(name))?;
    File::open(folder)?.sync_all()
}

fn unusable(path: &Path, e: &std::io::Error) -> Error {
    Error::unavailable(format!("'{}' cannot be used: {e}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_life_has_a_higher_incarnation_and_the_same_server() {
        let dir = tempfile::tempdir().unwrap();
        for life in 1..4 {
            let data = DataDir::take(dir.path()).unwrap();
            let identity = data.begin_incarnation(ServerId(7), &"a".into()).unwrap();
            assert_eq!(
                identity,
                Identity { cluster: Some(r#"{"cluster":"a"}"#.into()), server: ServerId(7), incarnation: Incarnation(life) }
            );
            assert_eq!(data.identity().unwrap(), Some(identity));
        }
    }

    #[test]
    fn a_folder_in_use_and_a_folder_of_another_server_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir::take(dir.path()).unwrap();
        let e = DataDir::take(dir.path()).unwrap_err();
        assert!(e.message.contains("in use"), "{e}");
        data.begin_incarnation(ServerId(1), &"a".into()).unwrap();
        assert!(data.begin_incarnation(ServerId(2), &"a".into()).is_err());
    }

    #[test]
    fn a_folder_of_another_cluster_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir::take(dir.path()).unwrap();
        data.replace(&Identity { cluster: None, server: ServerId(1), incarnation: Incarnation(1) }).unwrap();
        data.begin_incarnation(ServerId(1), &"a".into()).unwrap();
        let e = data.begin_incarnation(ServerId(1), &"b".into()).unwrap_err();
        assert!(e.message.contains("cluster a"), "{e}");
        assert_eq!(data.begin_incarnation(ServerId(1), &"a".into()).unwrap().incarnation, Incarnation(3));
    }

    #[test]
    fn a_damaged_identity_is_not_guessed() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir::take(dir.path()).unwrap();
        std::fs::write(dir.path().join(IDENTITY), b"{\"server\":").unwrap();
        assert_eq!(data.identity().unwrap_err().kind, common::ErrorKind::Corrupt);
        assert!(data.begin_incarnation(ServerId(1), &"a".into()).is_err());
    }
}
