//! Memory reservation: the bytes of the budget that a write holds before it is assigned a seq.

use crate::shared::Budget;

/// Releases its bytes when dropped, unless they are [kept](Self::keep).
#[derive(Debug)]
pub(crate) struct MemoryReservation<'a> {
    budget: &'a Budget,
    bytes: usize,
}

impl<'a> MemoryReservation<'a> {
    /// Bytes that were taken.
    pub(crate) fn new(budget: &'a Budget, bytes: usize) -> Self {
        Self { budget, bytes }
    }

    /// Whoever holds them from now on gives them back.
    pub(crate) fn keep(mut self) {
        self.bytes = 0;
    }
}

impl Drop for MemoryReservation<'_> {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}
