//! Grouping sets: nested `ROLLUP`, `CUBE` and column lists, and `GROUP BY DISTINCT`.

use super::template::plain_call;
use super::tokens::DISTINCT_SETS;
use crate::traversal::VisitMut;
use common::{Error, Reason, Result};
use datafusion::sql::sqlparser::ast::{Expr, GroupByExpr, GroupByWithModifier, Select, Statement, VisitorMut};
use std::collections::HashSet;
use std::ops::ControlFlow;

/// PostgreSQL's limit.
const MAX_SETS: usize = 4096;
/// PostgreSQL's limit.
const MAX_CUBE_ELEMENTS: usize = 12;
/// The most keys in all sets together.
const MAX_KEYS: usize = 64 * MAX_SETS;
/// Stands for `DISTINCT` between the two passes. The dialect does not parse this modifier.
const DISTINCT: GroupByWithModifier = GroupByWithModifier::Totals;

type Sets = Vec<Vec<Expr>>;

/// Leaves only expressions in each set. It runs before names are resolved.
pub(crate) fn flatten_sets(statement: &mut Statement) -> Result<()> {
    statement.visit(&mut Pass(flatten)).break_value().map_or(Ok(()), Err)
}

/// Removes the repeated sets of `GROUP BY DISTINCT`. It runs after names and positions are resolved, when equal keys look alike.
pub(crate) fn distinct_sets(statement: &mut Statement) -> Result<()> {
    statement.visit(&mut Pass(deduplicate)).break_value().map_or(Ok(()), Err)
}

struct Pass(fn(&mut Vec<Expr>, &mut Vec<GroupByWithModifier>) -> Result<()>);

impl VisitorMut for Pass {
    type Break = Error;

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        let GroupByExpr::Expressions(keys, modifiers) = &mut select.group_by else { return ControlFlow::Continue(()) };
        self.0(keys, modifiers).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

fn flatten(keys: &mut Vec<Expr>, modifiers: &mut Vec<GroupByWithModifier>) -> Result<()> {
    if keys.len() > 1 && plain_call(&keys[0]).is_some_and(|(name, _)| name == DISTINCT_SETS) {
        keys.remove(0);
        modifiers.push(DISTINCT);
    }
    for key in keys.iter_mut() {
        match key {
            Expr::Tuple(list) => *list = list.iter().flat_map(columns).collect(),
            Expr::Rollup(lists) | Expr::Cube(lists) => lists.iter_mut().for_each(|list| *list = list.iter().flat_map(columns).collect()),
            Expr::GroupingSets(sets) => {
                let mut flat = Vec::new();
                for set in &*sets {
                    flat.extend(nested_sets(set)?);
                    check_size(flat.len(), flat.iter().map(Vec::len).sum())?;
                }
                *sets = flat;
            }
            _ => {}
        }
    }
    let mut sets = 1_usize;
    for key in keys.iter() {
        sets = sets.saturating_mul(count_sets(key)?);
    }
    check_size(sets, 0)
}

/// The number of sets that one flat item of `GROUP BY` stands for.
fn count_sets(key: &Expr) -> Result<usize> {
    match key {
        Expr::GroupingSets(sets) => Ok(sets.len()),
        Expr::Rollup(lists) => Ok(lists.len() + 1),
        Expr::Cube(lists) if lists.len() > MAX_CUBE_ELEMENTS => {
            let message = format!("CUBE is limited to {MAX_CUBE_ELEMENTS} elements: list the needed grouping sets in GROUPING SETS");
            Err(Reason::TooManyColumns.error(message))
        }
        Expr::Cube(lists) => Ok(1 << lists.len()),
        _ => Ok(1),
    }
}

/// The expressions of a list such as `(a, (b, c))`.
fn columns(expr: &Expr) -> Vec<Expr> {
    match expr {
        Expr::Tuple(list) => list.iter().flat_map(columns).collect(),
        Expr::Nested(inner) => columns(inner),
        _ => vec![expr.clone()],
    }
}

/// The sets that one item of `GROUPING SETS` stands for. There, the parser reads `ROLLUP` and `CUBE` as calls.
fn nested_sets(item: &[Expr]) -> Result<Sets> {
    let call = if let [only] = item { plain_call(only) } else { None };
    match call {
        Some((name, args)) if name == "rollup" => sets_of(&Expr::Rollup(args.into_iter().map(columns).collect())),
        Some((name, args)) if name == "cube" => sets_of(&Expr::Cube(args.into_iter().map(columns).collect())),
        _ => Ok(vec![item.iter().flat_map(columns).collect()]),
    }
}

/// The sets that one item of `GROUP BY` stands for.
pub(crate) fn sets_of(key: &Expr) -> Result<Sets> {
    check_size(count_sets(key)?, 0)?;
    match key {
        Expr::GroupingSets(sets) => Ok(sets.clone()),
        Expr::Rollup(lists) => bounded((0..=lists.len()).rev().map(|count| union(&lists[..count]))),
        Expr::Cube(lists) => lists.iter().try_fold(vec![Vec::new()], |sets, list| product(&sets, &[list.clone(), Vec::new()])),
        other => Ok(vec![columns(other)]),
    }
}

fn product(left: &[Vec<Expr>], right: &[Vec<Expr>]) -> Result<Sets> {
    bounded(right.iter().flat_map(|b| left.iter().map(move |a| union([a, b]))))
}

fn union<'a>(lists: impl IntoIterator<Item = &'a Vec<Expr>>) -> Vec<Expr> {
    let mut seen = HashSet::new();
    lists.into_iter().flatten().filter(|key| seen.insert(*key)).cloned().collect()
}

fn bounded(sets: impl Iterator<Item = Vec<Expr>>) -> Result<Sets> {
    let mut keys = 0;
    let checked = sets.enumerate().map(|(at, set)| {
        keys += set.len();
        check_size(at + 1, keys).map(|()| set)
    });
    checked.collect()
}

fn check_size(sets: usize, keys: usize) -> Result<()> {
    if sets > MAX_SETS || keys > MAX_KEYS {
        let message = format!("GROUP BY has more than {MAX_SETS} grouping sets or {MAX_KEYS} keys: list the needed ones in GROUPING SETS");
        return Err(Reason::StatementTooComplex.error(message));
    }
    Ok(())
}

fn deduplicate(keys: &mut Vec<Expr>, modifiers: &mut Vec<GroupByWithModifier>) -> Result<()> {
    if modifiers.pop_if(|last| *last == DISTINCT).is_none() || keys.is_empty() {
        return Ok(());
    }
    let mut sets = keys.iter().try_fold(vec![Vec::new()], |sets, key| product(&sets, &sets_of(key)?))?;
    let mut seen = HashSet::new();
    sets.retain_mut(|set| {
        set.sort_by_cached_key(ToString::to_string);
        seen.insert(set.clone())
    });
    *keys = vec![Expr::GroupingSets(sets)];
    Ok(())
}
