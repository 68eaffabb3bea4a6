//! Writes of packed rows: cells are copied from the request to the WAL record without becoming mutations.
//!
//! The fast path takes a batch only if it accepts every row as it is. Any other batch is unpacked and takes the general path, which
//! rejects single rows and raises timestamps.

use crate::tablet::{RequestId, Tablet};
use common::row::Committed;
use common::row::packed::PackedRows;
use common::{Result, limits};

impl Tablet {
    /// Has the effect of [`Self::supersede`] followed by [`Self::write`], for the mutations of `rows`.
    ///
    /// # Errors
    /// As for those two.
    pub async fn write_packed(&self, rows: &PackedRows, request_id: Option<RequestId>) -> Result<Vec<Result<Committed>>> {
        if rows.is_empty() || !self.accepts_all(rows) || self.may_be_shadowed(rows) {
            let mut rows = rows.mutations();
            self.supersede(&mut rows).await?;
            return self.write(rows, request_id).await;
        }
        self.inner.write_valid(rows, request_id).await
    }

    /// False if [`Self::supersede`] would certainly change no row.
    fn may_be_shadowed(&self, rows: &PackedRows) -> bool {
        let now = self.inner.timestamp(&mut self.inner.numbering.lock());
        // A replacing row deletes whatever could shadow it.
        self.inner.may_be_shadowed(now, rows.iter().filter(|row| !row.head.replaces).map(|row| (row.head.key, row.head.timestamp)))
    }

    /// Packed rows are always within the size limits of keys, qualifiers and values.
    fn accepts_all(&self, rows: &PackedRows) -> bool {
        let table = self.inner.table();
        !table.spec.append_only
            && !table.is_metrics()
            && !table.spec.checks_writes()
            && rows.mutation_count() <= limits::MAX_MUTATIONS_PER_REQUEST
            && rows.columns().iter().all(|(family, _)| table.family_by_id(*family).is_some())
            && rows.iter().all(|row| self.range().contains(row.head.key))
    }
}
