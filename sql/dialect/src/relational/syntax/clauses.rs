//! Rewrites of `FETCH`, `GROUP BY`, `EXCEPT ALL` and `INTERSECT ALL`.

use super::build::add_alias;
use crate::grammar::sets_of;
use crate::relational::multisets::{LEFT, RIGHT};
use common::{Reason, Result};
use datafusion::sql::sqlparser::ast::{Expr, GroupByExpr, LimitClause, Query, Select, SetExpr, SetOperator, SetQuantifier, Value};
use std::collections::HashSet;

pub(super) fn fetch_to_limit(query: &mut Query) -> Result<()> {
    let Some(fetch) = query.fetch.take() else { return Ok(()) };
    // The grammar has rewritten every other form of `WITH TIES`.
    if fetch.percent || fetch.with_ties {
        return Err(Reason::FeatureNotSupported
            .error("this FETCH is not supported: write FETCH FIRST n ROWS, or QUALIFY cume_dist() OVER (ORDER BY …) <= 0.1"));
    }
    let offset = match query.limit_clause.take() {
        None => None,
        Some(LimitClause::LimitOffset { limit: None, offset, limit_by }) if limit_by.is_empty() => offset,
        Some(_) => return Err(Reason::SyntaxError.error("a query has both LIMIT and FETCH: remove one")),
    };
    let limit = fetch.quantity.unwrap_or_else(|| Expr::value(Value::Number("1".to_owned(), false)));
    query.limit_clause = Some(LimitClause::LimitOffset { limit: Some(limit), offset, limit_by: Vec::new() });
    Ok(())
}

/// Expands column lists in `GROUP BY`, `ROLLUP` and `CUBE`, and a `ROLLUP` or `CUBE` that repeats a key.
pub(super) fn grouping_sets(select: &mut Select) -> Result<()> {
    let GroupByExpr::Expressions(keys, _) = &mut select.group_by else { return Ok(()) };
    if keys.is_empty() {
        return Ok(());
    }
    // The planner takes only single expressions there, and none twice.
    let needs_sets = |elements: &[Vec<Expr>]| {
        let mut seen = HashSet::new();
        elements.iter().any(|element| element.len() != 1 || !seen.insert(element))
    };
    for key in std::mem::take(keys) {
        match key {
            Expr::Tuple(columns) => keys.extend(columns),
            Expr::Rollup(ref lists) | Expr::Cube(ref lists) if needs_sets(lists) => keys.push(Expr::GroupingSets(sets_of(&key)?)),
            other => keys.push(other),
        }
    }
    if keys.is_empty() {
        keys.push(Expr::GroupingSets(vec![Vec::new()]));
    }
    Ok(())
}

/// Marks the operands of `EXCEPT ALL` and `INTERSECT ALL` for [`crate::relational::multisets`].
pub(super) fn mark_multisets(body: &mut SetExpr) -> Result<()> {
    let mut marked = 0;
    let mut pending = vec![body];
    while let Some(body) = pending.pop() {
        let SetExpr::SetOperation { op, set_quantifier, left, right } = body else { continue };
        if matches!(op, SetOperator::Except | SetOperator::Intersect) && *set_quantifier == SetQuantifier::All {
            marked += 1;
            if marked > MAX_MULTISETS {
                return Err(Reason::StatementTooComplex.error(format!(
                    "a query has more than {MAX_MULTISETS} EXCEPT ALL or INTERSECT ALL operators: subtract one UNION ALL of the inputs"
                )));
            }
            *set_quantifier = SetQuantifier::None;
            pending.extend([add_alias(left, LEFT)?, add_alias(right, RIGHT)?]);
        } else {
            pending.extend([left.as_mut(), right.as_mut()]);
        }
    }
    Ok(())
}

/// Each of these operators nests its inputs one level deeper, so the limit is that of nested subqueries.
const MAX_MULTISETS: usize = 50;
