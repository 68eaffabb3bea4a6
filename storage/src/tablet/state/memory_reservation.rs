//! Bytes that a write holds of the budget before it is numbered.

use crate::shared::Budget;

/// Gives its bytes back unless they are [kept](Self::keep).
#[derive(Debug)]
pub(crate) struct Reserved<'a> {
    budget: &'a Budget,
    bytes: usize,
}

impl<'a> Reserved<'a> {
    /// Bytes that were taken.
    pub(crate) fn new(budget: &'a Budget, bytes: usize) -> Self {
        Self { budget, bytes }
    }

    /// Whoever holds them from now on gives them back.
    pub(crate) fn keep(mut self) {
        self.bytes = 0;
    }
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}
