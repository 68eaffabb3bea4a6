//! Refresh by inferred key: recomputes the rows of a table without a declared key that changed input rows can reach.
//!
//! The result equals that of a rebuild. A table that is [laid out](super::key_layout) by its key reads only the stored rows of the dirty
//! keys. Any other table finds them with a scan of its own rows.

use super::key_layout::{infer, is_exact, may_infer};
use super::method::{Refresh, Size};
use super::whole::Whole;
use crate::encode::{KeyHash, Output, TypedColumn, hash_of_row};
use crate::materialize::snapshot::TargetSnapshot;
use crate::run_spec::RunSpec;
use crate::window_query::affected_rows::{AffectedRows, ChangedRows, values};
use crate::window_query::semi_join::is_one_of;
use crate::window_query::window_plan;
use bytes::Bytes;
use cluster_client::rows::merge::Rows;
use common::edit::EditCell;
use common::ids::FamilyId;
use common::key::KeyRange;
use common::row::Row;
use common::version::RangeSet;
use common::{Error, ErrorKind, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::common::{Column, ScalarValue};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::logical_plan::Filter;
use datafusion::logical_expr::{Expr, LogicalPlan};
use derived::analysis::affected_rows::{MAX_CHANGED, MAX_KEYS};
use derived::definition::OnChange;
use futures::{StreamExt, TryStreamExt};
use protocol::catalog::RunMethod;
use query::from_datafusion;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// The most rows of a table without a layout that one process scans for the dirty keys.
const MAX_SCANNED_ROWS: u64 = 5_000_000;

/// The values of the inferred key that changed rows may touch.
pub struct InferredKeys {
    keys: Arc<KeySet>,
    /// The values of each key column, by its position in the SQL's result.
    columns: Vec<(usize, Vec<ScalarValue>)>,
    /// The stored rows of the keys, if the table is laid out by them.
    ranges: Option<Vec<KeyRange>>,
}

/// Some keys, and where a row holds their columns.
struct KeySet {
    hashes: BTreeSet<KeyHash>,
    cells: Vec<(FamilyId, Bytes)>,
}

impl KeySet {
    fn has_stored(&self, row: &Row) -> bool {
        let find = |(family, qualifier): &(FamilyId, Bytes)| row.cells.iter().find(|c| c.family == *family && c.qualifier == *qualifier);
        self.hashes.contains(&KeyHash::of_cells(self.cells.iter().map(|cell| find(cell).map(|cell| &cell.value[..]))))
    }

    fn has_packed(&self, cells: &[u8]) -> bool {
        let find = |(family, qualifier): &(FamilyId, Bytes)| {
            EditCell::unpack(cells).flatten().find(|c| c.family == *family && c.qualifier == &qualifier[..]).map(|cell| cell.value)
        };
        self.hashes.contains(&KeyHash::of_cells(self.cells.iter().map(find)))
    }
}

impl InferredKeys {
    /// Whether the table may have an inferred key, and only changed input rows alter its result.
    ///
    /// A rebuild also picks up the changes that `on_change: ignore` skips.
    #[must_use]
    pub fn applies_to(work: &RunSpec) -> bool {
        may_infer(&work.artifact)
            && !work.inputs.is_empty()
            && !work.artifact.uses_run_time
            && work.inputs.iter().all(|input| input.table.max_age().is_none() || work.ages(input).is_some())
            && work.artifact.inputs.iter().all(|input| input.on_change == OnChange::Exact)
    }

    /// Finds the dirty keys of a run to which it [applies](Self::applies_to), or the reason why the run must compute all rows.
    ///
    /// # Errors
    /// The errors of cluster reads, and as [`window_plan::run`].
    pub async fn find(base: &TargetSnapshot<'_>, session: &SessionState, work: &RunSpec) -> Result<Result<Self, Whole>> {
        let whole = |why: String| Ok(Err(Whole(why)));
        if work.inputs.iter().any(|input| input.since.is_none()) {
            return whole(work.reason.clone());
        }
        let plan = window_plan::plan(session, &work.artifact.sql).await?;
        let is_laid_out = !work.key_layout.is_empty();
        let key = if is_laid_out { Some(work.key_layout.clone()) } else { infer(base, &plan, work).await? };
        let Some(positions) = key.and_then(|key| positions(work, &plan, &key)) else {
            return whole("its keys do not follow from its inputs".into());
        };
        if !is_laid_out && base.records(&RangeSet::all()).await?.iter().map(|record| record.rows).sum::<u64>() > MAX_SCANNED_ROWS {
            return whole(format!("it has more than {MAX_SCANNED_ROWS} rows, and they are not stored by key"));
        }
        let changes = match ChangedRows::of_run(base.cluster, work, MAX_CHANGED).await? {
            Ok(changes) => changes,
            Err(why) => return whole(why),
        };
        let found = values(session, &plan, &positions, &changes, MAX_KEYS).await.and_then(|affected| match affected {
            AffectedRows::Unknown(why) => Ok(Err(Whole(why))),
            AffectedRows::Rows(batches) => Self::of(work, &positions, &batches).map(Ok),
        });
        match found {
            Err(error) if !matches!(error.kind, ErrorKind::Unavailable | ErrorKind::DeadlineExceeded) => {
                whole("the changed rows give no keys".into())
            }
            found => found,
        }
    }

    /// From batches whose columns are those of the key.
    fn of(work: &RunSpec, positions: &[usize], batches: &[RecordBatch]) -> Result<Self> {
        let stored = positions.iter().map(|at| work.table.column(&work.artifact.columns[*at].name)).collect::<Option<Vec<_>>>();
        let stored = stored.ok_or_else(|| Error::internal(format!("table '{}' lacks a column of its inferred key", work.table.name)))?;
        let (mut hashes, mut columns) = (BTreeSet::new(), vec![HashSet::new(); positions.len()]);
        for batch in batches {
            let typed = stored.iter().zip(batch.columns()).map(|(column, array)| TypedColumn::cast(array, column.ty, 1));
            let typed = typed.collect::<Result<Vec<_>>>()?;
            for row in 0..batch.num_rows() {
                hashes.insert(hash_of_row(&typed, row));
                for (values, array) in columns.iter_mut().zip(batch.columns()) {
                    values.insert(ScalarValue::try_from_array(array, row).map_err(|e| from_datafusion(&e))?);
                }
            }
        }
        let ranges = (!work.key_layout.is_empty()).then(|| hashes.iter().map(|hash| hash.range(&work.table)).collect()).transpose()?;
        let keys = Arc::new(KeySet { hashes, cells: stored.iter().map(|column| (column.family, column.stored())).collect() });
        Ok(Self { keys, columns: positions.iter().copied().zip(columns.into_iter().map(Vec::from_iter)).collect(), ranges })
    }
}

/// The positions of the key's columns in the SQL's result. `None` if a changed definition has given one an inexact type.
fn positions(work: &RunSpec, plan: &LogicalPlan, key: &[String]) -> Option<Vec<usize>> {
    let position = |name: &String| {
        let (at, column) = work.artifact.columns.iter().enumerate().find(|(_, column)| column.name == *name)?;
        is_exact(plan.schema().fields().get(at)?, column.ty).then_some(at)
    };
    key.iter().map(position).collect()
}

impl Refresh for InferredKeys {
    fn label(&self) -> String {
        format!("by key: {}", self.keys.hashes.len())
    }

    fn method(&self) -> RunMethod {
        RunMethod::Keys
    }

    fn is_partial(&self) -> bool {
        true
    }

    fn is_empty(&self) -> bool {
        self.keys.hashes.is_empty()
    }

    fn is_optional(&self) -> bool {
        true
    }

    /// A key can stand for any number of input rows. Stage workers select stored rows only by range.
    fn size(&self, _: &RunSpec) -> Size {
        if self.ranges.is_some() { Size::Unknown } else { Size::InMemory }
    }

    fn trim(&self, output: &mut Output) {
        output.retain(|row| self.keys.has_packed(row.cells));
    }

    fn ranges(&self) -> Option<Vec<KeyRange>> {
        self.ranges.clone()
    }

    fn stored_rows(&self, base: &TargetSnapshot<'_>, _: &RunSpec, _: &Output) -> Rows {
        if let Some(ranges) = &self.ranges {
            return base.rows_in(ranges.clone(), None);
        }
        let keys = self.keys.clone();
        base.rows(None).map_ok(move |rows| rows.into_iter().filter(|row| keys.has_stored(row)).collect()).boxed()
    }

    fn restrict(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let one = |(at, values): &(usize, Vec<ScalarValue>)| {
            let column = Expr::Column(Column::from(plan.schema().qualified_field(*at)));
            is_one_of(column, values.clone(), values.iter().any(ScalarValue::is_null))
        };
        let Some(all) = self.columns.iter().map(one).reduce(Expr::and) else { return Ok(plan) };
        Filter::try_new(all, Arc::new(plan)).map(LogicalPlan::Filter).map_err(|e| from_datafusion(&e))
    }
}
