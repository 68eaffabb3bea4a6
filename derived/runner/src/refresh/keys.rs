//! Refresh by key: traces changed input rows to row keys, so that a run recomputes only those rows.

use super::method::Refresh;
use super::whole::Whole;
use crate::encode::{Output, TypedColumn};
use crate::materialize::snapshot::TargetSnapshot;
use crate::run_spec::RunSpec;
use crate::window_query::affected_rows::{AffectedRows, ChangedRows, values};
use crate::window_query::semi_join::is_one_of;
use crate::window_query::window_plan;
use bytes::Bytes;
use cluster_client::Cluster;
use cluster_client::rows::merge::Rows;
use common::key::KeyRange;
use common::{Error, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::common::{Column, ScalarValue};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::logical_plan::Filter;
use datafusion::logical_expr::{Expr, LogicalPlan};
use derived::analysis::affected_rows::{MAX_CHANGED, MAX_KEYS};
use protocol::catalog::RunMethod;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// The row keys that changed rows may touch.
#[derive(Debug, Default)]
pub struct DirtyKeys {
    /// As the table stores them.
    rows: BTreeSet<Bytes>,
    /// What the columns of the unique key are in them, by their place in the SQL's result.
    columns: Vec<(usize, Vec<ScalarValue>)>,
}

impl DirtyKeys {
    /// Finds the dirty keys of a run, or the reason why it must compute all rows.
    ///
    /// # Errors
    /// The errors of cluster reads, and as [`window_plan::run`].
    pub async fn find(cluster: &Arc<Cluster>, session: &SessionState, work: &RunSpec) -> Result<Result<Self, Whole>> {
        if !work.artifact.is_by_key() {
            return Ok(Err(Whole("its keys do not follow from its inputs".into())));
        }
        let changes = match ChangedRows::of_run(cluster, work, MAX_CHANGED).await? {
            Ok(changes) => changes,
            Err(why) => return Ok(Err(Whole(why))),
        };
        let positions = work.artifact.key_positions().unwrap_or_default();
        let sql = work.artifact.queries(None).pop().ok_or_else(|| Error::internal("the definition has no query"))?.sql;
        let plan = window_plan::plan(session, &sql).await?;
        Ok(match values(session, &plan, &positions, &changes, MAX_KEYS).await? {
            AffectedRows::Unknown(why) => Err(Whole(why)),
            AffectedRows::Rows(batches) => Ok(Self::of(work, &positions, &batches)?),
        })
    }

    /// From batches whose columns are those of the row key.
    fn of(work: &RunSpec, positions: &[usize], batches: &[RecordBatch]) -> Result<Self> {
        let (keys, mut rows) = (work.table.key_schema(), BTreeSet::new());
        let mut columns: Vec<HashSet<ScalarValue>> = vec![HashSet::new(); positions.len()];
        for batch in batches {
            let typed = keys.unsalted().iter().zip(batch.columns()).map(|(part, array)| TypedColumn::cast(array, part.codec.ty, 1));
            let typed = typed.collect::<Result<Vec<_>>>()?;
            for row in 0..batch.num_rows() {
                let parts: Vec<_> = typed.iter().map(|c| c.value(row)).collect();
                // A row with null where the key has none is no row of the table; if the SQL gives one, the run fails.
                if let Ok(key) = keys.encode_unsalted(&parts) {
                    rows.insert(key);
                }
                for (values, array) in columns.iter_mut().zip(batch.columns()) {
                    values.insert(ScalarValue::try_from_array(array, row).map_err(|e| query::from_datafusion(&e))?);
                }
            }
        }
        let unique = |part: &str| work.artifact.unique.iter().any(|u| u == part);
        let named = keys.unsalted().iter().zip(positions).zip(columns);
        let columns = named.filter(|((part, _), _)| unique(&part.name)).map(|((_, at), values)| (*at, values.into_iter().collect()));
        Ok(Self { columns: columns.collect(), rows })
    }
}

impl Refresh for DirtyKeys {
    fn label(&self) -> String {
        format!("by key: {}", self.rows.len())
    }

    fn method(&self) -> RunMethod {
        RunMethod::Keys
    }

    fn is_partial(&self) -> bool {
        true
    }

    fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    fn trim(&self, output: &mut Output) {
        output.retain(|row| self.rows.contains(row.key));
    }

    fn ranges(&self) -> Option<Vec<KeyRange>> {
        Some(self.rows.iter().map(|key| KeyRange::single(key)).collect())
    }

    fn stored_rows(&self, base: &TargetSnapshot<'_>, _: &RunSpec, _: &Output) -> Rows {
        base.rows_of(&self.rows)
    }

    /// Keeps the rows whose unique key may be one of these, null or not.
    fn restrict(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let schema = plan.schema().clone();
        let one = |(at, values): &(usize, Vec<ScalarValue>)| {
            let (relation, field) = schema.qualified_field(*at);
            let null = values.iter().any(ScalarValue::is_null);
            is_one_of(Expr::Column(Column::new(relation.cloned(), field.name())), values.clone(), null)
        };
        let Some(all) = self.columns.iter().map(one).reduce(Expr::and) else { return Ok(plan) };
        Filter::try_new(all, Arc::new(plan)).map(LogicalPlan::Filter).map_err(|e| query::from_datafusion(&e))
    }
}
