//! The windows of a delta: which rows of a step belong to them, and how the definition's plan keeps their state.

use crate::run_spec::RunSpec;
use crate::table::encode::{TypedColumn, instant, time_type};
use crate::table::window_records::contains_time;
use common::time::Micros;
use common::version::RangeSet;
use datafusion::arrow::array::BooleanArray;
use datafusion::arrow::compute::filter_record_batch;
use delta::{Abandoned, DeltaPlan, Weighted, WindowScope, WindowTime};
use derived::analysis::bounds::Reach;
use derived::artifact::OutputWindow;
use std::sync::Arc;

/// The windows of one run.
#[derive(Debug)]
pub struct RunWindows {
    window: OutputWindow,
    windows: RangeSet,
    /// A row in this range moves the start of the table, which only a rebuild does.
    lookback: RangeSet,
}

impl RunWindows {
    /// `None` for a table without windows.
    #[must_use]
    pub fn of(work: &RunSpec, lookback: &RangeSet) -> Option<Self> {
        Some(Self { window: work.artifact.window.clone()?, windows: work.windows(), lookback: lookback.clone() })
    }

    /// Makes the plan of the run's query keep its state by window.
    #[must_use]
    pub fn plan(self, plan: DeltaPlan, work: &RunSpec) -> DeltaPlan {
        let artifact = &work.artifact;
        let time = match self.windows.ranges().first().filter(|_| self.window.per_window) {
            Some((start, _)) => WindowTime::Fixed(*start),
            None => WindowTime::Column(artifact.columns.iter().position(|c| c.name == self.window.time_column).unwrap_or_default()),
        };
        let is_traced = |table: &str| artifact.input(table).is_none_or(|input| input.reach == Reach::Keys);
        plan.in_windows(time, &(Arc::new(self) as Arc<dyn WindowScope>), &work.fingerprint, &is_traced)
    }

    /// The result rows that are in the run's windows.
    ///
    /// # Errors
    /// For a row that only a rebuild can place or report.
    pub fn select(&self, rows: &Weighted) -> Result<Weighted, Abandoned> {
        let times = TypedColumn::of(rows.batch(), &self.window.time_column, time_type(&self.window), 1)?;
        let is_inside = |row| {
            let inside = self.maintains(instant(&self.window, &times.value(row)?)?)?;
            (inside || !self.window.per_window).then_some(inside)
        };
        let mask: Option<Vec<bool>> = (0..rows.len()).map(is_inside).collect();
        let mask = mask.ok_or_else(|| Abandoned::OverBudget("a change lies outside all windows".into()))?;
        let weights = rows.weights().iter().zip(&mask).filter(|(_, kept)| **kept).map(|(weight, _)| *weight).collect();
        Weighted::new(filter_record_batch(rows.batch(), &BooleanArray::from(mask))?, weights)
    }
}

impl WindowScope for RunWindows {
    fn window_of(&self, time: Micros) -> Micros {
        self.window.windows.floor(self.window.instant(time))
    }

    fn maintains(&self, start: Micros) -> Option<bool> {
        (!contains_time(&self.lookback, start)).then(|| contains_time(&self.windows, start))
    }

    fn starts(&self) -> Vec<Micros> {
        self.windows.ranges().iter().flat_map(|(start, end)| self.window.windows.iter(*start, *end)).map(|(start, _)| start).collect()
    }
}
