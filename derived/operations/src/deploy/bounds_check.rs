//! Checks a definition's declared input bounds (`back` and `ahead`) against the cluster's data.
//!
//! The bounds promise that a window needs no other input rows. A sample of windows is computed twice: from the rows within the
//! bounds, and from all rows. The results must be equal.

use super::apply::{compile, project};
use super::preview;
use boxed::boxed;
use cluster_client::Cluster;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Float64Type, TimestampMicrosecondType};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::execution::session_state::SessionState;
use derived::artifact::{Artifact, OutputWindow};
use query::{Sql, from_datafusion};
use runner::execute::in_memory::restrictions;
use runner::queries::window_plan;
use runner::report::outbox::windows_json;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use utoipa::ToSchema;

/// Windows that one request may check. Each is computed twice, once from all input rows.
const MAX_SAMPLES: usize = 10_000;

/// The result of checking one table's declared input bounds.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct BoundsChecked {
    /// The number of windows checked. 0 if the table declares no bounds, or if the bounded inputs have no rows.
    pub windows: usize,
    /// The checked windows whose rows differ when the inputs are limited to the bounds.
    #[schema(value_type = Vec<Vec<String>>)]
    pub wrong: serde_json::Value,
}

/// Checks so many windows of a table of these files at most, spread over those in which its inputs have rows.
///
/// # Errors
/// As [`preview::preview`].
#[boxed]
pub async fn check_bounds(
    cluster: &Arc<Cluster>,
    sql: &Arc<Sql>,
    (files, variables_of): (&BTreeMap<String, String>, &str),
    table: &str,
    samples: usize,
) -> Result<BoundsChecked> {
    if samples > MAX_SAMPLES {
        return Err(Error::invalid(format!("samples {samples} is too large: at most {MAX_SAMPLES} windows can be checked")));
    }
    let compiled = compile(cluster, sql, project(files, variables_of), variables_of).await?;
    let artifact = preview::find(&compiled, table)?;
    // One session: both computations read the same versions.
    let session = preview::session(cluster, sql, &compiled, artifact).await?.state();
    let windows = match &artifact.window {
        Some(window) => sample(&session, artifact, window, samples).await?,
        None => Vec::new(),
    };
    let mut wrong = RangeSet::empty();
    for &(start, end) in &windows {
        for query in artifact.queries(Some((start, end))) {
            let within = rows(&session, &query.sql, &restrictions(artifact, query.windows)).await?;
            if !are_alike(&within, &rows(&session, &query.sql, &HashMap::new()).await?) {
                wrong.insert(start, end);
            }
        }
    }
    Ok(BoundsChecked { windows: windows.len(), wrong: windows_json(&wrong) })
}

async fn sample(session: &SessionState, artifact: &Artifact, window: &OutputWindow, samples: usize) -> Result<Vec<(Micros, Micros)>> {
    let mut starts = BTreeSet::new();
    for (input, time) in artifact.inputs.iter().filter(|i| i.declared).filter_map(|i| Some((&i.name, i.time.as_ref()?))) {
        let at = format!("cast(\"{}\" as timestamp(6))", time.column);
        let firsts = format!("select cast(min({at}) as timestamp(6)) from {input} group by date_trunc('hour', {at})");
        for batch in window_plan::run(session, window_plan::plan(session, &firsts).await?).await?.batches {
            let times = batch.column(0).as_primitive::<TimestampMicrosecondType>().iter().flatten().map(Micros);
            starts.extend(times.map(|at| window.windows.floor(if time.date { window.windows.instant(at) } else { at })));
        }
    }
    // From the newest on: before the oldest there is nothing that it could lack.
    let step = starts.len().div_ceil(samples.max(1)).max(1);
    Ok(starts.into_iter().rev().step_by(step).map(|start| (start, window.windows.next(start))).collect())
}

/// All of a row that is compared exactly, and its floats.
type Row = (Vec<u8>, Vec<Option<f64>>);

/// The rows of a query, sorted.
async fn rows(session: &SessionState, sql: &str, inputs: &HashMap<String, window_plan::Restriction>) -> Result<Vec<Row>> {
    let plan = window_plan::restrict_inputs(window_plan::plan(session, sql).await?, inputs)?;
    let mut rows = Vec::new();
    for batch in window_plan::run(session, plan).await?.batches {
        rows.extend(rows_of(&batch).map_err(|e| from_datafusion(&e.into()))?);
    }
    rows.sort_by(|a, b| a.partial_cmp(b).unwrap_or(std::cmp::Ordering::Equal));
    Ok(rows)
}

fn rows_of(batch: &RecordBatch) -> Result<Vec<Row>, ArrowError> {
    let (floats, exact): (Vec<_>, Vec<_>) = batch.columns().iter().cloned().partition(|column| *column.data_type() == DataType::Float64);
    let fields = exact.iter().map(|column| SortField::new(column.data_type().clone())).collect();
    let mut rows: Vec<Row> =
        RowConverter::new(fields)?.convert_columns(&exact)?.iter().map(|row| (row.as_ref().to_vec(), Vec::new())).collect();
    for column in &floats {
        // Without what is no number, floats have an order.
        let values = column.as_primitive::<Float64Type>().iter().map(|value| value.filter(|value| !value.is_nan()));
        rows.iter_mut().zip(values).for_each(|(row, value)| row.1.push(value));
    }
    Ok(rows)
}

fn are_alike(a: &[Row], b: &[Row]) -> bool {
    let same = |(a, b): (&Option<f64>, &Option<f64>)| a == b || a.zip(*b).is_some_and(|(a, b)| derived::definition::floats::alike(a, b));
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.0 == b.0 && a.1.iter().zip(&b.1).all(same))
}
