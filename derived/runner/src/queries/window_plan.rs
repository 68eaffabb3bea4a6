//! Window plans: plans a definition's SQL, restricts its input scans to the event times that some windows need, and runs it.

use crate::run_spec::{PinnedInput, RunSpec};
use common::time::{DAY_MICROS, Micros, TimeRange};
use common::{Error, Result};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::TableReference;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::error::DataFusionError;
use datafusion::execution::TaskContext;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, TableScan, lit};
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream, execute_stream};
use datafusion::scalar::ScalarValue;
use futures::TryStreamExt;
use parking_lot::Mutex;
use query::{ROWS_EXAMINED, ROWS_SCANNED, from_datafusion};
use sql_dialect::plan_traversal::PlanNode;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// The event times of an input that a run reads: values of its time column, a date as its midnight.
#[derive(Clone, Debug)]
pub struct Restriction {
    /// The input's time column.
    pub column: String,
    /// Its type: timestamp or date.
    pub date: bool,
    /// Rows may be without a time; those are always read.
    pub nullable: bool,
    /// What is read.
    pub times: TimeRange,
}

impl Restriction {
    /// `column >= start and column < end`; `None` if nothing is left out.
    fn predicate(&self, column: Expr) -> Option<Expr> {
        let bound = |t: Micros| match self.date {
            // A date lies at its midnight, so the first one at or after an instant is the next full day.
            true => ScalarValue::Date32(i32::try_from(t.0.div_euclid(DAY_MICROS) + i64::from(t.0.rem_euclid(DAY_MICROS) != 0)).ok()),
            false => ScalarValue::TimestampMicrosecond(Some(t.0), None),
        };
        let from = (self.times.start != Micros::MIN).then(|| column.clone().gt_eq(lit(bound(self.times.start))));
        let until = (self.times.end != Micros::MAX).then(|| column.clone().lt(lit(bound(self.times.end))));
        let within = match (from, until) {
            (Some(from), Some(until)) => from.and(until),
            (one, other) => one.or(other)?,
        };
        Some(if self.nullable { within.or(column.is_null()) } else { within })
    }
}

/// The result of a query.
pub struct Output {
    /// What it gave.
    pub batches: Vec<RecordBatch>,
}

/// The SQL that a run's session has planned last, with its plan. The lock is never held across an await.
#[derive(Default)]
struct LastPlan(Mutex<Option<(String, LogicalPlan)>>);

/// Makes a session and its copies resolve the same SQL only once in a row. A run often analyzes its SQL before it computes it.
///
/// A copy that has other tables must not use [`plan`].
pub fn reuse_plans(session: &mut SessionState) {
    session.config_mut().set_extension(Arc::new(LastPlan::default()));
}

/// Plans `sql` as it stands.
///
/// # Errors
/// `InvalidArgument` if it does not resolve.
pub async fn plan(session: &SessionState, sql: &str) -> Result<LogicalPlan> {
    let Some(last) = session.config().get_extension::<LastPlan>() else { return query::plan(session, sql).await };
    let known = last.0.lock().as_ref().filter(|(text, _)| text == sql).map(|(_, plan)| plan.clone());
    if let Some(plan) = known {
        return Ok(plan);
    }
    let plan = query::plan(session, sql).await?;
    *last.0.lock() = Some((sql.to_owned(), plan.clone()));
    Ok(plan)
}

/// What some windows read of each input, where that is not everything.
#[must_use]
pub fn restrictions(work: &RunSpec, windows: Option<(Micros, Micros)>) -> HashMap<String, Restriction> {
    let one = |pinned: &PinnedInput| {
        let table = &pinned.table;
        let input = work.artifact.input(&table.name)?;
        let (time, reads) = (input.time.as_ref()?, work.artifact.reads(input, windows)?);
        let times = TimeRange { end: pinned.read_until.map_or(reads.end, |until| until.min(reads.end)), ..reads };
        let nullable = table.key_part(&time.column).is_none_or(|(_, part)| part.codec.nullable);
        Some((table.name.clone(), Restriction { column: time.column.clone(), date: time.date, nullable, times }))
    };
    work.inputs.iter().filter_map(one).collect()
}

/// Restricts the scans of inputs, by table name, to the event times that the windows can need.
///
/// # Errors
/// `Internal` if the plan cannot be rewritten.
pub fn restrict_inputs(plan: LogicalPlan, inputs: &HashMap<String, Restriction>) -> Result<LogicalPlan> {
    if inputs.is_empty() {
        return Ok(plan);
    }
    let restrict = |node: LogicalPlan| match &node {
        LogicalPlan::TableScan(scan) => match predicate_of(scan, inputs) {
            None => Ok(Transformed::no(node)),
            Some(predicate) => Ok(Transformed::yes(LogicalPlanBuilder::from(node).filter(predicate)?.build()?)),
        },
        _ => Ok(Transformed::no(node)),
    };
    plan.transform_plans_up(restrict).map(|t| t.data).map_err(|e| Error::internal(format!("a query cannot be restricted: {e}")))
}

fn predicate_of(scan: &TableScan, inputs: &HashMap<String, Restriction>) -> Option<Expr> {
    let restriction = inputs.get(&name_of(&scan.table_name))?;
    let column = datafusion::common::Column::new(Some(scan.table_name.clone()), restriction.column.clone());
    restriction.predicate(Expr::Column(column))
}

/// The name of a table as the catalog has it.
#[must_use]
pub fn name_of(table: &TableReference) -> String {
    match table.schema() {
        Some(schema) => format!("{schema}.{}", table.table()),
        None => table.table().to_owned(),
    }
}

/// Runs a plan to its end.
///
/// # Errors
/// `InvalidArgument` for what the query itself does wrong, else as the cluster's reads.
pub async fn run(session: &SessionState, plan: LogicalPlan) -> Result<Output> {
    let (_, stream) = start(session, &plan).await?;
    Ok(Output { batches: stream.try_collect().await.map_err(refused)? })
}

/// Starts a plan. The physical plan has the metrics.
///
/// # Errors
/// As [`run`].
pub async fn start(session: &SessionState, plan: &LogicalPlan) -> Result<(Arc<dyn ExecutionPlan>, SendableRecordBatchStream)> {
    let plan = session.create_physical_plan(plan).await.map_err(refused)?;
    let stream = execute_stream(Arc::clone(&plan), Arc::new(task(session))).map_err(refused)?;
    Ok((plan, stream))
}

/// What operators ask for while they run. Each has its functions with it: those of the session, which are hundreds, stay there.
#[must_use]
pub fn task(session: &SessionState) -> TaskContext {
    let (id, config, runtime) = (session.session_id().to_owned(), session.config().clone(), query::Footprint::runtime(session));
    TaskContext::new(None, id, config, HashMap::new(), HashMap::new(), HashMap::new(), HashMap::new(), runtime)
}

/// Rows that the leaves of a plan read, including those that their filters dropped.
#[must_use]
pub fn rows_read(plan: &Arc<dyn ExecutionPlan>) -> u64 {
    let of_leaf = |metrics: MetricsSet| {
        let counts = [ROWS_EXAMINED, ROWS_SCANNED].map(|name| metrics.sum_by_name(name).map(|rows| rows.as_usize()));
        counts.into_iter().flatten().max().or(metrics.output_rows())
    };
    match plan.children().as_slice() {
        [] => plan.metrics().and_then(of_leaf).unwrap_or_default() as u64,
        children => children.iter().map(|c| rows_read(c)).sum(),
    }
}

/// The columns that a plan reads of each table, by table name.
///
/// # Errors
/// `InvalidArgument` if it cannot be planned.
pub fn columns_read(session: &SessionState, plan: &LogicalPlan) -> Result<HashMap<String, BTreeSet<String>>> {
    let plan = session.optimize(plan).map_err(refused)?;
    let mut read: HashMap<String, BTreeSet<String>> = HashMap::new();
    let visited = plan.apply_plans(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            let columns = read.entry(name_of(&scan.table_name)).or_default();
            columns.extend(scan.projected_schema.fields().iter().map(|f| f.name().clone()));
            columns.extend(scan.filters.iter().flat_map(Expr::column_refs).map(|c| c.name.clone()));
        }
        Ok(TreeNodeRecursion::Continue)
    });
    visited.map_err(refused)?;
    Ok(read)
}

fn refused(error: DataFusionError) -> Error {
    from_datafusion(&error)
}

#[cfg(test)]
mod tests;
