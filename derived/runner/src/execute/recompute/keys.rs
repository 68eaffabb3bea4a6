//! Recomputation by key: traces changed input rows to values of some result columns, so that a run recomputes only their rows.
//!
//! The stored rows equal the SQL at the input cursors. The affected-row query returns at least the key of every row that differs at the
//! pins, so all other rows are right already.

use super::key_set::KeySet;
use super::method::{Refresh, Size};
use crate::execute::key_layout::{infer, is_exact, is_lossless, may_infer};
use crate::queries::affected_rows::{AffectedRows, ChangedRows, values};
use crate::queries::semi_join::is_one_of;
use crate::queries::window_plan;
use crate::run_spec::RunSpec;
use crate::table::encode::{Output, TypedColumn, hash_of_row, type_of};
use crate::table::snapshot::TargetSnapshot;
use cluster_client::rows::merge::Rows;
use common::key::KeyRange;
use common::version::RangeSet;
use common::{Error, ErrorKind, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::common::{Column, ScalarValue};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan};
use derived::analysis::affected_rows::{MAX_CHANGED, MAX_KEYS, MAX_PREFIX_CHANGES, MAX_PREFIXES};
use derived::definition::OnChange;
use futures::{StreamExt, TryStreamExt};
use protocol::catalog::RunMethod;
use query::from_datafusion;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// The most rows of a table without a layout that one process scans for the dirty keys.
const MAX_SCANNED_ROWS: u64 = 5_000_000;

/// The result columns to which changes are traced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    /// The first part of the row key.
    Prefix,
    /// The whole row key.
    Declared,
    /// The inferred key of a table that declares none.
    Inferred,
}

impl Key {
    /// Whether the table has such a key, and only changed input rows alter the run's result.
    #[must_use]
    pub fn applies_to(self, work: &RunSpec) -> bool {
        let artifact = &work.artifact;
        // Expiry that a table does not follow freezes the windows that read an input by time, and alters any other result.
        let freezes = |name: &str| work.ranges.is_some() && artifact.input(name).is_some_and(|input| input.reach.is_bounded());
        let sees_all_changes = work.has_cursors()
            && !artifact.uses_run_time
            && artifact.inputs.iter().all(|input| input.on_change == OnChange::Exact)
            && work.inputs.iter().all(|input| input.table.max_age().is_none() || work.ages(input).is_some() || freezes(&input.table.name));
        match self {
            Self::Prefix => {
                sees_all_changes && artifact.refresh_prefix().is_some() && work.inputs.iter().all(|input| input.read_until.is_none())
            }
            Self::Declared => artifact.is_by_key(),
            Self::Inferred => sees_all_changes && may_infer(artifact),
        }
    }

    /// The positions of its columns in `plan`. `None` if they are unknown, or a stored value can stand for several results.
    async fn positions(self, base: &TargetSnapshot<'_>, plan: &LogicalPlan, work: &RunSpec) -> Result<Option<Vec<usize>>> {
        let exact = |name: &String| {
            let (at, column) = work.artifact.columns.iter().enumerate().find(|(_, column)| column.name == *name)?;
            is_exact(plan.schema().fields().get(at)?, column.ty).then_some(at)
        };
        Ok(match self {
            Self::Prefix => work.artifact.refresh_prefix().map(|(_, at)| vec![at]),
            Self::Declared => work.artifact.key_positions(),
            Self::Inferred if !work.key_layout.is_empty() => work.key_layout.iter().map(exact).collect(),
            Self::Inferred if base.records(&RangeSet::all()).await?.iter().map(|record| record.rows).sum::<u64>() > MAX_SCANNED_ROWS => {
                None
            }
            Self::Inferred => infer(base, plan, work).await?.and_then(|names| names.iter().map(exact).collect()),
        })
    }
}

/// The keys that changed rows may touch.
pub struct DirtyKeys {
    key: Key,
    count: usize,
    /// The values of the columns that restrict the SQL, by their positions in its result.
    columns: Vec<(usize, HashSet<ScalarValue>)>,
    rows: Selection,
}

/// The rows of some keys.
enum Selection {
    /// Sorted and disjoint.
    Ranges(Vec<KeyRange>),
    /// In a table that is not stored by the key, and must be scanned.
    Cells(Arc<KeySet>),
}

impl DirtyKeys {
    /// Those of a run whose inputs have not changed.
    pub const NONE: Self = Self { key: Key::Declared, count: 0, columns: Vec::new(), rows: Selection::Ranges(Vec::new()) };

    /// Finds the dirty values of a key that [applies](Key::applies_to), or the reason why the run must compute all rows.
    ///
    /// # Errors
    /// The errors of cluster reads, and as [`window_plan::run`].
    pub async fn find(key: Key, base: &TargetSnapshot<'_>, session: &SessionState, work: &RunSpec) -> Result<Result<Self, String>> {
        let (max_changes, max_keys) = if key == Key::Prefix { (MAX_PREFIX_CHANGES, MAX_PREFIXES) } else { (MAX_CHANGED, MAX_KEYS) };
        let span = work.ranges.as_ref().and_then(|windows| windows.joined(1).ranges().first().copied());
        let query = work.artifact.queries(span).pop().ok_or_else(|| Error::internal("the definition has no query"))?;
        let mut plan = window_plan::plan(session, &query.sql).await?;
        if key == Key::Prefix {
            plan = window_plan::restrict_inputs(plan, &window_plan::restrictions(work, span))?;
        }
        let Some(positions) = key.positions(base, &plan, work).await? else {
            return Ok(Err("its keys do not follow from its inputs".into()));
        };
        let changes = match ChangedRows::of_run(base.cluster, work, max_changes).await? {
            Ok(changes) => changes,
            Err(why) => return Ok(Err(why)),
        };
        let found = values(session, &plan, &positions, &changes, max_keys).await.and_then(|affected| match affected {
            AffectedRows::Unknown(why) => Ok(Err(why)),
            AffectedRows::Rows(batches) => Self::of(key, work, &positions, &batches),
        });
        // A value that fails may belong to no result row. Computing all rows decides that, unless it would lose results of expired rows.
        let may_compute_all = key != Key::Declared || work.times.is_some();
        match found {
            Err(error) if may_compute_all && !matches!(error.kind, ErrorKind::Unavailable | ErrorKind::DeadlineExceeded) => {
                Ok(Err("the changed rows give no keys".into()))
            }
            found => found,
        }
    }

    /// From batches whose columns are those of the key.
    fn of(key: Key, work: &RunSpec, positions: &[usize], batches: &[RecordBatch]) -> Result<Result<Self, String>> {
        let (table, schema, name) = (&work.table, work.table.key_schema(), |at: &usize| &work.artifact.columns[*at].name);
        let types = positions.iter().map(|at| type_of(table, name(at))).collect::<Result<Vec<_>>>()?;
        let mut columns: Vec<_> = positions.iter().map(|at| (*at, HashSet::new())).collect();
        let (mut ranges, mut hashes) = (Vec::new(), BTreeSet::new());
        for batch in batches {
            if key == Key::Prefix && !is_lossless(batch.column(0).data_type(), types[0]) {
                return Ok(Err("its first key part is stored in another type".into()));
            }
            let typed =
                types.iter().zip(batch.columns()).map(|(ty, array)| TypedColumn::cast(array, *ty, 1)).collect::<Result<Vec<_>>>()?;
            for row in 0..batch.num_rows() {
                // A null that the key does not allow is in no stored row. If the SQL returns one, the run fails.
                let parts = || typed.iter().map(|column| column.value(row)).collect::<Vec<_>>();
                match key {
                    Key::Prefix => {
                        ranges.extend(schema.prefixes(&parts()).unwrap_or_default().iter().map(|prefix| KeyRange::prefix(prefix)))
                    }
                    Key::Declared => ranges.extend(schema.encode_unsalted(&parts()).map(|key| KeyRange::single(&key))),
                    Key::Inferred if work.key_layout.is_empty() => _ = hashes.insert(hash_of_row(&typed, row)),
                    Key::Inferred => ranges.push(hash_of_row(&typed, row).range(table)?),
                }
                for ((_, values), array) in columns.iter_mut().zip(batch.columns()) {
                    values.insert(ScalarValue::try_from_array(array, row).map_err(|e| from_datafusion(&e))?);
                }
            }
        }
        ranges.sort_by(|a, b| a.start.cmp(&b.start));
        ranges.dedup();
        // A salt on a later key part multiplies the ranges by its buckets.
        if ranges.len() > MAX_KEYS {
            return Ok(Err(format!("the changes reach more than {MAX_KEYS} key ranges")));
        }
        let count = if key == Key::Prefix { columns[0].1.len() } else { ranges.len() + hashes.len() };
        columns.retain(|(at, _)| key != Key::Declared || work.artifact.unique.contains(name(at)));
        let cells = positions.iter().filter_map(|at| table.column(name(at))).map(|column| (column.family, column.stored())).collect();
        let rows = if hashes.is_empty() { Selection::Ranges(ranges) } else { Selection::Cells(Arc::new(KeySet { hashes, cells })) };
        Ok(Ok(Self { key, count, columns, rows }))
    }
}

impl Refresh for DirtyKeys {
    fn label(&self) -> String {
        format!("by key{}: {}", if self.key == Key::Prefix { " prefix" } else { "" }, self.count)
    }

    fn method(&self) -> RunMethod {
        if self.key == Key::Prefix { RunMethod::Prefixes } else { RunMethod::Keys }
    }

    fn is_partial(&self) -> bool {
        true
    }

    fn is_empty(&self) -> bool {
        self.count == 0
    }

    fn is_optional(&self) -> bool {
        self.key == Key::Inferred
    }

    /// An inferred key can stand for any number of input rows. Stage workers select stored rows only by range.
    fn size(&self, _: &RunSpec) -> Size {
        match (&self.rows, self.key) {
            (Selection::Cells(_), _) => Size::InMemory,
            (_, Key::Inferred) => Size::Unknown,
            _ => Size::AsEstimated,
        }
    }

    fn trim(&self, output: &mut Output) {
        output.retain(|row| match &self.rows {
            Selection::Ranges(ranges) => {
                ranges[..ranges.partition_point(|range| range.start <= row.key)].last().is_some_and(|range| range.contains(row.key))
            }
            Selection::Cells(keys) => keys.has_packed(row.cells),
        });
    }

    fn ranges(&self) -> Option<Vec<KeyRange>> {
        if let Selection::Ranges(ranges) = &self.rows { Some(ranges.clone()) } else { None }
    }

    fn stored_rows(&self, base: &TargetSnapshot<'_>, work: &RunSpec, _: &Output) -> Rows {
        match &self.rows {
            Selection::Ranges(ranges) => base.rows_in(ranges.clone(), work.artifact.window.as_ref().zip(work.ranges.as_ref())),
            Selection::Cells(keys) => {
                let keys = keys.clone();
                base.rows(None).map_ok(move |rows| rows.into_iter().filter(|row| keys.has_stored(row)).collect()).boxed()
            }
        }
    }

    fn restrict(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let one = |(at, values): &(usize, HashSet<ScalarValue>)| {
            let column = Expr::Column(Column::from(plan.schema().qualified_field(*at)));
            is_one_of(column, values.iter().cloned().collect(), values.iter().any(ScalarValue::is_null))
        };
        let Some(all) = self.columns.iter().map(one).reduce(Expr::and) else { return Ok(plan) };
        Filter::try_new(all, Arc::new(plan)).map(LogicalPlan::Filter).map_err(|e| from_datafusion(&e))
    }
}
