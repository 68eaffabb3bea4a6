//! PostgreSQL's column names in a stored query. The compiler of definitions would name a column `count(*)`, not `count`.

use crate::grammar::parse_statements;
use crate::resolve::column_name;
use common::{Reason, Result};
use datafusion::sql::sqlparser::ast::{Expr, Ident, Query, Select, SelectItem, SetExpr, Statement, TableFactor};
use std::collections::HashSet;

/// Gives an alias to each computed column. A query that needs none keeps its text, as does one that does not parse.
///
/// # Errors
/// The reason `DuplicateColumn`.
pub fn with_aliases(sql: String) -> Result<String> {
    let Ok(mut statements) = parse_statements(&sql) else { return Ok(sql) };
    let [Statement::Query(query)] = statements.as_mut_slice() else { return Ok(sql) };
    if let Some(name) = first_select(&mut query.body).and_then(|select| repeated_name(select)) {
        return Err(Reason::DuplicateColumn.error(format!("column \"{name}\" specified more than once")));
    }
    let printed = add_aliases(query).then(|| query.to_string());
    Ok(printed.filter(|text| parse_statements(text).is_ok_and(|parsed| parsed == statements)).unwrap_or(sql))
}

/// Returns whether it has added any.
fn add_aliases(query: &mut Query) -> bool {
    let (mut pending, mut has_added) = (vec![query], false);
    while let Some(query) = pending.pop() {
        let Some(select) = first_select(&mut query.body).filter(|select| repeated_name(select).is_none()) else { continue };
        for item in &mut select.projection {
            if let (Some(name), SelectItem::UnnamedExpr(expr)) = (column_name(item), &*item)
                && !matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
            {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', name) };
                has_added = true;
            }
        }
        // A wildcard takes its names from these.
        pending.extend(query.with.iter_mut().flat_map(|with| &mut with.cte_tables).map(|table| &mut *table.query));
        for table in &mut select.from {
            for relation in std::iter::once(&mut table.relation).chain(table.joins.iter_mut().map(|join| &mut join.relation)) {
                if let TableFactor::Derived { subquery, .. } = relation {
                    pending.push(&mut **subquery);
                }
            }
        }
    }
    has_added
}

fn first_select(mut body: &mut SetExpr) -> Option<&mut Select> {
    loop {
        body = match body {
            SetExpr::Select(select) => return Some(&mut **select),
            SetExpr::Query(query) => &mut *query.body,
            SetExpr::SetOperation { left, .. } => &mut **left,
            _ => return None,
        };
    }
}

fn repeated_name(select: &Select) -> Option<String> {
    let mut seen = HashSet::new();
    select.projection.iter().filter_map(column_name).find(|name| !seen.insert(name.clone()))
}
