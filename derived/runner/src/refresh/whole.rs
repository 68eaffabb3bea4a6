//! Full refresh: recomputes all rows of a table without windows.

use super::method::{Refresh, Size};
use crate::encode::Output;
use crate::materialize::snapshot::TargetSnapshot;
use crate::run_spec::{MAX_SMALL_RUN_ROWS, RunSpec};
use cluster_client::rows::merge::Rows;

/// A full refresh, with the reason why no narrower method applies.
pub struct Whole(pub String);

impl Refresh for Whole {
    fn label(&self) -> String {
        format!("whole: {}", self.0)
    }

    fn is_partial(&self) -> bool {
        false
    }

    fn size(&self, work: &RunSpec) -> Size {
        // The size estimate of a table that is refreshed by key or by delta assumes another such run.
        let is_large = work.delta.as_ref().is_some_and(|delta| delta.rebuild_rows > MAX_SMALL_RUN_ROWS);
        if work.artifact.follows_rows() || is_large { Size::Unknown } else { Size::AsEstimated }
    }

    fn stored_rows(&self, base: &TargetSnapshot<'_>, _: &RunSpec, _: &Output) -> Rows {
        base.rows(None)
    }
}
