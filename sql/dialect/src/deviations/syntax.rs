//! Deviations that show in the statement as written. Rewrites remove most of these names before planning.

use crate::functions::arguments;
use crate::traversal::Visit;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, Select, SelectItem, Statement,
    TableFactor, Value, Visitor,
};
use datafusion::sql::sqlparser::tokenizer::Span;
use std::collections::{BTreeSet, HashSet};
use std::convert::Infallible;
use std::ops::ControlFlow;

/// The broken rules, and the quoted literals beside `||`.
pub(super) fn rules(statement: &Statement) -> (BTreeSet<&'static str>, BTreeSet<String>) {
    let mut finder = Finder::default();
    let _ = Visit::visit(statement, &mut finder);
    finder.found.extend((finder.has_grouping_sets && finder.has_equal_items).then_some("grouping-alias"));
    finder.found.extend((!finder.join_aliases.is_disjoint(&finder.names)).then_some("join-row"));
    (finder.found, finder.concatenated)
}

#[derive(Default)]
struct Finder {
    found: BTreeSet<&'static str>,
    has_grouping_sets: bool,
    /// Whether a select list has one expression twice.
    has_equal_items: bool,
    join_aliases: BTreeSet<String>,
    /// The unqualified names in expressions.
    names: BTreeSet<String>,
    concatenated: BTreeSet<String>,
}

impl Visitor for Finder {
    type Break = Infallible;

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Infallible> {
        let mut seen = HashSet::new();
        self.has_equal_items |= select.projection.iter().any(
            |item| matches!(item, SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } if !seen.insert(expr.to_string())),
        );
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<Infallible> {
        if let TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } = table {
            self.found.extend(name_rule(&name_of(name)));
        } else if let TableFactor::NestedJoin { alias: Some(alias), .. } = table {
            self.join_aliases.insert(alias.name.value.to_lowercase());
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Infallible> {
        self.has_grouping_sets |= matches!(expr, Expr::GroupingSets(_) | Expr::Rollup(_) | Expr::Cube(_));
        if let Expr::Identifier(name) = expr {
            self.names.insert(name.value.to_lowercase());
        }
        if let Expr::BinaryOp { left, op: BinaryOperator::StringConcat, right } = expr {
            // A bound parameter has no place in the statement.
            let operands = [&**left, &**right].into_iter().filter(|side| matches!(side, Expr::Value(value) if value.span != Span::empty()));
            self.concatenated.extend(operands.filter_map(quoted));
        }
        self.found.extend(match expr {
            Expr::Like { pattern, escape_char, .. } | Expr::ILike { pattern, escape_char, .. } => {
                let has_backslash = escape_char.as_ref().is_none_or(|escape| escape.clone().into_string().as_deref() == Some("\\"));
                (has_backslash && may_end_in_escape(pattern)).then_some("like-escape")
            }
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

fn quoted(expr: &Expr) -> Option<String> {
    if let Expr::Value(value) = expr { value.clone().into_string() } else { None }
}

/// An expression without its parentheses and casts.
fn bare(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) | Expr::Cast { expr: inner, .. } = expr {
        expr = inner;
    }
    expr
}

/// Judges a `LIKE` pattern by its last part. A bound parameter is a literal here.
fn may_end_in_escape(pattern: &Expr) -> bool {
    match bare(pattern) {
        literal @ Expr::Value(_) => quoted(literal).is_some_and(|text| (text.len() - text.trim_end_matches('\\').len()) % 2 == 1),
        Expr::BinaryOp { left, op: BinaryOperator::StringConcat, right } => parts_may_end_in_escape(&[&**left, &**right]),
        Expr::Array(patterns) => patterns.elem.iter().any(may_end_in_escape),
        Expr::Function(function) if matches!(name_of(&function.name).as_str(), "all" | "concat" | "lower" | "upper") => {
            arguments(function).is_none_or(|parts| parts_may_end_in_escape(&parts))
        }
        _ => true,
    }
}

/// The same for a concatenation. A literal that is empty or has only backslashes continues the part before it.
fn parts_may_end_in_escape(parts: &[&Expr]) -> bool {
    let is_final = |part: &&Expr| quoted(bare(part)).is_some_and(|text| text.contains(|c: char| c != '\\'));
    parts[parts.iter().rposition(is_final).unwrap_or(0)..].iter().copied().any(may_end_in_escape)
}

/// Judges the argument of `chr`.
fn may_be_zero(code: &Expr) -> bool {
    let Expr::Value(value) = bare(code) else { return true };
    value.to_string().trim_matches('\'').parse::<f64>().is_ok_and(|number| number < 1.0)
}

fn type_rule(ty: &DataType) -> Option<&'static str> {
    matches!(ty, DataType::Char(_) | DataType::Character(_)).then_some("char-padding")
}

fn call_rule(function: &Function) -> Option<&'static str> {
    match name_of(&function.name).as_str() {
        "to_char" | "to_date" | "to_timestamp" => may_be_c_format(function)?.then_some("c-format"),
        "chr" => may_be_zero(arguments(function)?.first()?).then_some("null-character"),
        name => name_rule(name),
    }
}

fn name_rule(name: &str) -> Option<&'static str> {
    match name {
        "json_array_length" | "json_array_elements" | "json_array_elements_text" | "json_object_keys" => Some("lenient-json"),
        "statement_timestamp" => Some("statement-time"),
        "json_agg" => Some("json-spacing"),
        "json_value" => Some("json-value"),
        "regexp_extract" => Some("regexp-extract"),
        _ => None,
    }
}

/// Judges the second argument of a call, if it has one.
fn may_be_c_format(function: &Function) -> Option<bool> {
    let FunctionArguments::List(list) = &function.args else { return None };
    let FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(value))) = list.args.get(1)? else { return Some(true) };
    match &value.value {
        Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => Some(is_c_format(text)),
        other => Some(*other != Value::Null),
    }
}

fn is_c_format(pattern: &str) -> bool {
    pattern.split('%').skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_alphabetic() || matches!(c, '-' | '+')))
}
