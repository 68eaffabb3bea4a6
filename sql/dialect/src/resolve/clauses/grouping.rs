//! `GROUP BY` and `HAVING`. A name in a key is an input column first, and an output column otherwise.
//!
//! The planner does not look for a query's aggregates inside its subqueries. If there are some, grouping moves into a subquery of its own:
//!
//! ```sql
//! SELECT k FROM a GROUP BY k HAVING EXISTS (SELECT FROM b WHERE y = sum(a.x))
//! SELECT g.__1 FROM (SELECT a.k AS __1, sum(a.x) AS __2 FROM a GROUP BY a.k) AS g WHERE EXISTS (SELECT FROM b WHERE b.y = g.__2)
//! ```

use crate::resolve::binder::Binder;
use crate::resolve::nodes::{
    self, aliased, canonical, contains, each_expr, each_operand, expand, literal, normalized, position, query_in, reference, table_alias,
    unnested,
};
use crate::traversal::visit_expressions;
use common::{Error, Reason, Result};
use datafusion::sql::sqlparser::ast::{Expr, GroupByExpr, Select, SelectItem, Value};
use std::ops::ControlFlow;

impl Binder<'_> {
    /// Returns the distinct keys, or `None` if the query does not group its rows.
    pub(super) fn group_by(&mut self, group_by: &mut GroupByExpr) -> Result<Option<Vec<Expr>>> {
        let (GroupByExpr::All(modifiers) | GroupByExpr::Expressions(_, modifiers)) = group_by;
        let modifiers = std::mem::take(modifiers);
        let mut written = match group_by {
            GroupByExpr::Expressions(keys, _) => std::mem::take(keys),
            GroupByExpr::All(_) => {
                let items = self.level().items.iter().enumerate();
                items.filter(|(_, item)| !item.has_aggregate && !item.has_window).map(|(at, _)| position(at)).collect()
            }
        };
        let mut keys = Vec::new();
        written.iter_mut().try_for_each(|key| self.group_key(key, true, &mut keys))?;
        // A whole row determines its columns, from which other uses of that row are built.
        let rows: Vec<Expr> = written.iter().filter(|key| self.records.contains(key)).cloned().collect();
        let _ = visit_expressions(&rows, |part| {
            if matches!(part, Expr::CompoundIdentifier(_)) && !keys.contains(part) {
                keys.push(part.clone());
                written.push(part.clone());
            }
            ControlFlow::<()>::Continue(())
        });
        let is_grouped = !written.is_empty() || !self.level().aggregates.is_empty();
        *group_by = GroupByExpr::Expressions(written, modifiers);
        Ok(is_grouped.then_some(keys))
    }

    /// A primary key determines the other columns of its table. Those that the query reads after grouping become keys too.
    pub(super) fn group_dependent_columns(
        &self,
        select: &mut Select,
        keys: &mut Vec<Expr>,
        items: impl FnOnce() -> Vec<SelectItem>,
    ) -> Result<()> {
        let GroupByExpr::Expressions(written, modifiers) = &mut select.group_by else { return Ok(()) };
        let has_sets =
            !modifiers.is_empty() || written.iter().any(|key| matches!(key, Expr::Rollup(_) | Expr::Cube(_) | Expr::GroupingSets(_)));
        let keyed = self.level().relations.iter().filter(|relation| !has_sets && !relation.key.is_empty());
        let grouped = keyed.filter(|relation| relation.key.iter().all(|at| keys.contains(&relation.columns[*at].value)));
        let (dependent, known): (Vec<&Expr>, _) =
            (grouped.flat_map(|relation| &relation.columns).map(|column| &column.value).collect(), keys.len());
        if !dependent.is_empty() {
            for expr in items().iter_mut().filter_map(nodes::item_expr).chain(&mut select.having).chain(&mut select.qualify) {
                self.add_keys(&mut canonical(expr), &dependent, keys)?;
            }
            written.extend_from_slice(&keys[known..]);
        }
        Ok(())
    }

    fn add_keys(&self, expr: &mut Expr, dependent: &[&Expr], keys: &mut Vec<Expr>) -> Result<()> {
        if keys.contains(expr) || self.level().aggregates.iter().any(|aggregate| canonical(&aggregate.call) == *expr) {
            return Ok(());
        }
        keys.extend(dependent.contains(&&*expr).then(|| expr.clone()));
        each_operand(expr, &mut |operand| self.add_keys(operand, dependent, keys))
    }

    /// The planner takes positions only outside grouping sets. They stay there, because later rewrites may change the select item.
    fn group_key(&mut self, key: &mut Expr, takes_positions: bool, keys: &mut Vec<Expr>) -> Result<()> {
        if matches!(key, Expr::Rollup(_) | Expr::Cube(_) | Expr::GroupingSets(_) | Expr::Tuple(_)) {
            let takes_positions = takes_positions && matches!(key, Expr::Tuple(_));
            return each_operand(key, &mut |element| self.group_key(element, takes_positions, keys));
        }
        let is_input = matches!(unnested(key), Expr::Identifier(name) if self.has_column(self.depth(), &normalized(name)));
        let value = match if is_input { None } else { self.selected_item(key, "GROUP BY")? } {
            Some(at) => {
                let value = self.item_value(at)?;
                self.number_group_key(key, at);
                *key = if takes_positions { position(at) } else { value.clone() };
                value
            }
            None => self.expr(key).map(|()| key.clone())?,
        };
        let value = canonical(&value);
        if !keys.contains(&value) {
            keys.push(value);
        }
        Ok(())
    }

    /// Checks what subqueries read of a grouped query, and returns whether it needs [`Self::group_apart`].
    pub(super) fn must_group_apart(&self, select: &Select, keys: Option<&[Expr]>) -> Result<bool> {
        // `HAVING` alone makes one group of all rows.
        let Some(keys) = keys else { return Ok(select.having.is_some()) };
        let level = self.level();
        let has_subquery_key = keys.iter().any(|key| contains(key, |part| query_in(part).is_some()));
        // The merged column of a full join is an expression, which the planner would not recognise as a key inside a subquery.
        let (plain, merged): (Vec<_>, Vec<_>) = level.correlated.iter().partition(|column| self.is_local_column(&column.value));
        if let Some(column) = plain.iter().find(|column| !has_subquery_key && !keys.contains(&column.value)) {
            return Err(ungrouped(&column.output.label));
        }
        let has_no_columns = keys.is_empty() && level.aggregates.is_empty();
        // Nor would it recognise a computed key in a row that moves into a subquery.
        let is_computed = |key: &Expr| !self.is_local_column(key) && contains(key, |part| self.is_local_column(part));
        let moves_key = level.searched_rows.iter().any(|row| contains(row, |part| keys.contains(part) && is_computed(part)));
        Ok(has_no_columns || moves_key || !merged.is_empty() || level.aggregates.iter().any(|aggregate| aggregate.is_in_subquery))
    }

    pub(super) fn group_apart(&self, select: &mut Select, keys: &[Expr]) -> Result<()> {
        let mut groups = Groups { relation: format!("__grouped{}", self.depth()), columns: Vec::new() };
        for key in keys {
            groups.add(key.clone(), contains(key, |part| self.is_local_column(part)));
        }
        for aggregate in &self.level().aggregates {
            groups
                .add(canonical(&aggregate.call), aggregate.is_in_subquery && contains(&aggregate.call, |part| self.is_local_column(part)));
        }
        groups.add(expand("count(*)", &[])?, false);
        let projection = groups.columns.iter().enumerate().map(|(at, (value, _))| aliased(value.clone(), &format!("__{}", at + 1)));
        let mut inner = nodes::select(projection.collect(), None);
        std::mem::swap(&mut inner.from, &mut select.from);
        std::mem::swap(&mut inner.group_by, &mut select.group_by);
        inner.selection = std::mem::replace(&mut select.selection, select.having.take());
        each_expr(&mut inner.group_by, &mut |key| renumber(key, select, keys))?;
        each_expr(select, &mut |expr| {
            *expr = canonical(expr);
            self.read_groups(expr, &groups, false)
        })?;
        select.from = nodes::select(Vec::new(), Some(nodes::subquery(inner, Some(table_alias(&groups.relation, &[])), false))).from;
        Ok(())
    }

    /// Replaces the keys and aggregates in an expression by the columns that hold them.
    fn read_groups(&self, expr: &mut Expr, groups: &Groups, in_subquery: bool) -> Result<()> {
        let found = groups.columns.iter().position(|(value, is_shared)| (*is_shared || !in_subquery) && value == expr);
        if let Some(at) = found.filter(|_| literal(expr).is_none()) {
            *expr = reference(&groups.relation, &format!("__{}", at + 1));
            return Ok(());
        }
        if let Some((_, column)) = self.bound_column(expr).filter(|(depth, _)| *depth == self.depth()) {
            return Err(ungrouped(&column.output.label));
        }
        if let Expr::InSubquery { expr: value, .. } = expr {
            self.read_groups(value, groups, in_subquery)?;
        }
        let in_subquery = in_subquery || query_in(expr).is_some();
        each_operand(expr, &mut |operand| self.read_groups(operand, groups, in_subquery))
    }
}

/// The subquery that groups.
struct Groups {
    relation: String,
    /// Each value, and whether its text means the same inside a subquery. `count(*)` does not.
    columns: Vec<(Expr, bool)>,
}

impl Groups {
    fn add(&mut self, value: Expr, is_shared: bool) {
        match self.columns.iter_mut().find(|(known, _)| *known == value) {
            Some((_, known_as_shared)) => *known_as_shared |= is_shared,
            None => self.columns.push((value, is_shared)),
        }
    }
}

/// Turns a position in the list of `select` into the position of the same value among `keys`.
fn renumber(key: &mut Expr, select: &mut Select, keys: &[Expr]) -> Result<()> {
    if let Expr::Tuple(elements) = key {
        return elements.iter_mut().try_for_each(|element| renumber(element, select, keys));
    }
    if let Some(Value::Number(digits, _)) = literal(key) {
        let item = digits.parse::<usize>().ok().and_then(|position| select.projection.get_mut(position - 1)).and_then(nodes::item_expr);
        let at = item.and_then(|item| keys.iter().position(|key| *key == canonical(item)));
        *key = position(at.ok_or_else(|| Error::internal("a position in GROUP BY names no key"))?);
    }
    Ok(())
}

fn ungrouped(column: &str) -> Error {
    Reason::GroupingError.error(format!("column \"{column}\" must appear in the GROUP BY clause or be used in an aggregate function"))
}
