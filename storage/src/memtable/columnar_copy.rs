//! The slot in which scans keep their columnar copy of a memtable, so that the copy is freed with it.

use std::any::Any;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// The copy's type is opaque here, because it consists of SSTables, whose writer depends on this module.
#[derive(Debug, Default)]
pub(crate) struct ColumnarCopy {
    runs: OnceLock<Arc<dyn Any + Send + Sync>>,
    bytes: AtomicUsize,
}

impl ColumnarCopy {
    /// The copy, which starts empty. `None` if an earlier call asked for another type.
    pub(crate) fn runs<T: Any + Default + Send + Sync>(&self) -> Option<Arc<T>> {
        self.runs.get_or_init(|| Arc::new(T::default())).clone().downcast().ok()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_bytes(&self, bytes: usize) {
        self.bytes.store(bytes, Ordering::Relaxed);
    }
}
