//! Delta plans: the entry points of the crate.

use crate::budget::Budget;
use crate::error::{Abandoned, Result, Unsupported};
use crate::inputs::{AccessPaths, Inputs};
use crate::state::{StateEdits, StateReader};
use crate::tree::Tree;
use crate::weighted::Weighted;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use std::collections::{BTreeMap, BTreeSet};

/// A query, prepared for computing the changes of its result from the changes of its inputs.
#[derive(Debug)]
pub struct DeltaPlan {
    pub(crate) tree: Tree,
    stamp: u64,
}

/// The outcome of one step.
#[derive(Debug)]
pub struct Step {
    /// The consolidated changes of the result, with the query's column names and types. All fields are nullable.
    pub rows: Weighted,
    /// The changes of the state, which must be published together with `rows`.
    pub state: StateEdits,
    /// The changes, looked-up rows and rows of state that the step has received.
    pub rows_read: u64,
}

/// Columns by which steps look up a table's rows, and for which its row key is of no use: a candidate for an index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WantedIndex {
    /// The table, as `dataset.name`.
    pub table: String,
    /// The columns, in the table's order.
    pub columns: Vec<String>,
    /// The input tables whose changes cause these lookups.
    pub causes: BTreeSet<String>,
}

impl DeltaPlan {
    /// Analyzes a plan that `session` has optimized. The result depends on no statistics.
    ///
    /// # Errors
    /// The reason why the query can only be recomputed.
    pub fn of(_optimized: &LogicalPlan, _session: &SessionState) -> Result<Self, Unsupported> {
        Err(Unsupported::new("its operators have no delta rules"))
    }

    /// A hash of the operators and their ids. A step needs a result and a state that were made by a plan with the same stamp.
    #[must_use]
    pub fn stamp(&self) -> u64 {
        self.stamp
    }

    /// The optimized plan of the whole result, with the tie-breaking and the exact sums of steps. It must not be optimized again.
    #[must_use]
    pub fn logical(&self) -> &LogicalPlan {
        &self.tree.logical
    }

    /// The columns that the plan reads, by table.
    #[must_use]
    pub fn tables(&self) -> BTreeMap<String, Vec<String>> {
        BTreeMap::new()
    }

    /// The indexes that would spare steps a scan. Existing indexes are among them: only [`crate::Path::Key`] counts as served.
    #[must_use]
    pub fn lookups(&self, _paths: &dyn AccessPaths) -> Vec<WantedIndex> {
        Vec::new()
    }

    /// The estimated number of rows that a step reads, given the number of changed row images of each table.
    #[must_use]
    pub fn estimate(&self, changed: &BTreeMap<String, u64>, _paths: &dyn AccessPaths) -> u64 {
        changed.values().sum()
    }

    /// Computes the changes of the result and of the state from the changes of the inputs.
    ///
    /// # Errors
    /// The reason why the table must be rebuilt instead.
    pub async fn step(&self, _session: &SessionState, _inputs: &dyn Inputs, _state: &dyn StateReader, _budget: Budget) -> Result<Step> {
        Err(Abandoned::Failed("its operators have no delta rules".into()))
    }
}
