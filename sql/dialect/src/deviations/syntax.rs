//! Deviations that show in the statement as written. Rewrites remove most of these names before planning.

use crate::traversal::Visit;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, Statement, TableFactor, Value,
    Visitor,
};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

pub(super) fn rules(statement: &Statement) -> BTreeSet<&'static str> {
    let mut finder = Finder(BTreeSet::new());
    let _ = Visit::visit(statement, &mut finder);
    finder.0
}

struct Finder(BTreeSet<&'static str>);

impl Visitor for Finder {
    type Break = Infallible;

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<Infallible> {
        if let TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } = table {
            self.0.extend(name_rule(&name_of(name)));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Infallible> {
        self.0.extend(match expr {
            Expr::Cast { data_type, .. } => type_rule(data_type),
            Expr::TypedString(typed) => type_rule(&typed.data_type),
            Expr::BinaryOp { left, op: BinaryOperator::Arrow | BinaryOperator::LongArrow, right } => {
                let is_json = matches!(**left, Expr::Cast { data_type: DataType::JSON, .. });
                (is_json && matches!(right.to_string().as_str(), "0" | "-1")).then_some("json-scalar")
            }
            Expr::Function(function) => call_rule(function),
            _ => None,
        });
        ControlFlow::Continue(())
    }
}

fn name_of(name: &ObjectName) -> String {
    name.to_string().to_ascii_lowercase().trim_start_matches("pg_catalog.").to_owned()
}

fn type_rule(ty: &DataType) -> Option<&'static str> {
    matches!(ty, DataType::Char(_) | DataType::Character(_)).then_some("char-padding")
}

fn call_rule(function: &Function) -> Option<&'static str> {
    match name_of(&function.name).as_str() {
        "to_char" | "to_date" | "to_timestamp" => is_c_format(pattern(function)?).then_some("c-format"),
        name => name_rule(name),
    }
}

fn name_rule(name: &str) -> Option<&'static str> {
    match name {
        "json_array_length" | "json_array_elements" | "json_array_elements_text" | "json_object_keys" => Some("lenient-json"),
        "statement_timestamp" => Some("statement-time"),
        "json_value" => Some("json-value"),
        "regexp_extract" => Some("regexp-extract"),
        _ => None,
    }
}

/// The second argument of a call, if it is a string literal.
fn pattern(function: &Function) -> Option<&str> {
    let FunctionArguments::List(list) = &function.args else { return None };
    let FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(value))) = list.args.get(1)? else { return None };
    match &value.value {
        Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => Some(text.as_str()),
        _ => None,
    }
}

fn is_c_format(pattern: &str) -> bool {
    pattern.split('%').skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_alphabetic() || matches!(c, '-' | '+')))
}
