//! Lists and functions that give lists in FROM: each element is a row, with the name that PostgreSQL gives it.

use super::macros::plain_arg;
use crate::grammar::template::{call_of, expand};
use crate::traversal::visit_expressions;
use common::Result;
use datafusion::sql::sqlparser::ast::{Expr, FunctionArg, Ident, ObjectName, TableAlias, TableAliasColumnDef, TableFactor};
use std::ops::ControlFlow;

/// Functions that return rows in `FROM` and a list elsewhere.
const SET_RETURNING_FUNCTIONS: [&str; 6] =
    ["generate_series", "range", "json_array_elements", "json_array_elements_text", "json_keys", "json_object_keys"];
/// Of these, what the planner can do in FROM by itself, if the arguments are constant: row by row, however many there are.
const SERIES: [&str; 2] = ["generate_series", "range"];
/// The element of a list that nothing names.
const ELEMENT: &str = "value";

/// Turns a function that gives rows into a list that is unnested, numbers the elements if that is asked for, and names them.
///
/// # Errors
/// `Internal` if they cannot be numbered.
pub(super) fn in_from(table: &mut TableFactor) -> Result<()> {
    if let Some(list) = unnested(table) {
        *table = list;
    }
    match table {
        TableFactor::UNNEST { alias, array_exprs, with_offset, with_offset_alias, with_ordinality } => {
            if array_exprs.len() > 1 && std::mem::take(with_ordinality) {
                let lengths: Vec<String> = (1..=array_exprs.len()).map(|at| format!("cast(array_length(${at}) as bigint)")).collect();
                let numbers =
                    expand(&format!("generate_series(1, greatest({}))", lengths.join(", ")), &array_exprs.iter().collect::<Vec<_>>())?;
                array_exprs.push(numbers);
            }
            let [list] = array_exprs.as_slice() else { return Ok(()) };
            let numbers = match (std::mem::take(with_ordinality), std::mem::take(with_offset)) {
                (true, _) => Some(("generate_series(1, cast(array_length($1) as bigint))", Ident::new("ordinality"))),
                (_, true) => {
                    let name = with_offset_alias.take().unwrap_or_else(|| Ident::new("offset"));
                    Some(("generate_series(0, cast(array_length($1) as bigint) - 1)", name))
                }
                _ => None,
            };
            let (series, name) = numbers.unzip();
            let series = series.map(|meaning| expand(meaning, &[list])).transpose()?;
            array_exprs.extend(series);
            if let Some(alias) = alias {
                name_columns(alias, name);
            }
        }
        // A series of the planner's own.
        TableFactor::Table { alias: Some(alias), args: Some(_), .. } => name_columns(alias, None),
        _ => {}
    }
    Ok(())
}

/// `unnest(a) AS b` calls the element `b`, too.
fn name_columns(alias: &mut TableAlias, number: Option<Ident>) {
    let column = |name: Ident| TableAliasColumnDef { name, data_type: None };
    if alias.columns.is_empty() {
        alias.columns.push(column(alias.name.clone()));
    }
    if alias.columns.len() == 1 {
        alias.columns.extend(number.map(column));
    }
}

/// The lists that a function in FROM gives, if rows are made of them.
fn unnested(table: &mut TableFactor) -> Option<TableFactor> {
    let (name, args, alias, with_ordinality) = match table {
        TableFactor::Table { name, args: Some(args), alias, with_ordinality, .. } => (name, &mut args.args, alias, *with_ordinality),
        TableFactor::Function { name, args, alias, with_ordinality, .. } => (name, args, alias, *with_ordinality),
        _ => return None,
    };
    let array_exprs = if is_one_of(name, &["unnest"]) {
        args.iter().map(|arg| plain_arg(arg).cloned()).collect::<Option<Vec<_>>>()?
    } else if is_one_of(name, &SET_RETURNING_FUNCTIONS) && (with_ordinality || !is_one_of(name, &SERIES) || !is_constant(args)) {
        vec![call_of(name.clone(), std::mem::take(args))]
    } else {
        return None;
    };
    let by_itself = || TableAlias {
        explicit: true,
        name: Ident::new(name.to_string()),
        columns: vec![TableAliasColumnDef::from_name(ELEMENT)],
        at: None,
    };
    let alias = alias.take().unwrap_or_else(by_itself);
    Some(TableFactor::UNNEST { alias: Some(alias), array_exprs, with_offset: false, with_offset_alias: None, with_ordinality })
}

fn is_one_of(name: &ObjectName, functions: &[&str]) -> bool {
    let name = name.to_string();
    functions.iter().any(|function| name.eq_ignore_ascii_case(function))
}

/// Whether arguments are made of literals alone.
fn is_constant(args: &[FunctionArg]) -> bool {
    let look = |expr: &Expr| match expr {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Function(_) | Expr::Subquery(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    args.iter().all(|arg| visit_expressions(arg, look).is_continue())
}
