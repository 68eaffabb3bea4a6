//! Linear operators: filters, projections and `unnest`. Each maps a row to some rows, which keep its weight.

use crate::budget::Meter;
use crate::clock;
use crate::error::{Abandoned, Result};
use crate::probe::Probe;
use crate::provenance::{Provenance, uncast};
use crate::recompute::{evaluate, passing};
use crate::rows::batch_of;
use crate::spans::Spans;
use crate::tree::{Node, Operator, Scalar, column_name, position_of};
use crate::weighted::Weighted;
use common::time::Micros;
use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array};
use datafusion::arrow::datatypes::{DataType, Field, Int64Type, Schema, SchemaRef};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::Unnest;
use datafusion::physical_expr::split_conjunction;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::unnest::{ListUnnest, UnnestExec};
use futures::TryStreamExt;
use std::sync::Arc;

/// The rows of a filter or a projection for some input rows, at a time.
pub(crate) fn apply(node: &Node, rows: &Weighted, time: Micros) -> Result<Weighted> {
    let timed =
        if node.clock_uses.is_empty() { rows.clone() } else { with_times(rows, clock::array(std::iter::repeat_n(time, rows.len())))? };
    match &node.operator {
        Operator::Project { columns, .. } => project(columns, &node.schema, &timed),
        Operator::Filter { predicate, .. } => {
            let kept = filter(predicate, &timed)?;
            kept.with_columns(&node.schema, kept.batch().columns()[..node.schema.fields().len()].to_vec())
        }
        _ => Err(Abandoned::Failed(format!("'{}' is not linear", node.description))),
    }
}

fn with_times(rows: &Weighted, times: ArrayRef) -> Result<Weighted> {
    let (batch, field) = (rows.batch(), Field::new(column_name(rows.batch().num_columns()), clock::TYPE, true));
    let schema = Arc::new(Schema::new([batch.schema_ref().fields().to_vec(), vec![Arc::new(field)]].concat()));
    rows.with_columns(&schema, [batch.columns(), &[times]].concat())
}

/// Spans of a projection's input that select every row whose projection `probe` selects, if one of its columns has an inverse.
pub(super) fn input_spans(node: &Node, values: &[Scalar], probe: &Probe, is_useful: impl Fn(&[usize], usize) -> bool) -> Option<Spans> {
    let given = || probe.columns().iter().zip(probe.keys());
    let (inverse, computed) = given().find_map(|(column, keys)| Some((node.inverses.get(column)?, keys)))?;
    let copied = given().filter_map(|(column, keys)| Some((position_of(&values[*column].logical)?, keys.clone())));
    let (columns, keys): (Vec<usize>, Vec<ArrayRef>) = copied.unzip();
    let ranges = is_useful(&columns, inverse.column).then(|| inverse.flips(computed))??;
    Some(Spans { columns, keys, column: inverse.column, ranges })
}

/// Each condition sees only the rows that passed the earlier ones. In a rebuild, tablets apply a guard such as `x <> 0` first too.
fn filter(predicate: &Scalar, rows: &Weighted) -> Result<Weighted> {
    let mut rows = rows.clone();
    for condition in split_conjunction(&predicate.physical) {
        let passed = passing(condition, rows.batch())?;
        if passed.len() < rows.len() {
            rows = rows.take(&passed)?;
        }
    }
    Ok(rows)
}

fn project(columns: &[Scalar], schema: &SchemaRef, rows: &Weighted) -> Result<Weighted> {
    if rows.is_empty() {
        return Ok(Weighted::empty(schema.clone()));
    }
    rows.with_columns(schema, columns.iter().map(|column| evaluate(&column.physical, rows.batch())).collect::<Result<_>>()?)
}

/// Probes of a projection's input. Together they select every row whose projection `probe` selects.
pub(super) fn input_probes(values: &[Scalar], input: &Schema, probe: &Probe) -> Result<Vec<Probe>> {
    let sources: Vec<Option<Provenance>> = probe.columns().iter().map(|&column| Provenance::of(&values[column], input)).collect();
    let mut probe = probe.clone();
    for (at, sources) in sources.iter().enumerate() {
        // A constant column, such as the tag of a branch of a union, rules out the other keys.
        if let Some(constant) = sources.as_ref().filter(|sources| sources.columns.is_empty()) {
            let is_possible = constant.among_literals(&probe.keys()[at])?;
            probe = probe.retain(|key| is_possible[key])?;
        }
    }
    let known = || sources.iter().zip(probe.keys()).filter_map(|(sources, keys)| Some((sources.as_ref()?, keys)));
    let (columns, keys): (Vec<usize>, Vec<ArrayRef>) =
        known().filter_map(|(sources, keys)| Some((sources.only_column()?, keys.clone()))).unzip();
    if columns.is_empty() {
        for (either, keys) in known().filter(|(sources, _)| !sources.columns.is_empty()) {
            if !either.among_literals(keys)?.contains(&true) {
                return either.columns.iter().map(|&column| uncast(vec![column], std::slice::from_ref(keys), probe.len(), input)).collect();
            }
        }
    }
    Ok(vec![uncast(columns, &keys, probe.len(), input)?])
}

/// Runs DataFusion's operator, with the weights as one more column.
pub(super) async fn unnest(
    unnest: &Unnest,
    schema: &SchemaRef,
    rows: &Weighted,
    session: &SessionState,
    meter: &Meter,
) -> Result<Weighted> {
    if rows.is_empty() {
        return Ok(Weighted::empty(schema.clone()));
    }
    let weighted = |schema: &Schema| {
        let weight = Arc::new(Field::new("weight", DataType::Int64, true));
        Arc::new(Schema::new([schema.fields().to_vec(), vec![weight]].concat()))
    };
    let input_schema = weighted(rows.batch().schema_ref());
    let columns = [rows.batch().columns().to_vec(), vec![Arc::new(Int64Array::from(rows.weights().to_vec())) as ArrayRef]].concat();
    let input = MemorySourceConfig::try_new_exec(&[vec![batch_of(&input_schema, columns, rows.len())?]], input_schema.clone(), None)?;
    let lists = unnest.list_type_columns.iter().map(|(column, list)| ListUnnest { index_in_input_schema: *column, depth: list.depth });
    let operator = UnnestExec::new(input, lists.collect(), unnest.struct_type_columns.clone(), weighted(schema), unnest.options.clone())?;
    let (mut stream, mut parts, mut bytes) = (operator.execute(0, session.task_ctx())?, Vec::new(), 0);
    while let Some(batch) = stream.try_next().await? {
        let (columns, weights) = batch.columns().split_at(schema.fields().len());
        let weights = weights[0].as_primitive::<Int64Type>().values().to_vec();
        let part = Weighted::new(batch_of(schema, columns.to_vec(), batch.num_rows())?, weights)?;
        bytes += part.bytes();
        meter.fits(bytes)?;
        parts.push(part);
    }
    Weighted::concat(schema, parts)
}
