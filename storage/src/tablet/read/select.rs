//! Selects: reads the series of a metrics table by label matchers and time.

use crate::raw::{Scan, normalize};
use crate::series::{SampleCursor, SeriesBatches, SeriesSpec, live_times, select};
use crate::tablet::Tablet;
use common::ids::Seq;
use common::{Error, Result};
use series_model::{Select, SelectOutput};

impl Tablet {
    /// The selected series as of `at`.
    ///
    /// # Errors
    /// `InvalidArgument` if the table is neither a metrics table nor a roll-up, and those of [`Self::read`].
    pub fn select(&self, spec: SeriesSpec, at: Seq) -> Result<SeriesBatches> {
        let (at, guard, state) = self.inner.snapshot(at, &spec.ranges)?;
        let (table, Select { matchers, times, output }) = (&state.known.table, spec.select);
        if !state.known.has_series() {
            return Err(Error::invalid(format!("'{}' is not a metrics table: read it as rows", table.name)));
        }
        let scan = Scan::all(normalize(&spec.ranges, self.range()), at);
        let live = if output == SelectOutput::StoredSamples { times } else { live_times(table, self.inner.now_for(&state), None) };
        let cursor = SampleCursor::new(state.sources_of(None), table, &scan, matchers, times.intersect(live));
        Ok(select(cursor, output, self.inner.shared.metrics.clone(), guard))
    }
}
