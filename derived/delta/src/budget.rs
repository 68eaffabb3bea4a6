//! The limits of one step, and the meter that enforces them.

use crate::error::{Abandoned, Result};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

/// What a step may use before it is abandoned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// Rows read: changes, looked-up rows and rows of state.
    pub rows: u64,
    /// Bytes of the rows that the step keeps, plus those of its largest intermediate result. Its peak memory is a few times this.
    pub bytes: usize,
}

/// Counts what a step has used.
#[derive(Debug)]
pub(crate) struct Meter {
    budget: Budget,
    rows: AtomicU64,
    bytes: AtomicUsize,
}

impl Meter {
    pub fn new(budget: Budget) -> Self {
        Self { budget, rows: AtomicU64::new(0), bytes: AtomicUsize::new(0) }
    }

    pub fn rows_read(&self) -> u64 {
        self.rows.load(Relaxed)
    }

    pub fn rows_left(&self) -> u64 {
        self.budget.rows.saturating_sub(self.rows_read())
    }

    /// Records rows that were read.
    pub fn read(&self, rows: usize) -> Result<()> {
        self.rows.fetch_add(rows as u64, Relaxed);
        if self.rows_read() > self.budget.rows { Err(self.too_many_rows()) } else { Ok(()) }
    }

    pub fn too_many_rows(&self) -> Abandoned {
        Abandoned::OverBudget(format!("it would read more than {} rows", self.budget.rows))
    }

    /// Records bytes that stay in memory until the step ends.
    pub fn hold(&self, bytes: usize) -> Result<()> {
        self.fits(bytes)?;
        self.bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }

    /// Checks that there is room for an intermediate result.
    pub fn fits(&self, bytes: usize) -> Result<()> {
        if self.bytes.load(Relaxed).saturating_add(bytes) > self.budget.bytes {
            return Err(Abandoned::TooLarge(format!("it would hold more than {} bytes in memory", self.budget.bytes)));
        }
        Ok(())
    }
}
