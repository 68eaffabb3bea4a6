//! Full refresh by a delta plan: recomputes all rows with the tie-breaking and the exact sums that later deltas use.

use super::method::{Refresh, Size};
use super::whole::Whole;
use crate::run_spec::RunSpec;
use crate::table::encode::Output;
use crate::table::snapshot::TargetSnapshot;
use cluster_client::rows::merge::Rows;
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;

/// A full refresh that runs a given plan instead of the SQL.
pub struct Rebuilt {
    /// Why the run is no delta.
    pub why: Whole,
    /// An optimized plan of the whole result, which runs in a [`Self::session`].
    pub plan: LogicalPlan,
}

impl Rebuilt {
    /// A copy of a session that executes plans as they are. Optimizing again could remove their tie-breaking.
    #[must_use]
    pub fn session(session: &SessionState) -> SessionState {
        SessionStateBuilder::new_from_existing(session.clone()).with_analyzer_rules(Vec::new()).with_optimizer_rules(Vec::new()).build()
    }
}

impl Refresh for Rebuilt {
    fn label(&self) -> String {
        self.why.label()
    }

    fn is_partial(&self) -> bool {
        false
    }

    fn size(&self, work: &RunSpec) -> Size {
        self.why.size(work)
    }

    fn plan(&self) -> Option<&LogicalPlan> {
        Some(&self.plan)
    }

    fn stored_rows(&self, base: &TargetSnapshot<'_>, work: &RunSpec, output: &Output) -> Rows {
        self.why.stored_rows(base, work, output)
    }
}
