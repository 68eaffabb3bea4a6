//! The interface between a run and its refresh method.

use crate::run_spec::RunSpec;
use crate::table::encode::{Encoder, Output};
use crate::table::snapshot::TargetSnapshot;
use cluster_client::rows::merge::Rows;
use common::Result;
use common::ids::RunId;
use common::key::KeyRange;
use datafusion::logical_expr::LogicalPlan;
use protocol::catalog::RunMethod;

/// What a method knows of the size of its run. It decides whether the run may go to the stage workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// Only this process can select its rows.
    InMemory,
    /// [`RunSpec::small`] holds for this method.
    AsEstimated,
    /// The estimate was made for a narrower method.
    Unknown,
}

/// A refresh method. The run computes the [restricted](Self::restrict) plan, and replaces the [stored rows](Self::stored_rows) with
/// its result.
pub trait Refresh: Send + Sync {
    /// The `path` of the run in `system.runs`.
    fn label(&self) -> String;

    /// The same for programs.
    fn method(&self) -> RunMethod {
        RunMethod::Whole
    }

    /// Whether it leaves rows of the run's windows as they are, without computing them.
    fn is_partial(&self) -> bool;

    /// Whether it has no row to compute.
    fn is_empty(&self) -> bool {
        false
    }

    /// Whether the run computes all rows if this method fails. Its restricted plan can meet values that the definition's SQL never does.
    fn is_optional(&self) -> bool {
        false
    }

    /// Whether it replaces no row, so that a stored row with the key of a new one fails the run.
    fn appends(&self) -> bool {
        false
    }

    /// See [`Size`].
    fn size(&self, _work: &RunSpec) -> Size {
        Size::AsEstimated
    }

    /// The plan that the run computes instead of the definition's SQL.
    fn plan(&self) -> Option<&LogicalPlan> {
        None
    }

    /// Restricts a plan of the definition's SQL to the rows to compute.
    ///
    /// # Errors
    /// The plan cannot be rewritten.
    fn restrict(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        Ok(plan)
    }

    /// Sets up the encoder of the result.
    fn prepare(&self, _encoder: &mut Encoder<'_>, _run: RunId) {}

    /// Removes the rows that the restricted plan returns beyond [`Self::ranges`].
    fn trim(&self, _output: &mut Output) {}

    /// The sorted key ranges that it replaces; `None` if it is not restricted by key.
    fn ranges(&self) -> Option<Vec<KeyRange>> {
        None
    }

    /// The stored rows with which `output` is compared, in key order. Merges and large results read [`Self::ranges`] instead.
    fn stored_rows(&self, base: &TargetSnapshot<'_>, work: &RunSpec, output: &Output) -> Rows;
}
