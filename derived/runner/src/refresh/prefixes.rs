//! Refresh by key prefix: traces changed input rows to values of the first key part, so that a run recomputes only those rows.
//!
//! The stored rows of the run's windows equal the SQL at the input cursors. The affected-row query returns at least the first key
//! part of every row that differs at the pinned versions. All other rows therefore equal the SQL at the pinned versions already.

use super::key_layout::is_lossless;
use super::method::Refresh;
use crate::encode::{Output, TypedColumn};
use crate::materialize::snapshot::TargetSnapshot;
use crate::run_spec::RunSpec;
use crate::window_query::affected_rows::{AffectedRows, ChangedRows, values};
use crate::window_query::semi_join::is_one_of;
use crate::window_query::window_plan;
use cluster_client::Cluster;
use cluster_client::rows::merge::Rows;
use common::key::KeyRange;
use common::value::ValueType;
use common::{Error, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::common::{Column, ScalarValue};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::logical_plan::Filter;
use datafusion::logical_expr::{Expr, LogicalPlan};
use derived::analysis::affected_rows::{MAX_KEYS, MAX_PREFIX_CHANGES, MAX_PREFIXES};
use protocol::catalog::RunMethod;
use query::from_datafusion;
use std::sync::Arc;

/// The values of the first key part that changed rows may touch.
#[derive(Debug)]
pub struct DirtyPrefixes {
    /// The position of that part in the SQL's result.
    position: usize,
    /// Distinct values, as the SQL returns them.
    values: Vec<ScalarValue>,
    /// The row keys with these values, sorted and disjoint.
    ranges: Vec<KeyRange>,
}

impl DirtyPrefixes {
    /// Finds the dirty prefixes of a run. `None` if the run must compute all rows of its windows.
    ///
    /// # Errors
    /// The errors of cluster reads, and as [`window_plan::run`].
    pub async fn find(cluster: &Arc<Cluster>, session: &SessionState, work: &RunSpec) -> Result<Option<Self>> {
        let Some((part, position)) = work.artifact.refresh_prefix() else { return Ok(None) };
        let Some(changes) = changes(cluster, work).await? else { return Ok(None) };
        let span = work.ranges.as_ref().and_then(|windows| windows.joined(1).ranges().first().copied());
        let query = work.artifact.queries(span).pop().ok_or_else(|| Error::internal("the definition has no query"))?;
        let plan = window_plan::restrict_inputs(window_plan::plan(session, &query.sql).await?, &window_plan::restrictions(work, span))?;
        match values(session, &plan, &[position], &changes, MAX_PREFIXES).await? {
            AffectedRows::Rows(batches) => Self::of(work, part.ty, position, &batches),
            AffectedRows::Unknown(why) => {
                tracing::debug!(table = %work.table.name, why, "cannot refresh by key prefix");
                Ok(None)
            }
        }
    }

    fn of(work: &RunSpec, ty: ValueType, position: usize, batches: &[RecordBatch]) -> Result<Option<Self>> {
        let (keys, mut values, mut ranges) = (work.table.key_schema(), Vec::new(), Vec::new());
        for array in batches.iter().map(|batch| batch.column(0)) {
            // A value that does not fit may belong to no result row. Computing all rows decides that.
            let typed = TypedColumn::cast(array, ty, 1).ok().filter(|_| is_lossless(array.data_type(), ty));
            let Some(typed) = typed else { return Ok(None) };
            for row in 0..array.len() {
                values.push(ScalarValue::try_from_array(array, row).map_err(|e| from_datafusion(&e))?);
                // A null that the key does not allow is in no stored row. If the SQL returns one, the run fails.
                let prefixes = keys.prefixes(&[typed.value(row)]).unwrap_or_default();
                ranges.extend(prefixes.iter().map(|prefix| KeyRange::prefix(prefix)));
            }
        }
        ranges.sort_by(|a, b| a.start.cmp(&b.start));
        ranges.dedup();
        // A salt on a later key part multiplies the ranges by its buckets.
        Ok((ranges.len() <= MAX_KEYS).then_some(Self { position, values, ranges }))
    }
}

impl Refresh for DirtyPrefixes {
    fn label(&self) -> String {
        format!("by key prefix: {}", self.values.len())
    }

    fn method(&self) -> RunMethod {
        RunMethod::Prefixes
    }

    fn is_partial(&self) -> bool {
        true
    }

    fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    fn ranges(&self) -> Option<Vec<KeyRange>> {
        Some(self.ranges.clone())
    }

    fn stored_rows(&self, base: &TargetSnapshot<'_>, work: &RunSpec, _: &Output) -> Rows {
        let windows = work.windows();
        base.rows_in(self.ranges.clone(), work.artifact.window.as_ref().map(|window| (window, &windows)))
    }

    fn restrict(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let (relation, field) = plan.schema().qualified_field(self.position);
        let column = Expr::Column(Column::new(relation.cloned(), field.name()));
        let condition = is_one_of(column, self.values.clone(), self.values.iter().any(ScalarValue::is_null));
        Filter::try_new(condition, Arc::new(plan)).map(LogicalPlan::Filter).map_err(|e| from_datafusion(&e))
    }
}

/// The input rows that changed since the stored rows were computed. `None` if they are unknown, too many, or not the only cause.
async fn changes(cluster: &Arc<Cluster>, work: &RunSpec) -> Result<Option<ChangedRows>> {
    // Expiry that a table does not follow freezes the windows that read an input by time, and alters the result of any other reader.
    let is_bounded = |name: &str| work.ranges.is_some() && work.artifact.input(name).is_some_and(|input| input.reach.is_bounded());
    let expires =
        work.inputs.iter().any(|input| input.table.max_age().is_some() && work.ages(input).is_none() && !is_bounded(&input.table.name));
    if expires || work.inputs.iter().any(|input| input.since.is_none() || input.read_until.is_some()) {
        return Ok(None);
    }
    Ok(ChangedRows::of_run(cluster, work, MAX_PREFIX_CHANGES).await?.ok())
}
