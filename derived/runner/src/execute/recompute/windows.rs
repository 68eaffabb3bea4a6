//! Refresh by window: recomputes all rows of the run's windows.

use super::method::Refresh;
use crate::run_spec::RunSpec;
use crate::table::encode::Output;
use crate::table::snapshot::TargetSnapshot;
use cluster_client::rows::merge::Rows;
use futures::StreamExt;

/// The method that adds no restriction to the run's own.
pub struct Windows;

impl Refresh for Windows {
    fn label(&self) -> String {
        String::new()
    }

    fn is_partial(&self) -> bool {
        false
    }

    fn stored_rows(&self, base: &TargetSnapshot<'_>, work: &RunSpec, _: &Output) -> Rows {
        let (window, windows) = (work.artifact.window.as_ref(), work.windows());
        if work.first && window.is_some_and(|window| base.has_time_in_key(window)) {
            return futures::stream::empty().boxed();
        }
        base.rows(window.map(|window| (window, &windows)))
    }
}
