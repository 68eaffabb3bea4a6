//! Aggregates, window functions and group keys that differ only in casts or parentheses. They get `exact_name` to tell them apart.

use super::build::{expression, normalized, outline, unnested};
use crate::relational::exact_names::EXACT_NAME;
use crate::traversal::VisitMut;
use common::{Error, Result};
use datafusion::execution::SessionStateDefaults;
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments, GroupByExpr, OrderBy, Query, Select, SelectItem,
    VisitorMut, WindowType,
};
use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;
use std::sync::LazyLock;

/// The aggregates that DataFusion lacks.
const OWN_AGGREGATES: [&str; 5] = ["counter_increase", "mode", "percentile_disc", "rollup_agg", "variance"];

static AGGREGATES: LazyLock<HashSet<String>> = LazyLock::new(|| {
    let functions = SessionStateDefaults::default_aggregate_functions();
    let names = functions.iter().flat_map(|function| function.aliases().iter().cloned().chain([function.name().to_owned()]));
    names.chain(OWN_AGGREGATES.map(str::to_owned)).collect()
});

pub(super) fn make_unique(select: &mut Select, mut order_by: Option<&mut OrderBy>) -> Result<()> {
    let keys = collisions(group_keys(select).into_iter().map(spellings));
    let mut calls = Vec::new();
    each_expr(select, order_by.as_deref_mut(), |expr| {
        calls.extend(arguments(expr).is_some().then(|| spellings(expr)));
        Ok(())
    })?;
    let calls = collisions(calls.into_iter());
    if !calls.is_empty() {
        let mut parts = Vec::new();
        each_expr(select, order_by.as_deref_mut(), |expr| {
            parts.extend(clauses(expr).into_iter().map(|part| spellings(part)));
            Ok(())
        })?;
        let parts = collisions(parts.into_iter());
        each_expr(select, order_by.as_deref_mut(), |expr| {
            if arguments(expr).is_none() || !calls.contains(&spellings(expr).0) {
                return Ok(());
            }
            let is_column = |part: &Expr| matches!(unnested(part), Expr::Identifier(_) | Expr::CompoundIdentifier(_));
            clauses(expr).into_iter().filter(|part| !is_column(part) && parts.contains(&spellings(part).0)).try_for_each(wrap_clause)?;
            arguments(expr).into_iter().flatten().try_for_each(|argument| match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) if !matches!(value, Expr::Value(_)) => wrap(value),
                _ => Ok(()),
            })
        })?;
    }
    if keys.is_empty() {
        return Ok(());
    }
    // Every use of a key must still equal the key, so all clauses change alike.
    each_expr(select, order_by, |expr| match expr {
        Expr::Cast { expr: operand, .. } if !matches!(unnested(operand), Expr::Value(_)) => wrap(expr),
        Expr::BinaryOp { .. } if keys.contains(&outline(expr, false)) => wrap(expr),
        _ => Ok(()),
    })
}

/// The lists of one `unnest` in `FROM` need distinct names even if they are equal.
pub(crate) fn distinguish_lists(lists: &mut [Expr]) -> Result<()> {
    let mut seen = HashSet::new();
    for (at, list) in lists.iter_mut().enumerate().filter(|(_, list)| !seen.insert(outline(list, false))) {
        *list = expression(&format!("{EXACT_NAME}($1, {at})"), std::slice::from_ref(list), None)?;
    }
    Ok(())
}

fn wrap(expr: &mut Expr) -> Result<()> {
    *expr = expression(&format!("{EXACT_NAME}($1)"), std::slice::from_ref(expr), None)?;
    Ok(())
}

/// A filter or a sort key is named after its `Display`, in which only calls show where the parentheses are.
fn wrap_clause(part: &mut Expr) -> Result<()> {
    let visit = |expr: &mut Expr| match expr {
        Expr::Nested(inner) if matches!(**inner, Expr::BinaryOp { .. } | Expr::UnaryOp { .. }) => wrap(expr),
        _ => Ok(()),
    };
    VisitMut::visit(&mut *part, &mut Scope { depth: 0, visit }).break_value().map_or_else(|| wrap(part), Err)
}

/// The arguments of an aggregate, a window function or `unnest`.
fn arguments(expr: &mut Expr) -> Option<&mut Vec<FunctionArg>> {
    let Expr::Function(call) = expr else { return None };
    let name = normalized(call.name.0.last()?.as_ident()?);
    match &mut call.args {
        FunctionArguments::List(list) if call.over.is_some() || name == "unnest" || AGGREGATES.contains(&name) => Some(&mut list.args),
        _ => None,
    }
}

/// The expressions in `FILTER`, `ORDER BY` and `OVER` of a call.
fn clauses(expr: &mut Expr) -> Vec<&mut Expr> {
    let Expr::Function(call) = expr else { return Vec::new() };
    let mut parts = Vec::from_iter(call.filter.as_deref_mut());
    if let FunctionArguments::List(list) = &mut call.args {
        for clause in &mut list.clauses {
            if let FunctionArgumentClause::OrderBy(keys) = clause {
                parts.extend(keys.iter_mut().map(|key| &mut key.expr));
            }
        }
    }
    if let Some(WindowType::WindowSpec(window)) = &mut call.over {
        parts.extend(window.partition_by.iter_mut().chain(window.order_by.iter_mut().map(|key| &mut key.expr)));
    }
    parts
}

/// The outline of an expression and its text.
fn spellings(expr: &Expr) -> (String, String) {
    (outline(expr, false), unnested(expr).to_string().to_lowercase())
}

/// The outlines that stand for several texts, of which one has a cast or parentheses.
fn collisions(spellings: impl Iterator<Item = (String, String)>) -> HashSet<String> {
    let mut texts: HashMap<String, HashSet<String>> = HashMap::new();
    for (outline, text) in spellings {
        texts.entry(outline).or_default().insert(text);
    }
    let marks = |text: &str| text.matches('(').count() + text.matches("::").count();
    texts.retain(|outline, texts| texts.len() > 1 && texts.iter().any(|text| marks(text) > marks(outline)));
    texts.into_keys().collect()
}

/// The keys of `GROUP BY`, with positions and aliases resolved.
fn group_keys(select: &Select) -> Vec<&Expr> {
    let GroupByExpr::Expressions(keys, _) = &select.group_by else { return Vec::new() };
    let mut found = Vec::new();
    for key in keys {
        let item = match key {
            Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => {
                found.extend(sets.iter().flatten());
                continue;
            }
            Expr::Value(position) => position.to_string().parse::<usize>().ok().and_then(|at| select.projection.get(at.checked_sub(1)?)),
            // In `x::int AS x … GROUP BY x`, the key is the input column.
            Expr::Identifier(name) => select.projection.iter().find(|item| match item {
                SelectItem::ExprWithAlias { alias, expr } => normalized(alias) == normalized(name) && outline(expr, false) != name.value,
                _ => false,
            }),
            _ => None,
        };
        found.push(match item {
            Some(SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) => expr,
            _ => key,
        });
    }
    found
}

/// Visits the expressions that are evaluated at or after grouping, bottom-up and without those of subqueries.
fn each_expr(select: &mut Select, order_by: Option<&mut OrderBy>, visit: impl FnMut(&mut Expr) -> Result<()>) -> Result<()> {
    let mut scope = Scope { depth: 0, visit };
    let clauses = || {
        VisitMut::visit(&mut select.projection, &mut scope)?;
        VisitMut::visit(&mut select.distinct, &mut scope)?;
        VisitMut::visit(&mut select.group_by, &mut scope)?;
        VisitMut::visit(&mut select.having, &mut scope)?;
        VisitMut::visit(&mut select.named_window, &mut scope)?;
        VisitMut::visit(&mut select.qualify, &mut scope)?;
        order_by.map_or(ControlFlow::Continue(()), |keys| VisitMut::visit(keys, &mut scope))
    };
    clauses().break_value().map_or(Ok(()), Err)
}

struct Scope<F> {
    depth: usize,
    visit: F,
}

impl<F: FnMut(&mut Expr) -> Result<()>> VisitorMut for Scope<F> {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if self.depth > 0 {
            return ControlFlow::Continue(());
        }
        (self.visit)(expr).err().map_or(ControlFlow::Continue(()), ControlFlow::Break)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn all_aggregates_are_known() {
        let session = crate::testing::session();
        let unknown: Vec<_> = session.aggregate_functions().keys().filter(|name| !super::AGGREGATES.contains(*name)).collect();
        assert!(unknown.is_empty(), "{unknown:?}");
    }
}
