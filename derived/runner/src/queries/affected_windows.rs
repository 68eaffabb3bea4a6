//! Affected-window query: finds the windows that changed rows of inputs without a time bound reach through joins.

use super::affected_rows::{AffectedRows, ChangedRows, changed_rows, values};
use super::window_plan;
use crate::table::encode::{TypedColumn, instant, time_type};
use common::ids::TableId;
use common::version::{RangeSet, VersionMap};
use common::{Error, Result};
use datafusion::arrow::array::RecordBatch;
use derived::analysis::affected_rows::{MAX_CHANGED, MAX_TIMES};
use derived::artifact::{Artifact, OutputWindow};
use query::Sql;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// The rows of an input that changed in `(from, to]`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LookupChange {
    /// The input's table.
    pub table: TableId,
    /// The columns whose changes count.
    pub columns: Vec<String>,
    /// The version before the changes.
    pub from: VersionMap,
    /// The version after them.
    pub to: VersionMap,
}

/// The windows that changed rows reach, with inputs at the versions in `pins`.
///
/// # Errors
/// As [`window_plan::run`].
pub async fn reached_windows(
    sql: &Sql,
    artifact: &Artifact,
    leads: &[LookupChange],
    pins: HashMap<TableId, VersionMap>,
) -> Result<RangeSet> {
    let (catalog, mut rows) = (sql.cluster().catalog(), ChangedRows::default());
    for LookupChange { table, columns, from, to } in leads {
        let Some(table) = catalog.table_by_id(*table) else { return Ok(RangeSet::all()) };
        let Ok(batches) = changed_rows(sql.cluster(), table, columns, from, to, MAX_CHANGED).await? else { return Ok(RangeSet::all()) };
        rows.add(table, columns, batches)?;
    }
    let Some(window) = &artifact.window else { return Ok(RangeSet::all()) };
    let Some(position) = artifact.columns.iter().position(|c| c.name == window.time_column) else { return Ok(RangeSet::all()) };
    let session = sql.session(pins)?;
    let text = artifact.queries(None).pop().ok_or_else(|| Error::internal("the definition has no query"))?.sql;
    let plan = window_plan::plan(&session, &text).await?;
    match values(&session, &plan, &[position], &rows, MAX_TIMES).await? {
        AffectedRows::Unknown(why) => {
            tracing::info!(table = %artifact.name, why, "all windows are due");
            Ok(RangeSet::all())
        }
        AffectedRows::Rows(batches) => windows_of(window, &batches),
    }
}

/// The windows in which the times of the first column lie; all of them if one is null.
fn windows_of(window: &OutputWindow, batches: &[RecordBatch]) -> Result<RangeSet> {
    let mut out = Vec::new();
    for batch in batches {
        let times = TypedColumn::cast(batch.column(0), time_type(window), 1)?;
        for row in 0..batch.num_rows() {
            let Some(at) = times.value(row).and_then(|v| instant(window, &v)) else { return Ok(RangeSet::all()) };
            let start = window.windows.floor(at);
            out.push((start, window.windows.next(start)));
        }
    }
    Ok(out.into_iter().collect())
}
