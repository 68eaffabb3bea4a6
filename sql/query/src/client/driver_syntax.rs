//! Syntax that PostgreSQL's drivers and BI tools generate, rewritten for the planner.
//!
//! Tools qualify names with the database or `pg_catalog`. They also wrap a query, and select its columns by the names that they got.

use super::binding::{query_of, scalar};
use super::columns::normalized;
use super::types::Scalar;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{DataType, Expr, ObjectName, Value, ValueWithSpan, VisitorMut};
use datafusion::sql::sqlparser::parser::Parser;
use sql_dialect::WarehouseDialect;
use sql_dialect::traversal::VisitMut;
use std::convert::Infallible;
use std::ops::ControlFlow;

pub(super) fn rewrite(statement: &mut Statement, database: &str) {
    if let Some(query) = query_of(statement) {
        let ControlFlow::Continue(()) = query.visit(&mut Rewriter { database });
    }
}

struct Rewriter<'a> {
    database: &'a str,
}

impl VisitorMut for Rewriter<'_> {
    type Break = Infallible;

    fn pre_visit_relation(&mut self, table: &mut ObjectName) -> ControlFlow<Infallible> {
        unqualify(table, 3, self.database);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        match expr {
            Expr::Function(call) => unqualify(&mut call.name, 2, "pg_catalog"),
            Expr::Cast { expr: operand, data_type: DataType::Bytea, .. } => {
                if let Some(text) = string(operand).filter(|text| text.starts_with("\\x")) {
                    **operand = scalar(Scalar::Bytea, Some(text));
                }
            }
            Expr::Cast { data_type, .. } => {
                if let Some(plain) = unqualified_type(data_type) {
                    *data_type = plain;
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

fn string(expr: &Expr) -> Option<&str> {
    if let Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(text), .. }) = expr { Some(text) } else { None }
}

fn unqualify(name: &mut ObjectName, parts: usize, qualifier: &str) {
    if name.0.len() == parts && name.0[0].as_ident().is_some_and(|first| normalized(first) == qualifier) {
        name.0.remove(0);
    }
}

fn unqualified_type(ty: &DataType) -> Option<DataType> {
    let written = matches!(ty, DataType::Custom(..) | DataType::Array(_)).then(|| ty.to_string())?;
    Parser::new(&WarehouseDialect).try_with_sql(written.strip_prefix("pg_catalog.")?).ok()?.parse_data_type().ok()
}
