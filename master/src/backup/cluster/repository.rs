//! A backup repository: its owner and ledger, the document and the list of each backup, and its sealed objects.

use crate::backup::location::Location;
use crate::backup::seal::Key;
use crate::backup::table::{Backup, BackupObject};
use crate::backup::{destination, document};
use crate::state::{ClusterState, Ledger};
use crate::{json, offload};
use bytes::Bytes;
use common::ids::ProcedureId;
use common::register::Register;
use common::store::{SharedStore, create_if_absent, failed, get_opt};
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStoreExt;
use object_store::path::Path;
use protocol::catalog::backups::{BackupSummary, RestorableTimes};
use protocol::config::MasterConfig;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

const LEDGER: &str = "ledger";
const DOCUMENTS: &str = "backups";
pub(super) const LISTS: &str = "lists";
pub(super) const STATES: &str = "states";
pub(super) const MANIFESTS: &str = "manifests";
pub(super) const SSTABLES: &str = "sst";
pub(super) const POINTS: &str = "points";
pub(super) const DAMAGED: &str = "damaged";
/// The format of documents. It differs from those of table backups.
const DOCUMENT_FORMAT: u32 = 3;
/// Small objects that are read or written concurrently.
pub(super) const MAX_CONCURRENT_REQUESTS: usize = 8;
/// Attempts to write the ledger while other writers win.
const MAX_LEDGER_ATTEMPTS: usize = 5;
const LEDGERS_PER_TRIM: u64 = 16;

/// The object that makes a backup exist.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Document {
    /// What operators see.
    pub summary: BackupSummary,
    /// The path of its [`List`].
    pub(super) list: String,
}

/// All objects of one backup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct List {
    /// The path of the state at the cut.
    pub state: String,
    /// The repository's ledger has at least this version.
    pub ledger_version: u64,
    pub tables: Vec<Backup>,
    /// The named snapshots.
    pub snapshots: BTreeMap<ProcedureId, Backup>,
    /// Oldest first.
    pub points: Vec<Point>,
    /// The times whose points lack the version of some table. The other tables can be restored to them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partial_times: Vec<RestorableTimes>,
}

/// A restore point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Point {
    pub at: Micros,
    pub path: String,
    /// The path of the point against which it is compressed.
    pub base: Option<String>,
}

impl List {
    /// Its manifests and SSTables. An SSTable that several tables share is repeated.
    pub(super) fn objects(&self) -> impl Iterator<Item = &BackupObject> {
        self.tables.iter().chain(self.snapshots.values()).flat_map(Backup::objects)
    }

    /// The paths of all its objects.
    pub(super) fn paths(&self) -> impl Iterator<Item = &String> {
        let points = self.points.iter().flat_map(|point| point.base.iter().chain([&point.path]));
        self.objects().map(|object| &object.path).chain(points).chain([&self.state])
    }
}

/// The repositories whose ledger a cluster may write, besides those that it owns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// No others.
    Owned,
    /// One without a ledger.
    New,
    /// One of another cluster, which can then no longer write to it.
    TakeOver,
}

/// A location with cluster backups. Cheap to clone.
#[derive(Clone)]
pub struct Repository {
    pub(super) store: SharedStore,
    /// The URL in canonical form.
    pub location: String,
    key: Key,
}

impl Repository {
    /// Opens a repository that should exist. No folder is created.
    ///
    /// # Errors
    /// `NotFound` for a missing folder; `InvalidArgument` for the URL; `FailedPrecondition` for the key file.
    pub async fn open(url: &str, key_file: Option<&std::path::Path>) -> Result<Self> {
        let location = Location::of_backup(url).await?;
        let store = location.open()?.ok_or_else(|| missing(url))?;
        Ok(Self { store, location: location.url(), key: Key::load(key_file)? })
    }

    /// Opens a repository, or an empty location outside the stores and data folders of all clusters.
    ///
    /// # Errors
    /// As `destination::check_destination`.
    pub async fn create(url: &str, config: &MasterConfig) -> Result<Self> {
        let key = Key::load(config.backup.backup_key_file.as_deref())?;
        let location = destination::checked(url, config, Some(LEDGER)).await?;
        Ok(Self { store: location.create()?, location: location.url(), key })
    }

    /// Checks that `cluster` may back up to `url`, and returns that in canonical form. Nothing is created.
    ///
    /// # Errors
    /// As [`Self::create`]; `FailedPrecondition` if another cluster owns it.
    pub async fn check(url: &str, config: &MasterConfig, cluster: &str) -> Result<String> {
        let key = Key::load(config.backup.backup_key_file.as_deref())?;
        let location = destination::checked(url, config, Some(LEDGER)).await?;
        if let Some(store) = location.open()? {
            let repository = Self { store, location: location.url(), key };
            if let Some((_, ledger)) = repository.newest_ledger().await?.filter(|(_, ledger)| ledger.cluster != cluster) {
                return Err(repository.foreign(&ledger));
            }
        }
        Ok(location.url())
    }

    /// Checks the backup settings of a master, without a request to the repository.
    ///
    /// # Errors
    /// `InvalidArgument`; `FailedPrecondition` for the key file.
    pub async fn check_settings(config: &MasterConfig) -> Result<()> {
        Key::load(config.backup.backup_key_file.as_deref())?;
        let Some(schedule) = config.backup.schedule()? else { return Ok(()) };
        let apart = async { destination::check_apart(&Location::of_backup(&schedule.location).await?, config).await };
        apart.await.map_err(|e| e.context("backup_location"))
    }

    /// The canonical form of a URL.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub async fn canonical(url: &str) -> Result<String> {
        Ok(Location::of_backup(url).await?.url())
    }

    fn foreign(&self, ledger: &Ledger) -> Error {
        Error::refused(format!(
            "the repository '{}' belongs to cluster {}: name another location; a cluster that was restored from it can run \
             `stele admin resume --take-over` once that cluster is gone",
            self.location, ledger.cluster
        ))
    }

    fn register(&self) -> Register {
        Register::new(self.store.clone(), Path::from(LEDGER))
    }

    async fn newest_ledger(&self) -> Result<Option<(u64, Ledger)>> {
        let register = self.register();
        let Some(newest) = register.newest().await.map_err(|e| self.context(e))? else { return Ok(None) };
        let path = register.path(newest.number);
        Ok(Some((newest.number, self.decode(path.as_ref(), newest.content).await?)))
    }

    /// The newest ledger.
    ///
    /// # Errors
    /// `NotFound` if the location is no repository; `FailedPrecondition` for the key; `Corrupt`, `Unavailable`.
    pub async fn ledger(&self) -> Result<Ledger> {
        self.newest_ledger().await?.map(|(_, ledger)| ledger).ok_or_else(|| missing(&self.location))
    }

    /// The newest ledger, which must not be older than a backup.
    pub(super) async fn ledger_for(&self, list: &List) -> Result<Ledger> {
        let ledger = self.ledger().await?;
        if ledger.version < list.ledger_version {
            return Err(self.context(Error::corrupt(format!("the newest objects under '{LEDGER}/' are missing"))));
        }
        Ok(ledger)
    }

    /// Brings the ledger up to `state`, and returns its version.
    ///
    /// # Errors
    /// As [`Self::ledger`]; `FailedPrecondition` if `claim` does not allow it.
    pub async fn write_ledger(&self, cluster: &str, state: &ClusterState, claim: Claim) -> Result<u64> {
        for _ in 0..MAX_LEDGER_ATTEMPTS {
            let (number, old) = match self.newest_ledger().await? {
                None if claim == Claim::New => (0, Ledger::default()),
                None => return Err(missing(&self.location)),
                Some((_, own)) if own.cluster == cluster && own.version >= state.version => return Ok(own.version),
                Some((number, own)) if own.cluster == cluster => (number, own),
                Some((_, other)) if claim != Claim::TakeOver => return Err(self.foreign(&other)),
                Some((_, other)) if other.is_ahead_of(state) => {
                    return Err(Error::refused(format!(
                        "cluster {} has erased subjects since the restore: restore again, or back up to another location than '{}'",
                        other.cluster, self.location
                    )));
                }
                Some(other) => other,
            };
            let new = old.updated(cluster, state);
            if new.has_content_of(&old) {
                return Ok(old.version);
            }
            let (version, register) = (new.version, self.register());
            if register.put(number + 1, 0, &self.encode(new).await?).await.map_err(|e| self.context(e))? {
                if (number + 1).is_multiple_of(LEDGERS_PER_TRIM) {
                    // The bucket may forbid deletes, and old versions do no harm.
                    let _ = register.trim(number + 1).await;
                }
                return Ok(version);
            }
        }
        Err(Error::unavailable(format!("others keep writing the ledger of '{}'", self.location)))
    }

    /// The ids of all backups.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn ids(&self) -> Result<Vec<String>> {
        let paths = self.sizes(DOCUMENTS).await?.into_keys();
        Ok(paths.filter_map(|path| Some(path.rsplit('/').next()?.strip_suffix(".json")?.to_owned())).collect())
    }

    pub(super) fn document_path(id: &str) -> Path {
        Path::from(DOCUMENTS).join(format!("{id}.json"))
    }

    /// The document of a backup.
    ///
    /// # Errors
    /// `Corrupt` if it is damaged or missing; `Unavailable`.
    pub async fn document(&self, id: &str) -> Result<Document> {
        let path = Self::document_path(id);
        let bytes = self.read(path.as_ref()).await?;
        let mut found: Document = document::decode(&bytes, &[DOCUMENT_FORMAT]).map_err(|e| self.object_context(e, path.as_ref()))?;
        found.summary.location.clone_from(&self.location);
        Ok(found)
    }

    /// The summaries of these backups, oldest first. That of an unreadable document has only its id and the damage.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn summaries(&self, ids: Vec<String>) -> Result<Vec<BackupSummary>> {
        let read = |id: String| async move {
            match self.document(&id).await {
                Err(e) if e.kind == ErrorKind::Corrupt => {
                    Ok(BackupSummary { id, location: self.location.clone(), damage: Some(e.message), ..BackupSummary::default() })
                }
                found => found.map(|document| document.summary),
            }
        };
        let mut all: Vec<BackupSummary> = stream::iter(ids).map(read).buffered(MAX_CONCURRENT_REQUESTS).try_collect().await?;
        all.sort_by_key(|summary| summary.begun_at);
        Ok(all)
    }

    /// Makes a backup exist. If an earlier attempt has done so, its document counts. Returns the summary that counts.
    ///
    /// # Errors
    /// `Unavailable`: it can be repeated.
    pub async fn publish(&self, new: &Document) -> Result<BackupSummary> {
        let (path, bytes) = (Self::document_path(&new.summary.id), document::encode(DOCUMENT_FORMAT, new)?);
        create_if_absent(&self.store, &path, bytes.into()).await.map_err(|e| self.context(e))?;
        Ok(self.document(&new.summary.id).await?.summary)
    }

    pub(super) async fn list(&self, document: &Document) -> Result<List> {
        self.decode(&document.list, self.read(&document.list).await?).await
    }

    pub(super) async fn state(&self, list: &List) -> Result<ClusterState> {
        let mut found = self.decode(&list.state, self.read(&list.state).await?).await?;
        crate::upgrade::repair_state(&mut found);
        Ok(found)
    }

    /// The sizes of the objects in a folder, by path.
    pub(super) async fn sizes(&self, folder: &str) -> Result<BTreeMap<String, u64>> {
        let folder = Path::from(folder);
        let listed = self.store.list(Some(&folder)).map_ok(|object| (object.location.to_string(), object.size));
        listed.try_collect().await.map_err(|e| self.context(failed("list", &folder, &e)))
    }

    /// An object that must exist.
    pub(super) async fn read(&self, path: &str) -> Result<Bytes> {
        let found = get_opt(&self.store, &Path::from(path)).await.map_err(|e| self.context(e))?;
        found.ok_or_else(|| self.object_context(Error::corrupt("it is missing"), path))
    }

    pub(super) async fn write(&self, path: &str, bytes: Bytes) -> Result<()> {
        let path = Path::from(path);
        self.store.put(&path, bytes.into()).await.map(drop).map_err(|e| self.context(failed("create", &path, &e)))
    }

    /// Seals the bytes that `plain` gives, on a blocking thread. Returns both forms.
    pub(super) async fn seal(
        &self,
        plain: impl FnOnce() -> Result<Vec<u8>> + Send + 'static,
        base: Arc<Vec<u8>>,
    ) -> Result<(Vec<u8>, Bytes)> {
        let key = self.key.clone();
        offload::run(true, move || plain().and_then(|plain| key.seal(&plain, &base).map(|sealed| (plain, sealed)))).await
    }

    /// Opens the sealed object at `path`, and has `parse` read it, on a blocking thread.
    pub(super) async fn unseal<T: Send + 'static>(
        &self,
        path: &str,
        sealed: Bytes,
        base: Arc<Vec<u8>>,
        parse: impl FnOnce(Vec<u8>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let key = self.key.clone();
        offload::run(true, move || parse(key.open(&sealed, &base)?)).await.map_err(|e| self.object_context(e, path))
    }

    pub(super) async fn encode(&self, value: impl Serialize + Send + 'static) -> Result<Bytes> {
        Ok(self.seal(move || to_json(&value), Arc::default()).await?.1)
    }

    async fn decode<T: DeserializeOwned + Send + 'static>(&self, path: &str, sealed: Bytes) -> Result<T> {
        self.unseal(path, sealed, Arc::default(), |plain| from_json(&plain)).await
    }

    pub(super) fn context(&self, error: Error) -> Error {
        error.context(format!("repository '{}'", self.location))
    }

    fn object_context(&self, error: Error, path: &str) -> Error {
        self.context(error.context(format!("object '{path}'")))
    }
}

fn missing(url: &str) -> Error {
    Error::not_found(format!("'{url}' is not a repository of cluster backups: it has no '{LEDGER}'"))
}

pub(super) fn to_json(value: &impl Serialize) -> Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(|e| Error::internal(format!("cannot encode backup metadata: {e}")))
}

pub(super) fn from_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let text = std::str::from_utf8(bytes).map_err(|e| Error::corrupt(format!("it is not text: {e}")))?;
    json::from_deep_str(text).map_err(|e| Error::corrupt(format!("it does not decode, and a later version may have written it: {e}")))
}

/// The name of an object that is stored by its content.
pub(super) fn content_name(bytes: &[u8]) -> String {
    ring::digest::digest(&ring::digest::SHA256, bytes).as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A state without its largest parts that no restore reads.
pub(super) fn stored_state(state: &ClusterState) -> ClusterState {
    let mut stored = state.clone();
    (stored.pins, stored.backup_holds, stored.ended, stored.tablets) = Default::default();
    stored
}
