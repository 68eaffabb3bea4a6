//! Operators that are computed from all rows of their groups or partitions. Their inputs are relations: all weights are positive.

use crate::error::{Abandoned, Result};
use crate::rows::{Encoded, batch_of, pick, take_columns, take_rows};
use crate::tree::{Aggregate, Call, SortKey, Window};
use crate::weighted::Weighted;
use datafusion::arrow::array::{ArrayRef, RecordBatch, new_null_array};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::ScalarValue;
use datafusion::common::cast::as_boolean_array;
use datafusion::common::utils::normalize_float_zero;
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use std::sync::Arc;

/// The value of an expression for each row.
pub(crate) fn evaluate(expr: &Arc<dyn PhysicalExpr>, rows: &RecordBatch) -> Result<ArrayRef> {
    Ok(expr.evaluate(rows)?.into_array(rows.num_rows())?)
}

/// The positions of the rows for which a condition is true.
pub(crate) fn passing(condition: &Arc<dyn PhysicalExpr>, rows: &RecordBatch) -> Result<Vec<u32>> {
    if rows.num_rows() == 0 {
        return Ok(Vec::new());
    }
    let values = evaluate(condition, rows)?;
    if values.data_type().is_null() {
        return Ok(Vec::new());
    }
    Ok((0..).zip(as_boolean_array(&values)?).filter(|(_, value)| *value == Some(true)).map(|(row, _)| row).collect())
}

/// Each row as many times as its weight says.
fn expand(rows: &Weighted) -> Result<RecordBatch> {
    if rows.weights().iter().all(|&weight| weight == 1) {
        return Ok(rows.batch().clone());
    }
    let copies = (0..).zip(rows.weights()).flat_map(|(row, &weight)| std::iter::repeat_n(row, usize::try_from(weight).unwrap_or(0)));
    take_rows(rows.batch(), &copies.collect::<Vec<u32>>())
}

/// The positions of `count` rows in the order of some keys.
fn sorted(keys: Vec<(ArrayRef, SortOptions)>, count: usize) -> Result<Vec<u32>> {
    let mut order: Vec<u32> = (0..).take(count).collect();
    if !keys.is_empty() && count > 1 {
        let fields = keys.iter().map(|(values, options)| SortField::new_with_options(values.data_type().clone(), *options)).collect();
        let rows = RowConverter::new(fields)?.convert_columns(&keys.into_iter().map(|(values, _)| values).collect::<Vec<_>>())?;
        order.sort_by_key(|&row| rows.row(row as usize));
    }
    Ok(order)
}

fn sorted_by(order: &[PhysicalSortExpr], rows: &RecordBatch) -> Result<Vec<u32>> {
    sorted(order.iter().map(|key| Ok((evaluate(&key.expr, rows)?, key.options))).collect::<Result<_>>()?, rows.num_rows())
}

/// One row for each group of `rows`. An aggregate without group keys has one row even if there are none.
pub(crate) fn aggregate(aggregate: &Aggregate, schema: &SchemaRef, rows: &Weighted) -> Result<Weighted> {
    if rows.is_empty() && !aggregate.groups.is_empty() {
        return Ok(Weighted::empty(schema.clone()));
    }
    let batch = if aggregate.calls.is_empty() { rows.batch().clone() } else { expand(rows)? };
    let keys: Vec<ArrayRef> = pick(&batch, &aggregate.groups).iter().map(normalize_float_zero).collect();
    let groups = Encoded::new(&keys, batch.num_rows())?.groups();
    let mut group_of = vec![0; batch.num_rows()];
    for (group, members) in groups.iter().enumerate() {
        members.iter().for_each(|&row| group_of[row as usize] = group);
    }
    let mut columns = take_columns(&keys, &groups.iter().map(|members| members[0]).collect::<Vec<_>>())?;
    let count = groups.len().max(1);
    for call in &aggregate.calls {
        columns.push(accumulate(call, &batch, &group_of, count)?);
    }
    Ok(Weighted::uniform(batch_of(schema, columns, count)?, 1))
}

/// The value of one call for each of `groups` groups.
fn accumulate(call: &Call, rows: &RecordBatch, group_of: &[usize], groups: usize) -> Result<ArrayRef> {
    let kept = call.filter.as_ref().map(|filter| passing(filter, rows)).transpose()?;
    let rows = kept.as_ref().map_or_else(|| Ok(rows.clone()), |kept| take_rows(rows, kept))?;
    let (mut members, mut arguments) = (vec![Vec::new(); groups], Vec::new());
    if rows.num_rows() > 0 {
        let order = call.function.order_bys();
        for row in sorted_by(order, &rows)? {
            members[group_of[kept.as_ref().map_or(row, |kept| kept[row as usize]) as usize]].push(row);
        }
        // An accumulator takes its sort keys after its arguments.
        let exprs = call.function.expressions().into_iter().chain(order.iter().map(|key| key.expr.clone()));
        arguments = exprs.map(|expr| evaluate(&expr, &rows)).collect::<Result<_>>()?;
    }
    let value = |members: &Vec<u32>| -> Result<ScalarValue> {
        let mut accumulator = call.function.create_accumulator()?;
        if !members.is_empty() {
            accumulator.update_batch(&take_columns(&arguments, members)?)?;
        }
        Ok(accumulator.evaluate()?)
    };
    Ok(ScalarValue::iter_to_array(members.iter().map(value).collect::<Result<Vec<_>>>()?)?)
}

/// Each row with the values of the window's calls. `rows` must be whole partitions.
pub(crate) fn window(window: &Window, schema: &SchemaRef, rows: &Weighted) -> Result<Weighted> {
    let Some(first) = window.calls.first().filter(|_| !rows.is_empty()) else { return Ok(Weighted::empty(schema.clone())) };
    let batch = expand(rows)?;
    let batch = take_rows(&batch, &sorted_by(first.order_by(), &batch)?)?;
    let mut partitions = Vec::new();
    for members in Encoded::new(&pick(&batch, &window.partition), batch.num_rows())?.groups() {
        let partition = take_rows(&batch, &members)?;
        let mut columns = partition.columns().to_vec();
        for call in &window.calls {
            columns.push(call.evaluate(&partition)?);
        }
        partitions.push(Weighted::uniform(batch_of(schema, columns, members.len())?, 1));
    }
    Weighted::concat(schema, partitions)
}

/// The `fetch` rows that follow the first `skip` in an order.
pub(crate) fn first_rows(rows: &Weighted, order: &[SortKey], skip: usize, fetch: usize) -> Result<Weighted> {
    let keys = order.iter().map(|key| (rows.batch().column(key.column).clone(), key.options)).collect();
    let (mut skip, mut fetch) = (i64::try_from(skip).unwrap_or(i64::MAX), i64::try_from(fetch).unwrap_or(i64::MAX));
    let (mut kept, mut weights) = (Vec::new(), Vec::new());
    for row in sorted(keys, rows.len())? {
        let copies = rows.weights()[row as usize];
        let skipped = copies.min(skip);
        let fetched = (copies - skipped).min(fetch);
        (skip, fetch) = (skip - skipped, fetch - fetched);
        if fetched > 0 {
            kept.push(row);
            weights.push(fetched);
        }
    }
    Weighted::new(take_rows(rows.batch(), &kept)?, weights)
}

/// The only row, or a row of nulls if there is none.
pub(crate) fn single_row(schema: &SchemaRef, rows: &Weighted) -> Result<Weighted> {
    match rows.weights() {
        [] => {
            let nulls = schema.fields().iter().map(|field| new_null_array(field.data_type(), 1)).collect();
            Ok(Weighted::uniform(batch_of(schema, nulls, 1)?, 1))
        }
        [1] => rows.with_schema(schema),
        _ => Err(Abandoned::Failed("a scalar subquery has more than one row".into())),
    }
}
