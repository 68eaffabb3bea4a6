//! Memory accounting and cancellation. Each query has a [`Budget`], which reserves bytes from a shared [`MemoryPool`].

use crate::error::{Error, Result};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// Reservations are multiples of this, so that most charges do not touch the shared counter.
const GRANULE_BYTES: usize = 16 << 10;

/// The memory of all concurrent queries.
#[derive(Debug)]
pub struct MemoryPool {
    limit: usize,
    reserved: AtomicUsize,
}

impl MemoryPool {
    /// A pool of `limit` bytes.
    pub fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, reserved: AtomicUsize::new(0) })
    }
}

/// The memory reservation and the cancellation flag of one query.
#[derive(Debug)]
pub struct Budget {
    pool: Arc<MemoryPool>,
    used: usize,
    reserved: usize,
    /// A limit on `used` besides that of the pool.
    pub(crate) ceiling: usize,
    is_cancelled: Arc<AtomicBool>,
}

impl Budget {
    /// An empty reservation.
    pub fn new(pool: &Arc<MemoryPool>) -> Self {
        Self { pool: pool.clone(), used: 0, reserved: 0, ceiling: usize::MAX, is_cancelled: Arc::default() }
    }

    /// A guard for the task that waits for the query.
    pub fn cancel_on_drop(&self) -> CancelOnDrop {
        CancelOnDrop(self.is_cancelled.clone())
    }

    /// Fails if the query was cancelled.
    #[inline]
    pub(crate) fn check(&self) -> Result<()> {
        if self.is_cancelled.load(Relaxed) { Err(Error::Cancelled) } else { Ok(()) }
    }

    /// Accounts for `bytes` more. Fails if the pool lacks them, or if the query was cancelled.
    pub fn charge(&mut self, bytes: usize) -> Result<()> {
        self.resize(self.used.saturating_add(bytes))
    }

    /// Accounts for a value that replaces another one.
    pub(crate) fn exchange(&mut self, old_bytes: usize, new_bytes: usize) -> Result<()> {
        self.resize(self.used.saturating_sub(old_bytes).saturating_add(new_bytes))
    }

    /// Reserves `bytes` for a temporary value, until the next change.
    pub(crate) fn make_room(&mut self, bytes: usize) -> Result<()> {
        self.charge(bytes)?;
        self.used -= bytes;
        Ok(())
    }

    pub(crate) fn reserved(&self) -> usize {
        self.reserved
    }

    pub(crate) fn pool_bytes(&self) -> usize {
        self.pool.limit
    }

    /// Sets the bytes in use, and returns any excess to the pool.
    pub(crate) fn resize(&mut self, used: usize) -> Result<()> {
        let limit = self.pool.limit;
        if used > limit.min(self.ceiling) {
            return Err(Error::OutOfMemory(limit));
        }
        let wanted = used.next_multiple_of(GRANULE_BYTES).min(limit);
        if wanted != self.reserved {
            let update = |total: usize| Some(total - self.reserved + wanted).filter(|total| *total <= limit);
            self.pool.reserved.try_update(Relaxed, Relaxed, update).map_err(|_| Error::Busy)?;
        }
        (self.used, self.reserved) = (used, wanted);
        self.check()
    }

    /// Allocates `len` copies of `value` after accounting for them.
    pub(crate) fn filled<T: Clone>(&mut self, value: T, len: usize) -> Result<Vec<T>> {
        self.charge(size_of::<Vec<T>>() + len * size_of::<T>())?;
        Ok(vec![value; len])
    }
}

impl Drop for Budget {
    fn drop(&mut self) {
        self.pool.reserved.fetch_sub(self.reserved, Relaxed);
    }
}

/// Cancels a query when dropped, even if another thread is evaluating it.
#[derive(Debug)]
pub struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}
