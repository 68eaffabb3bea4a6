//! Time travel: evaluates the `FOR SYSTEM_TIME AS OF` clauses of a statement.
//!
//! Each time gets a catalog of its own, in which tables and the inputs of views are read as of that time.

use crate::catalog::Datasets;
use crate::error::from_datafusion;
use common::time::Micros;
use common::{Error, Reason, Result};
use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, TimeUnit, TimestampMicrosecondType};
use datafusion::common::{DataFusionError, ParamValues, ScalarValue};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::prelude::DataFrame;
use datafusion::sql::parser::Statement;
use datafusion::sql::planner::object_name_to_table_reference;
use datafusion::sql::sqlparser::ast::{self, Expr, Ident, ObjectName, SelectItem, SetExpr};
use sql_dialect::{resolve, take_system_times};
use std::any::Any;
use std::sync::Arc;

/// Applies the session's time zone to a plan.
type Localize<'a> = &'a (dyn Fn(LogicalPlan) -> Result<LogicalPlan, DataFusionError> + Sync);

/// Moves each table with a clause to the catalog of its time. Returns whether there was one.
pub(crate) async fn bind(session: &SessionState, statement: &mut Statement, params: &[ScalarValue], zone: Localize<'_>) -> Result<bool> {
    let mut clauses = Vec::new();
    // The names are changed in a second pass, which finds them by this mark.
    let mark = Ident::with_quote('"', "\0");
    take_system_times(statement, &mut |name, time| {
        clauses.push((name.clone(), time));
        *name = vec![mark.clone(), Ident::new((clauses.len() - 1).to_string())].into();
    });
    if clauses.is_empty() {
        return Ok(false);
    }
    let mut names = Vec::new();
    for (name, time) in clauses {
        let time = Box::pin(evaluate(session, time, params, zone)).await.map_err(|e| e.context("FOR SYSTEM_TIME AS OF"))?;
        names.push(name_at(session, name, time)?);
    }
    let mut statement = statement;
    while let Statement::Explain(explain) = statement {
        statement = explain.statement.as_mut();
    }
    if let Statement::Statement(query) = statement {
        let _ = sql_dialect::traversal::visit_relations_mut(query.as_mut(), |name| {
            if let [first, number] = name.0.as_slice()
                && first.as_ident() == Some(&mark)
                && let Some(bound) = number.to_string().parse().ok().and_then(|number: usize| names.get(number))
            {
                name.clone_from(bound);
            }
            std::ops::ControlFlow::<()>::Continue(())
        });
    }
    Ok(true)
}

async fn evaluate(session: &SessionState, time: Expr, params: &[ScalarValue], zone: Localize<'_>) -> Result<Micros> {
    let mut statement = sql_dialect::parse::parse_as_written(session, "SELECT NULL")?;
    if let Statement::Statement(sql) = &mut statement
        && let ast::Statement::Query(query) = sql.as_mut()
        && let SetExpr::Select(select) = query.body.as_mut()
    {
        select.projection = vec![SelectItem::UnnamedExpr(time)];
    }
    let failed = |e: DataFusionError| from_datafusion(&e);
    if !resolve::table_references(&statement).map_err(failed)?.is_empty() {
        return Err(
            Reason::FeatureNotSupported.error("the time cannot read a table: write a constant, a parameter or now() - interval '1 hour'")
        );
    }
    let mut plan = resolve::plan(session, statement, params).await.map_err(failed)?.plan;
    if !params.is_empty() {
        plan = plan.with_param_values(ParamValues::from(params.to_vec())).map_err(failed)?;
    }
    let batches = DataFrame::new(session.clone(), zone(plan).map_err(failed)?).collect().await.map_err(failed)?;
    let values: Vec<_> = batches.iter().filter(|batch| batch.num_rows() > 0).map(|batch| batch.column(0)).collect();
    let value = match values.as_slice() {
        [value] if value.len() == 1 && value.logical_null_count() == 0 => value,
        _ => return Err(Error::invalid("the time is null: write a time such as '2026-01-31 12:00:00+00'")),
    };
    let micros = cast(value.as_ref(), &DataType::Timestamp(TimeUnit::Microsecond, Some("+00:00".into()))).map_err(|e| failed(e.into()))?;
    Ok(Micros(micros.as_primitive::<TimestampMicrosecondType>().value(0)))
}

/// Registers the catalog of `time`, and returns the table's name in it.
fn name_at(session: &SessionState, name: ObjectName, time: Micros) -> Result<ObjectName> {
    let defaults = &session.config_options().catalog;
    let table = object_name_to_table_reference(name, true).map_err(|e| from_datafusion(&e))?;
    let table = table.resolve(&defaults.default_catalog, &defaults.default_schema);
    let present = session.catalog_list().catalog(&table.catalog).filter(|_| &*table.schema != "information_schema");
    let datasets = present.as_ref().and_then(|catalog| (catalog.as_ref() as &dyn Any).downcast_ref::<Datasets>());
    let datasets = datasets.ok_or_else(|| Error::invalid(format!("'{table}' has no history: remove FOR SYSTEM_TIME AS OF")))?;
    let catalog = format!("{}@{time}", table.catalog);
    if session.catalog_list().catalog(&catalog).is_none() {
        session.catalog_list().register_catalog(catalog.clone(), Arc::new(datasets.as_of(time)));
    }
    Ok([catalog.as_str(), &*table.schema, &*table.table].map(|part| Ident::with_quote('"', part)).to_vec().into())
}
