//! The resume position of an ordered scan.

use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;

/// The key of the last row that an ordered scan has examined. Clones share it.
///
/// After each batch, all result rows up to this key have been returned, and none beyond it.
#[derive(Clone, Debug, Default)]
pub struct ScanPosition(Arc<Mutex<Vec<u8>>>);

impl ScanPosition {
    /// The key; empty before the first row.
    #[must_use]
    pub fn key(&self) -> Bytes {
        Bytes::copy_from_slice(&self.0.lock())
    }

    pub(super) fn set(&self, key: &[u8]) {
        key.clone_into(&mut self.0.lock());
    }
}

impl PartialEq for ScanPosition {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}
