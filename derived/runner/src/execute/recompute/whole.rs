//! Full refresh: recomputes all rows of a table, or of the run's windows.

use super::method::{Refresh, Size};
use super::windows::Windows;
use crate::run_spec::{MAX_SMALL_RUN_ROWS, RunSpec};
use crate::table::encode::Output;
use crate::table::snapshot::TargetSnapshot;
use cluster_client::rows::merge::Rows;

/// A full refresh, with the reason why no narrower method applies. New windows need none.
pub struct Whole(pub String);

impl Refresh for Whole {
    fn label(&self) -> String {
        if self.0.is_empty() { String::new() } else { format!("whole: {}", self.0) }
    }

    fn is_partial(&self) -> bool {
        false
    }

    fn size(&self, work: &RunSpec) -> Size {
        // The size estimate of a table that is refreshed by key or by delta assumes another such run.
        let is_large = work.delta.as_ref().is_some_and(|delta| delta.rebuild_rows > MAX_SMALL_RUN_ROWS);
        if work.artifact.follows_rows() || is_large { Size::Unknown } else { Size::AsEstimated }
    }

    fn stored_rows(&self, base: &TargetSnapshot<'_>, work: &RunSpec, output: &Output) -> Rows {
        Windows.stored_rows(base, work, output)
    }
}
