//! A query whose rows are maintained by steps alone, and compared with fresh evaluations.

use super::database::Database;
use crate::Layout;
use crate::inputs::AccessPaths;
use crate::state::MemoryState;
use crate::weighted::Weighted;
use crate::{Budget, DeltaPlan};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::logical_expr::LogicalPlan;
use sql_dialect::parse::{RUN_TIME, at_run_time, without_clocks};
use std::sync::Arc;

pub(super) const NO_LIMIT: Budget = Budget { rows: u64::MAX, bytes: usize::MAX };
/// Marks a query whose result depends on ties or on the rounding of sums. The plan as written may then give other rows.
const AMBIGUOUS: &str = "/* ambiguous */";

pub(super) struct View {
    pub sql: String,
    pub plan: DeltaPlan,
    written: LogicalPlan,
    pub state: MemoryState,
    pub rows: Weighted,
}

impl View {
    /// Builds the rows and the state. With `is_sparse`, small groups that row keys find are not stored.
    pub async fn build(database: &Database, sql: &str, is_sparse: bool) -> Self {
        let sql = &without_clocks(sql, RUN_TIME);
        let written = database.optimized(sql).await;
        let plan = DeltaPlan::of_streams(&written, &database.session, Layout::Full, &database.streams);
        let plan = plan.unwrap_or_else(|e| panic!("{sql}: {e}\n{written}"));
        let plan = plan.at(database.clock.to, &database.session);
        let fields = written.schema().fields().iter().map(|field| Field::clone(field).with_nullable(true));
        let schema: SchemaRef = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let paths = is_sparse.then_some(database as &dyn AccessPaths);
        let (result, state) = plan.rebuild_in_memory(&database.session, paths, usize::MAX).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
        let mut view = Self { sql: sql.to_owned(), plan, written, state, rows: Weighted::empty(schema) };
        view.rows = view.evaluate(database, &result).await;
        view
    }

    async fn evaluate(&self, database: &Database, plan: &LogicalPlan) -> Weighted {
        let batches = database.run(plan).await.unwrap_or_else(|e| panic!("{}: {e}\n{plan}", self.sql));
        Weighted::concat(self.rows.batch().schema_ref(), batches.into_iter().map(|batch| Weighted::uniform(batch, 1))).unwrap()
    }

    /// Applies one step, which must not be abandoned, and checks the rows. Returns the changes, and the rows read.
    pub async fn step(&mut self, database: &Database) -> (Weighted, u64) {
        database.take_examined();
        let step = self.plan.step(&database.session, database, &self.state, NO_LIMIT).await;
        let step = step.unwrap_or_else(|e| panic!("{}: {e:?}\n{}", self.sql, self.plan));
        assert_eq!(step.rows.consolidate().unwrap().len(), step.rows.len(), "{}: the changes are not consolidated", self.sql);
        self.state.apply(step.state);
        self.rows = self.rows.minus(&step.rows.negated()).unwrap();
        self.plan.tree.binding.iter_mut().for_each(|binding| binding.time = database.clock.to);
        self.assert_equal(&self.evaluate(database, &self.plan.logical().unwrap()).await);
        (step.rows, step.rows_read.max(database.take_examined()))
    }

    /// Checks that the rewrites of the delta plan have kept the meaning of the query.
    pub async fn check_meaning(&self, database: &Database) {
        if self.sql.contains(RUN_TIME) {
            self.assert_equal(&self.evaluate(database, &database.optimized(&at_run_time(&self.sql, database.clock.to)).await).await);
        } else if !self.sql.contains(AMBIGUOUS) {
            self.assert_equal(&self.evaluate(database, &self.written).await);
        }
    }

    fn assert_equal(&self, expected: &Weighted) {
        let surplus = self.rows.minus(expected).unwrap();
        assert!(surplus.is_empty(), "{}\nhas these rows too many: {:?}\n{}", self.sql, lines(&surplus), self.plan);
    }
}

/// Each row as `weight: value|value`, sorted.
pub(super) fn lines(rows: &Weighted) -> Vec<String> {
    let options = FormatOptions::new().with_null("NULL");
    let columns: Vec<_> = rows.batch().columns().iter().map(|column| ArrayFormatter::try_new(column.as_ref(), &options).unwrap()).collect();
    let values = |row: usize| columns.iter().map(|column| column.value(row).to_string()).collect::<Vec<_>>().join("|");
    let mut lines: Vec<String> = rows.weights().iter().enumerate().map(|(row, weight)| format!("{weight:+}: {}", values(row))).collect();
    lines.sort();
    lines
}
