//! Selects: reads the series of a metrics table by label matchers and time.

use crate::raw::{Scan, normalize};
use crate::series::{SampleCursor, SeriesBatches, SeriesSpec, live_times, select};
use crate::tablet::Tablet;
use common::ids::Seq;
use common::{Error, Result};
use series_model::Select;

impl Tablet {
    /// The selected series as of `at`.
    ///
    /// # Errors
    /// `InvalidArgument` if the table is not a metrics table, and those of [`Self::read`].
    pub fn select(&self, spec: SeriesSpec, at: Seq) -> Result<SeriesBatches> {
        let (at, guard, state) = self.inner.snapshot(at, &spec.ranges)?;
        let (table, Select { matchers, times, output }) = (&state.known.table, spec.select);
        if !table.is_metrics() {
            return Err(Error::invalid(format!("'{}' is not a metrics table: read it as rows", table.name)));
        }
        let scan = Scan::all(normalize(&spec.ranges, self.range()), at);
        let cursor = SampleCursor::new(state.sources_of(None), &scan, matchers, times.intersect(live_times(table, None)));
        Ok(select(cursor, output, self.inner.shared.metrics.clone(), guard))
    }
}
