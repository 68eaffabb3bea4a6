//! Which stored objects exist, by name, whose manifests hold them, and how they can be damaged.

use crate::ids::{Epoch, TabletId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// An SSTable's name for ever; its owner deletes it, nobody else.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SstableName {
    /// The tablet that made it.
    pub home: TabletId,
    /// The epoch at which it was made.
    pub epoch: Epoch,
    /// Counts within the home tablet.
    pub number: u64,
}

impl SstableName {
    /// The path of its object in the cluster's store.
    #[must_use]
    pub fn path(&self) -> String {
        format!("tablets/{}/sst/{:010}-{:020}", self.home, self.epoch.0, self.number)
    }
}

/// Whose manifest names SSTables of other tablets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Referrer {
    /// A tablet: a clone, a part of a split one, or a merged one.
    Tablet(TabletId),
    /// A named snapshot of a tablet.
    Snapshot {
        /// The snapshot's name.
        name: String,
        /// The tablet.
        tablet: TabletId,
    },
}

impl fmt::Display for Referrer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tablet(tablet) => write!(f, "tablet {tablet}"),
            Self::Snapshot { name, tablet } => write!(f, "snapshot '{name}' of tablet {tablet}"),
        }
    }
}

/// What is wrong with a stored object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Damage {
    /// The object store does not have it.
    Missing,
    /// Its size or one of its checksums is wrong.
    Corrupt,
}

/// A damaged object of a tablet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedObject {
    /// The SSTable, or `None` for the tablet's newest manifest.
    pub sstable: Option<SstableName>,
    /// What is wrong with it.
    pub damage: Damage,
}

impl DamagedObject {
    /// A clause with the object's path, such as `object 'tablets/7/sst/…' is missing`.
    #[must_use]
    pub fn describe(&self, tablet: TabletId) -> String {
        let damage = if self.damage == Damage::Missing { "missing" } else { "corrupt" };
        match self.sstable {
            Some(name) => format!("object '{}' is {damage}", name.path()),
            None => format!("the newest object in 'tablets/{tablet}/manifest' is {damage}"),
        }
    }
}
