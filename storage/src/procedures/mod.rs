//! Snapshots, clones, splits and merges: each writes new manifests that reference existing SSTables. No data is copied.
//!
//! All of them protect the shared SSTables with the same protocol:
//!
//! 1. Pin the whole source for the referrer, and every other tablet whose SSTables the source's manifest references.
//! 2. Read the source's manifest again, until it references only tablets that were pinned before that read.
//! 3. Write the referrer's manifest.
//! 4. Narrow the pins to the SSTables that this manifest references.
//!
//! Before an owner deletes an SSTable, it removes it from its manifest, waits for its readers and checks the pins. An SSTable in a manifest
//! that was read after pinning therefore cannot be deleted. A crash leaves only pins behind, and every step is idempotent.
//!
//! - `snapshot`: creates and deletes snapshots.
//! - `derive`: clones, splits and merges tablets.
//! - `split_size`: the size at which a tablet is split.
//! - `end`: retires tablets and deletes their unpinned objects.
//! - `lost_wal`: frees a manifest of a WAL that is gone.

mod derive;
mod end;
mod lost_wal;
mod snapshot;
mod split_size;

pub use crate::pins::{NothingPinned, ObjectPins, PinBook};
pub use crate::sstable::RenamedEnd;
pub use common::objects::Referrer;
pub use derive::{NewTablet, Source};
pub(crate) use end::list_sstables;
pub use lost_wal::is_wal_damaged;
pub use split_size::split_bytes;

use crate::format::{LogName, Manifest, SstableName};
use crate::manifest::ManifestStore;
use common::ids::{Incarnation, ServerId, TabletId};
use common::store::SharedStore;
use common::{Error, Result};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum attempts to pin a source while the set of tablets that own its SSTables keeps changing.
const MAX_PIN_ATTEMPTS: usize = 8;
/// In a manifest that needs no WAL. No server has this id.
const NO_WAL: LogName = LogName { server: ServerId(0), incarnation: Incarnation(0) };

/// The procedures over one store.
#[derive(Clone, Debug)]
pub struct Procedures {
    store: SharedStore,
    pins: Arc<dyn ObjectPins>,
}

impl Procedures {
    /// Procedures that hold SSTables through `pins`.
    #[must_use]
    pub fn new(store: SharedStore, pins: Arc<dyn ObjectPins>) -> Self {
        Self { store, pins }
    }

    /// A tablet's newest manifest.
    ///
    /// # Errors
    /// `NotFound` if it has none, `Corrupt`, `Unavailable`.
    pub async fn manifest(&self, tablet: TabletId) -> Result<Manifest> {
        self.newest(tablet).await.map(|(_, manifest)| manifest)
    }

    async fn newest(&self, tablet: TabletId) -> Result<(u64, Manifest)> {
        let newest = ManifestStore::newest(self.store.clone(), tablet).await?;
        newest.ok_or_else(|| Error::not_found(format!("tablet {tablet} has no manifest")))
    }

    /// Steps 1 and 2: the source's manifest, all of whose SSTables are held for `referrer`.
    async fn pinned(&self, referrer: &Referrer, source: &Source) -> Result<Manifest> {
        let mut pinned = BTreeSet::new();
        if let Source::Tablet(tablet) = source {
            self.pins.pin_home(*tablet, referrer).await?;
            pinned.insert(*tablet);
        }
        for _ in 0..MAX_PIN_ATTEMPTS {
            let manifest = self.read(source).await?;
            let new: BTreeSet<_> = manifest.named().map(|name| name.home).filter(|home| !pinned.contains(home)).collect();
            if new.is_empty() {
                return Ok(manifest);
            }
            for home in new {
                self.pins.pin_home(home, referrer).await?;
                pinned.insert(home);
            }
        }
        Err(Error::unavailable(format!("{source} gains SSTables of other tablets faster than they can be pinned: try again")))
    }

    async fn read(&self, source: &Source) -> Result<Manifest> {
        match source {
            Source::Tablet(tablet) => self.manifest(*tablet).await,
            Source::Snapshot { name, tablet } => self.snapshot(name, *tablet).await,
        }
    }

    /// Step 4.
    async fn narrow(&self, referrer: &Referrer, manifest: &Manifest) -> Result<()> {
        self.pins.narrow(referrer, &names(manifest)).await
    }
}

/// All tablets that a store has a manifest or an SSTable of: one listing.
///
/// # Errors
/// `Unavailable`.
pub async fn tablets(store: &SharedStore) -> Result<Vec<TabletId>> {
    ManifestStore::tablets(store).await
}

/// A tablet's newest manifest; `None` if it has none.
///
/// # Errors
/// `Corrupt`, `Unavailable`.
pub async fn newest_manifest(store: &SharedStore, tablet: TabletId) -> Result<Option<Manifest>> {
    Ok(ManifestStore::newest(store.clone(), tablet).await?.map(|(_, manifest)| manifest))
}

/// The SSTables that a manifest names, each once.
#[must_use]
pub fn names_of(manifest: &Manifest) -> Vec<SstableName> {
    names(manifest)
}

/// The SSTables that a manifest names, each once.
pub(crate) fn names(manifest: &Manifest) -> Vec<SstableName> {
    let all: BTreeSet<_> = manifest.named().collect();
    all.into_iter().collect()
}
