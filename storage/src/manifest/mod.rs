//! Manifest store: reads and writes the versions of a tablet's manifest in its register in the object store.
//!
//! The server that writes the next version owns the tablet. An owner that loses the race for a version is fenced.

use crate::format::{Manifest, names};
use common::ids::TabletId;
use common::register::Register;
use common::store::SharedStore;
use common::{Error, ErrorKind, Result};
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Number of puts between searches for old manifest versions to delete.
const PUTS_PER_TRIM: u64 = 16;

/// The newest manifest as this owner knows it.
#[derive(Debug)]
pub(crate) struct ManifestStore {
    register: Register,
    number: u64,
    current: Manifest,
    /// A put of unknown outcome: the next number may hold it.
    unsettled: Option<Vec<u8>>,
    /// The latest deletion of old versions.
    trimming: Option<JoinHandle<()>>,
    /// When the latest successful [`Self::confirm_owner`] began to read.
    confirmed: Option<Instant>,
}

impl ManifestStore {
    /// The newest manifest of a tablet; `None` if it never had one.
    pub(crate) async fn newest(store: SharedStore, tablet: TabletId) -> Result<Option<(u64, Manifest)>> {
        let newest = register(store, tablet).newest().await?;
        let decode = |v: common::register::Version| {
            let manifest = Manifest::decode(&v.content).map_err(|e| e.context(format!("manifest {} of tablet {tablet}", v.number)))?;
            Ok((v.number, manifest))
        };
        newest.map(decode).transpose()
    }

    /// Deletes all versions, upward: the tablet has ended, and its id is never used again.
    pub(crate) async fn remove(store: SharedStore, tablet: TabletId) -> Result<()> {
        register(store, tablet).trim(u64::MAX).await
    }

    /// All tablets that have a manifest or an SSTable.
    pub(crate) async fn tablets(store: &SharedStore) -> Result<Vec<TabletId>> {
        let folder = names::tablets_prefix();
        let listed = store.list_with_delimiter(Some(&folder)).await.map_err(|e| common::store::failed("list", &folder, &e))?;
        Ok(listed.common_prefixes.iter().filter_map(|p| p.filename()?.parse().ok().map(TabletId)).collect())
    }

    /// Takes over from version `number` (0: there is none) by putting `manifest`.
    ///
    /// # Errors
    /// `Fenced` if another has taken over, `Unavailable`.
    pub(crate) async fn take(store: SharedStore, number: u64, manifest: Manifest) -> Result<Self> {
        let register = register(store, manifest.tablet);
        let mut this = Self { register, number, current: manifest.clone(), unsettled: None, trimming: None, confirmed: None };
        this.put(manifest).await?;
        Ok(this)
    }

    /// A manifest that is in no object store, for a read replica.
    pub(crate) fn detached(current: Manifest) -> Self {
        let register = register(std::sync::Arc::new(object_store::memory::InMemory::new()), current.tablet);
        Self { register, number: 0, current, unsettled: None, trimming: None, confirmed: None }
    }

    /// The number of the last version that this owner has put.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    pub(crate) fn current(&self) -> &Manifest {
        &self.current
    }

    /// Replaces the manifest.
    ///
    /// # Errors
    /// `Fenced` if another owner has: this one must stop at once. `Unavailable`: the outcome is unknown; nothing
    /// that either version names may be deleted, and the next put settles it.
    pub(crate) async fn put(&mut self, next: Manifest) -> Result<()> {
        fail::fail_point!("manifest-put", |_| Err(Error::unavailable("failpoint: manifest-put")));
        let bytes = next.encode()?;
        loop {
            let number = self.number + 1;
            match self.register.put(number, next.epoch.0, &bytes).await {
                Ok(true) => break,
                Ok(false) if self.holds(number, &bytes).await? => break,
                Ok(false) => self.resolve_put(number, &next).await?,
                Err(e) => {
                    if e.kind == ErrorKind::Unavailable {
                        self.unsettled = Some(bytes);
                    }
                    return Err(e);
                }
            }
        }
        fail::fail_point!("manifest-put-done");
        self.number += 1;
        self.current = next;
        self.unsettled = None;
        if self.number.is_multiple_of(PUTS_PER_TRIM) {
            self.trim_in_background();
        }
        Ok(())
    }

    /// Checks that no other owner had put a version at the time `asked`. Callers that have queued for the store share one check.
    ///
    /// # Errors
    /// `Fenced`, `Unavailable`.
    pub(crate) async fn confirm_owner(&mut self, asked: Instant) -> Result<()> {
        if self.confirmed.is_some_and(|began| began > asked) {
            return Ok(());
        }
        let (began, tablet, epoch) = (Instant::now(), self.current.tablet, self.current.epoch);
        let fenced = || Error::fenced(format!("tablet {tablet}: another owner has put a manifest, so epoch {epoch} is fenced"));
        let mut newest = self.number;
        // An own put of unknown outcome may have landed.
        while let Some(next) = self.register.read(newest + 1).await? {
            if next.epoch != epoch.0 {
                return Err(fenced());
            }
            newest += 1;
        }
        // Versions are deleted upward. While this one exists, the next one is absent because nobody has written it.
        self.register.read(newest).await?.ok_or_else(fenced)?;
        self.confirmed = Some(began);
        Ok(())
    }

    /// Deletes old versions. The future does not borrow the store, so that puts need not wait for it.
    pub(crate) fn trim(&self) -> impl Future<Output = Result<()>> + use<> {
        let (register, newest) = (self.register.clone(), self.number);
        async move { register.trim(newest).await }
    }

    /// Starts deleting old versions, unless that is still going on. It takes a round trip per version, which flushes must not wait for.
    fn trim_in_background(&mut self) {
        if self.trimming.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        let (register, newest, tablet) = (self.register.clone(), self.number, self.current.tablet);
        self.trimming = Some(tokio::spawn(async move {
            if let Err(e) = register.trim(newest).await {
                tracing::warn!(error = %e, tablet = %tablet, "failed to delete old manifests; keeping them for now");
            }
        }));
    }

    /// Skips a version that this owner wrote although its put appeared to fail.
    async fn resolve_put(&mut self, number: u64, next: &Manifest) -> Result<()> {
        let own = match self.unsettled.take() {
            Some(bytes) => self.holds(number, &bytes).await?,
            None => false,
        };
        if !own {
            return Err(Error::fenced(format!(
                "tablet {}: another owner has put manifest {number}, so epoch {} is fenced",
                next.tablet, next.epoch
            )));
        }
        self.number = number;
        Ok(())
    }

    /// Whether version `number` is these bytes, and follows its predecessor: else the number had been deleted, and the
    /// put that created it anew was lost.
    async fn holds(&self, number: u64, bytes: &[u8]) -> Result<bool> {
        let mine = self.register.read(number).await?.is_some_and(|v| v.content == bytes);
        Ok(mine && (number == 1 || self.register.read(number - 1).await?.is_some()))
    }
}

fn register(store: SharedStore, tablet: TabletId) -> Register {
    Register::new(store, names::manifest_prefix(tablet))
}
