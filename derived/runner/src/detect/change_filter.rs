//! Irrelevant-update filter: applies a definition's constant predicates to the changed rows of an input.
//!
//! A changed row makes no window dirty if both its old and its new image fail the predicates.

use crate::queries::window_plan::{self, name_of};
use common::Result;
use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::utils::{conjunction, disjunction, split_conjunction};
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};
use datafusion::physical_expr::PhysicalExpr;
use derived::Artifact;
use query::{Sql, from_datafusion};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// A predicate that accepts every row of an input that any scan of that input can return.
#[derive(Debug)]
pub struct ChangeFilter {
    /// The columns that it looks at.
    schema: SchemaRef,
    condition: Arc<dyn PhysicalExpr>,
}

impl ChangeFilter {
    /// Those of a definition, by the names of the inputs that have one.
    ///
    /// # Errors
    /// `InvalidArgument` if its SQL cannot be planned.
    pub async fn all(sql: &Sql, artifact: &Artifact) -> Result<HashMap<String, Self>> {
        // Conditions on the ends of windows, or on the time of a run, are not constant.
        if artifact.uses_run_time || artifact.window.as_ref().is_some_and(|window| window.per_window) {
            return Ok(HashMap::new());
        }
        let session = sql.session(HashMap::new())?;
        let plan = session.optimize(&window_plan::plan(&session, &artifact.sql).await?).map_err(|e| from_datafusion(&e))?;
        let mut scans: HashMap<String, (SchemaRef, Vec<Option<Expr>>)> = HashMap::new();
        let walked = plan.apply_plans(|node| {
            let Some((scan, condition)) = filtered_scan(node) else { return Ok(TreeNodeRecursion::Continue) };
            scans.entry(name_of(&scan.table_name)).or_insert_with(|| (scan.source.schema(), Vec::new())).1.push(condition);
            Ok(TreeNodeRecursion::Jump)
        });
        walked.map_err(|e| from_datafusion(&e))?;
        let change_filter = |(name, (schema, conditions)): (String, (SchemaRef, Vec<Option<Expr>>))| {
            Some((name, Self::of(&session, &schema, disjunction(conditions.into_iter().collect::<Option<Vec<_>>>()?)?)?))
        };
        Ok(scans.into_iter().filter_map(change_filter).collect())
    }

    fn of(session: &SessionState, table: &Schema, condition: Expr) -> Option<Self> {
        let used = condition.column_refs().iter().map(|column| table.index_of(&column.name).ok()).collect::<Option<BTreeSet<_>>>()?;
        let schema = Arc::new(table.project(&Vec::from_iter(used)).ok()?);
        let condition = session.create_physical_expr(condition, &DFSchema::try_from(schema.clone()).ok()?).ok()?;
        Some(Self { schema, condition })
    }

    /// Returns the rows of `batch` that pass. If evaluation fails, all rows pass, and the run reports the error.
    #[must_use]
    pub fn filter_changes(&self, batch: RecordBatch) -> RecordBatch {
        self.passing(&batch).unwrap_or(batch)
    }

    fn passing(&self, batch: &RecordBatch) -> Option<RecordBatch> {
        let columns = self.schema.fields().iter().map(|field| batch.column_by_name(field.name()).cloned()).collect::<Option<_>>()?;
        let passes = self.condition.evaluate(&RecordBatch::try_new(self.schema.clone(), columns).ok()?).ok()?;
        filter_record_batch(batch, passes.into_array(batch.num_rows()).ok()?.as_boolean_opt()?).ok()
    }
}

/// A scan, or one with a filter right above it, and what holds of all rows that come out.
fn filtered_scan(node: &LogicalPlan) -> Option<(&TableScan, Option<Expr>)> {
    let (scan, above) = match node {
        LogicalPlan::TableScan(scan) => (scan, Vec::new()),
        // With a subquery it is walked as any other node, so that the scans in there are found.
        LogicalPlan::Filter(filter) if is_constant(&filter.predicate) => match filter.input.as_ref() {
            LogicalPlan::TableScan(scan) if scan.fetch.is_none() => (scan, split_conjunction(&filter.predicate)),
            _ => return None,
        },
        _ => return None,
    };
    let conditions = scan.filters.iter().chain(above).filter(|condition| is_constant(condition));
    Some((scan, conjunction(conditions.cloned().map(unnormalize_col))))
}

/// Whether a row alone decides it.
fn is_constant(condition: &Expr) -> bool {
    let looks_elsewhere = |e: &Expr| {
        matches!(
            e,
            Expr::OuterReferenceColumn(..) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_) | Expr::ScalarSubquery(_)
        )
    };
    !condition.exists(|e| Ok(looks_elsewhere(e))).unwrap_or(true)
}
