//! The SQL types and the primary key of a table provider.
//!
//! They travel as its column defaults, which DataFusion reads only for `INSERT`. Field metadata would spread through casts and operators,
//! and would have to match in every batch.

use crate::trace::{annotated_type, literal_text};
use common::schema::{SqlType, TableSpec};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, Field, SchemaRef, TimeUnit};
use datafusion::catalog::TableProvider;
use datafusion::common::{Column, Result, TableReference};
use datafusion::datasource::{MemTable, ViewTable, provider_as_source};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, TableSource, cast, lit};
use std::collections::HashMap;
use std::sync::Arc;

/// The answers of [`TableProvider::get_column_default`].
pub type Annotations = HashMap<String, Expr>;

/// The entry of the primary key. No column has an empty name, or one with the separator.
const KEY: &str = "";
const SEPARATOR: &str = "\0";

/// Those of a stored table.
#[must_use]
pub fn annotations(spec: &TableSpec) -> Annotations {
    let key: Option<Vec<_>> = spec.unsalted_key().map(|part| (!part.hidden).then_some(part.name.as_str())).collect();
    let key = key.filter(|key| !key.is_empty()).map(|key| (KEY.to_owned(), lit(key.join(SEPARATOR))));
    spec.sql_types.iter().map(|(name, ty)| (name.clone(), lit(ty.to_string()))).chain(key).collect()
}

/// Rows that stand for those of a stored table.
///
/// # Errors
/// If a batch has another schema.
pub fn in_memory(spec: &TableSpec, schema: SchemaRef, rows: Vec<RecordBatch>) -> Result<MemTable> {
    Ok(MemTable::try_new(schema, vec![rows])?.with_column_defaults(annotations(spec)))
}

pub(crate) fn primary_key(table: &dyn TableProvider) -> Vec<String> {
    table.get_column_default(KEY).and_then(literal_text).into_iter().flat_map(|key| key.split(SEPARATOR)).map(str::to_owned).collect()
}

/// The Arrow type of a column in SQL, if that is not the stored one.
fn computed_type(table: &dyn TableProvider, field: &Field) -> Option<DataType> {
    match (annotated_type(table.get_column_default(field.name())?)?, field.data_type()) {
        (SqlType::Real, DataType::Float64) => Some(DataType::Float32),
        (SqlType::Time(_), DataType::Utf8) => Some(DataType::Time64(TimeUnit::Microsecond)),
        _ => None,
    }
}

fn needs_casts(table: &dyn TableProvider) -> bool {
    table.schema().fields().iter().any(|field| computed_type(table, field).is_some())
}

/// Casts the `real` and `time` columns of `table` among `rows`.
///
/// # Errors
/// If DataFusion cannot build the plan.
pub fn with_casts(table: &dyn TableProvider, rows: LogicalPlanBuilder) -> Result<LogicalPlan> {
    if !needs_casts(table) {
        return rows.build();
    }
    let columns = rows.schema().iter().map(|(relation, field)| {
        let column = Expr::Column(Column::from((relation, field)));
        match computed_type(table, field) {
            Some(ty) => cast(column, ty).alias(field.name()),
            None => column,
        }
    });
    let columns: Vec<_> = columns.collect();
    rows.project(columns)?.build()
}

/// A table as the planner reads it.
pub(crate) fn source(name: &TableReference, table: Arc<dyn TableProvider>) -> Result<Arc<dyn TableSource>> {
    if !needs_casts(table.as_ref()) {
        return Ok(provider_as_source(table));
    }
    let rows = LogicalPlanBuilder::scan(name.clone(), provider_as_source(table.clone()), None)?;
    Ok(provider_as_source(Arc::new(ViewTable::new(with_casts(table.as_ref(), rows)?, None))))
}
