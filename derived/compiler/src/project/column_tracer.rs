//! Row policy inheritance: finds the column of a deployed table that carries a column of one of its inputs.
//!
//! The stored SQL is planned again, so a new policy also reaches tables that were deployed before it.

use crate::analysis::lineage::ColumnRef;
use crate::analysis::partitioning::carriers;
use crate::artifact::{Artifact, OutputColumn, Strategy};
use crate::compile::{NewSession, Planner};
use common::Result;
use common::schema::Table;
use datafusion::logical_expr::LogicalPlan;

/// Plans deployed definitions against schemas. It evaluates no expression.
#[derive(Debug)]
pub struct ColumnTracer(Planner);

impl ColumnTracer {
    /// A tracer with the dialect and the functions of these sessions.
    ///
    /// # Errors
    /// `Internal` if no session can be made.
    pub fn new(new_session: NewSession<'_>) -> Result<Self> {
        Ok(Self(Planner::new(&new_session()?)))
    }

    /// For each source, the column of `artifact` by which a condition on it can filter the rows. `inputs` have the names that
    /// the SQL uses. The thread needs a stack of [`sql_dialect::parse::STACK_BYTES`].
    ///
    /// # Errors
    /// `InvalidArgument` if the SQL does not resolve against `inputs`.
    pub fn carriers(&mut self, artifact: &Artifact, inputs: &[Table], sources: &[ColumnRef]) -> Result<Vec<Option<String>>> {
        inputs.iter().try_for_each(|table| self.0.register(table))?;
        let plan = self.0.plan(&self.0.read(&artifact.sql, artifact.window.is_some())?)?.analyzed;
        Ok(sources.iter().map(|source| Self::carrier(artifact, inputs, &plan, source)).collect())
    }

    fn carrier(artifact: &Artifact, inputs: &[Table], plan: &LogicalPlan, source: &ColumnRef) -> Option<String> {
        let input = inputs.iter().find(|table| table.name == source.table);
        let ty = input.and_then(|table| {
            table.key_part(&source.column).map(|(_, part)| part.codec.ty).or_else(|| table.column(&source.column).map(|column| column.ty))
        });
        // These strategies combine the result rows of one key.
        let folds = matches!(artifact.strategy, Strategy::Merge(_) | Strategy::Scd2(_));
        let is_stored = |column: &&OutputColumn| Some(column.ty) == ty && (!folds || artifact.unique.contains(&column.name));
        let output = |at: usize| artifact.columns.get(at).filter(|column| column.name == *plan.schema().field(at).name());
        carriers(plan, source).into_iter().flatten().filter_map(output).find(is_stored).map(|column| column.name.clone())
    }
}
