//! The stored object behind an SSTable: its path for errors, its assigned seq, and the damage that reads have found in it.

use crate::metrics::Metrics;
use common::Error;
use common::ids::Seq;
use common::objects::Damage;
use object_store::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

/// The values of [`Object::damage`], by their stored number.
const FINDINGS: [Option<Damage>; 3] = [None, Some(Damage::Missing), Some(Damage::Corrupt)];

/// An object that blocks were read from.
#[derive(Debug)]
pub(crate) struct Object {
    pub(crate) path: Path,
    pub(crate) metrics: Arc<Metrics>,
    /// The seq of everything inside, if the manifest gives it one: it was written before it was numbered.
    pub(crate) given: Option<Seq>,
    /// An index into [`FINDINGS`].
    pub(crate) finding: AtomicU8,
}

impl Object {
    /// The error for bytes at `offset` that do not decode. Counts and records it.
    pub(crate) fn damaged(&self, offset: u64, why: &str) -> Error {
        self.metrics.checksum_errors.add(1);
        self.set_damage(Some(Damage::Corrupt));
        Error::corrupt(format!("object '{}' at offset {offset}: {why}", self.path))
    }

    /// The error for an object that the store does not have. Records it.
    pub(crate) fn missing(&self) -> Error {
        self.set_damage(Some(Damage::Missing));
        missing_object(&self.path)
    }

    /// What reads and scrubs have found wrong with the stored object.
    pub(crate) fn damage(&self) -> Option<Damage> {
        FINDINGS[usize::from(self.finding.load(Ordering::Relaxed))]
    }

    pub(crate) fn set_damage(&self, damage: Option<Damage>) {
        let index = FINDINGS.iter().position(|finding| *finding == damage).unwrap_or_default();
        self.finding.store(index as u8, Ordering::Relaxed);
    }

    /// Decodes bytes of the disk cache. A failure says nothing about the stored object, so it is not recorded.
    pub(crate) fn decode_cached<T>(&self, decode: impl FnOnce() -> common::Result<T>) -> common::Result<T> {
        let before = self.damage();
        decode().inspect_err(|_| self.set_damage(before))
    }
}

/// The error for an object that a manifest names and the store lacks. It is `Corrupt`, because clients take `NotFound` for an absent row.
pub(crate) fn missing_object(path: &Path) -> Error {
    Error::corrupt(format!("object '{path}' is missing from the object store: put it back, or restore its table from a backup"))
}
