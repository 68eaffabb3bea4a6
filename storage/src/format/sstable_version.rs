//! SSTable format versions, and the setting that selects the one to write.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

/// An SSTable format that this release writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SstableVersion {
    /// Read by every release.
    V4 = 4,
    /// Read from release 0.3.0 on. It is smaller, and single rows are decoded without the rest of their block.
    V5 = 5,
}

impl SstableVersion {
    /// The newest that this release reads.
    pub const NEWEST: Self = Self::V5;

    /// Its number in the footer.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// The newest version whose number is at most `number`, or the oldest if there is none.
    #[must_use]
    pub const fn up_to(number: u16) -> Self {
        if number >= Self::V5.number() { Self::V5 } else { Self::V4 }
    }
}

/// The version of new SSTables. Clones share it, so it can change while an engine runs.
#[derive(Clone, Debug)]
pub struct WriteVersion(Arc<AtomicU16>);

impl WriteVersion {
    /// Begins with `version`.
    #[must_use]
    pub fn new(version: SstableVersion) -> Self {
        Self(Arc::new(AtomicU16::new(version.number())))
    }

    /// The current version.
    #[must_use]
    pub fn get(&self) -> SstableVersion {
        SstableVersion::up_to(self.0.load(Ordering::Relaxed))
    }

    /// Applies to the flushes, compactions and ingests that begin afterwards.
    pub fn set(&self, version: SstableVersion) {
        self.0.store(version.number(), Ordering::Relaxed);
    }
}
