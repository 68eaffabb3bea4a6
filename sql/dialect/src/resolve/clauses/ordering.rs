//! `ORDER BY` and `DISTINCT ON`. A bare name is an output column first. In any other key, a name is an input column first.
//!
//! The planner matches sort keys with select items by their generated names, which fails for many expressions. Unless all keys are plain
//! columns, the `SELECT` therefore becomes a subquery that computes them, and an outer query sorts:
//!
//! ```sql
//! SELECT -x AS x FROM t ORDER BY x + 1
//! SELECT s.__1 AS x FROM (SELECT -t.x AS __1, t.x + 1 AS __2 FROM t) AS s ORDER BY s.__2
//! ```

use crate::functions::returns_sets;
use crate::grammar::template::plain_call;
use crate::resolve::binder::Binder;
use crate::resolve::nodes::{
    self, aliased, canonical, contains, each_operand, expand, ident, is_call_of, literal, normalized, position, query_in, reference,
    table_alias, unnested,
};
use crate::resolve::scope::{Clause, Item, Output, named};
use crate::traversal::visit_expressions;
use common::{Reason, Result};
use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, OrderBy, OrderByExpr, OrderByKind, OrderByOptions, Select, SelectItem, UnaryOperator, Value,
};
use std::ops::ControlFlow;

/// The keys of a `SELECT`. Each is an index into its select list, continued by `hidden`.
#[derive(Default)]
pub(super) struct Ordering {
    order: Vec<(usize, OrderByOptions)>,
    distinct_on: Vec<usize>,
    /// The keys that are not in the select list.
    hidden: Vec<Expr>,
    /// Whether a key such as `random()` follows `DISTINCT`. As a column of the subquery, it would keep duplicates apart.
    shuffles_distinct_rows: bool,
}

impl Binder<'_> {
    /// Takes `ORDER BY` and `DISTINCT ON` out of a query, and binds them.
    pub(super) fn ordering(&mut self, select: &mut Select, order_by: &mut Option<OrderBy>) -> Result<Ordering> {
        let mut ordering = Ordering::default();
        for key in take_keys(order_by, self.level().items.len()) {
            let at = self.sort_key(key.expr, "ORDER BY", &mut ordering.hidden)?;
            if ordering.order.iter().all(|(earlier, _)| *earlier != at) {
                ordering.order.push((at, key.options));
            }
        }
        if let Some(Distinct::On(keys)) = select.distinct.take_if(|distinct| matches!(distinct, Distinct::On(_))) {
            let keys = keys.into_iter().map(|key| self.sort_key(key, "DISTINCT ON", &mut ordering.hidden)).collect::<Result<Vec<_>>>()?;
            ordering.set_distinct_on(&keys)?;
        } else if select.distinct == Some(Distinct::Distinct) && !ordering.hidden.is_empty() {
            let selected: Vec<Expr> = self.level().items.iter().map(|item| canonical(&item.expr)).collect();
            ordering.hidden.iter().try_for_each(|key| self.check_determined(&mut canonical(key), &selected))?;
            ordering.shuffles_distinct_rows = contains(&ordering.hidden, |part| self.is_volatile(part));
        }
        Ok(ordering)
    }

    /// A sort is not stable, so the positions of the rows of each set-returning function become the last keys.
    pub(super) fn keep_element_order(&self, ordering: &mut Ordering, items: &[Item]) -> Result<()> {
        if ordering.order.is_empty() || !ordering.distinct_on.is_empty() {
            return Ok(());
        }
        for item in items.iter().filter(|item| is_set_returning(&item.expr) && !contains(&item.expr, |part| query_in(part).is_some())) {
            let mut lists = Vec::new();
            let _ = visit_expressions(&self.lowered(item.expr.clone())?.0, |part| {
                lists.extend(plain_call(part).filter(|(name, _)| name == "unnest").and_then(|(_, args)| args.first().copied().cloned()));
                ControlFlow::<()>::Continue(())
            });
            if let [list] = lists.as_slice()
                && !contains(list, |part| self.is_volatile(part))
            {
                ordering.order.push((items.len() + ordering.hidden.len(), OrderByOptions::default()));
                ordering.hidden.push(expand("unnest(generate_series(1, cast(array_length($1) as bigint)))", &[list])?);
            }
        }
        Ok(())
    }

    /// Binds the `ORDER BY` of a set operation or of `VALUES`, which sees only the result's columns.
    pub(super) fn order_result(&mut self, order_by: &mut Option<OrderBy>, outputs: &[Output]) -> Result<()> {
        let mut keys = take_keys(order_by, outputs.len());
        if keys.is_empty() {
            return Ok(());
        }
        self.in_new_level(Clause::Output, |binder| {
            let item = |output: &Output| {
                let expr = Expr::Identifier(ident(&output.planned));
                Item { expr, output: output.clone(), has_alias: true, has_aggregate: false, has_window: false }
            };
            binder.level_mut().items = outputs.iter().map(item).collect();
            keys.iter_mut().try_for_each(|key| {
                // `(SELECT a FROM t) ORDER BY t.a` names the table inside the parentheses.
                if let Expr::CompoundIdentifier(parts) = &key.expr
                    && let [table, column] = parts.as_slice()
                    && let suffix = format!(".{}.{}", normalized(table), normalized(column))
                    && let Some(at) = outputs.iter().position(|output| format!(".{}", output.label).ends_with(&suffix))
                {
                    key.expr = position(at);
                }
                match binder.selected_item(&key.expr, "ORDER BY")? {
                    Some(at) => key.expr = position(at),
                    None => binder.expr(&mut key.expr)?,
                }
                Ok(())
            })
        })?;
        *order_by = Some(OrderBy { kind: OrderByKind::Expressions(keys), interpolate: None });
        Ok(())
    }

    fn sort_key(&mut self, mut key: Expr, clause: &str, hidden: &mut Vec<Expr>) -> Result<usize> {
        if let Some(at) = self.selected_item(&key, clause)? {
            key = self.level().items[at].expr.clone();
            // Two calls of a volatile function look equal, but are different keys.
            if contains(&key, |part| self.is_volatile(part)) {
                return Ok(at);
            }
        } else {
            self.expr(&mut key)?;
        }
        let (items, wanted) = (&self.level().items, canonical(&key));
        let found = items.iter().map(|item| &item.expr).chain(&*hidden).position(|expr| canonical(expr) == wanted);
        Ok(found.unwrap_or_else(|| {
            hidden.push(key);
            items.len() + hidden.len() - 1
        }))
    }

    /// The select item that a key means by its position or its name.
    pub(super) fn selected_item(&self, key: &Expr, clause: &str) -> Result<Option<usize>> {
        let items = &self.level().items;
        let number = if let Expr::UnaryOp { op: UnaryOperator::Minus, expr } = unnested(key) { literal(expr) } else { literal(key) };
        if let Some(Value::Number(..)) = number {
            let invalid =
                |reason: Reason| reason.error(format!("{clause} position {key} is not in the select list of {} columns", items.len()));
            let position: i64 = unnested(key).to_string().parse().map_err(|_| invalid(Reason::SyntaxError))?;
            let at = usize::try_from(position).ok().and_then(|position| position.checked_sub(1)).filter(|at| *at < items.len());
            return at.map(Some).ok_or_else(|| invalid(Reason::InvalidColumnReference));
        }
        let Expr::Identifier(name) = unnested(key) else { return Ok(None) };
        self.item_named(&normalized(name), clause)
    }

    /// The select item of this name. Several may have it if they are the same expression.
    pub(in crate::resolve) fn item_named(&self, name: &str, clause: &str) -> Result<Option<usize>> {
        let found = named(self.level().items.iter().enumerate(), name, |(_, item)| &item.output);
        if found.windows(2).any(|pair| canonical(&pair[0].1.expr) != canonical(&pair[1].1.expr)) {
            let message = format!("{clause} \"{name}\" is ambiguous, because several output columns have this name: rename one");
            return Err(Reason::AmbiguousColumn.error(message));
        }
        Ok(found.first().map(|(at, _)| *at))
    }

    /// A sort key of `SELECT DISTINCT` must be a function of the selected values. Another would keep duplicates apart.
    fn check_determined(&self, key: &mut Expr, selected: &[Expr]) -> Result<()> {
        if selected.contains(key) {
            return Ok(());
        }
        let reads_rows = matches!(key, Expr::Function(function) if function.over.is_some() || self.is_aggregate(function));
        if reads_rows || self.is_local_column(key) {
            return Err(
                Reason::InvalidColumnReference.error(format!("for SELECT DISTINCT, the sort key {key} must appear in the select list"))
            );
        }
        each_operand(key, &mut |operand| self.check_determined(operand, selected))
    }

    /// Whether the planner resolves these keys correctly in the `SELECT` itself.
    pub(super) fn can_sort_in_place(&self, ordering: &Ordering, items: &[Item], is_grouped: bool) -> bool {
        let is_column = |key: &Expr| self.is_local_column(key);
        let is_hidden_by_output = |key: &Expr| {
            let Some((_, column)) = self.bound_column(key) else { return true };
            items.iter().any(|item| [&column.output.planned, &column.output.label].contains(&&item.output.planned))
        };
        let has_own_rows =
            || items.iter().any(|item| is_set_returning(&item.expr) || contains(&item.expr, |part| query_in(part).is_some()));
        if !ordering.distinct_on.is_empty() {
            let is_plain = !is_grouped && self.level().window_calls == 0 && !has_own_rows();
            return is_plain && ordering.keys().all(|at| is_column(ordering.expr(items, at)));
        }
        // A cast has the generated name of its operand.
        let is_distinguishable = |item: &Item| item.has_alias || !contains(&item.expr, |part| matches!(part, Expr::Cast { .. }));
        let can_be_added = || ordering.hidden.iter().all(|key| is_column(key) && !is_hidden_by_output(key)) && !has_own_rows();
        let finds_keys = ordering.keys().filter_map(|at| items.get(at)).all(is_distinguishable);
        ordering.shuffles_distinct_rows || (finds_keys && (ordering.hidden.is_empty() || can_be_added()))
    }
}

/// The keys of `ORDER BY`, with `ALL` as the positions of all columns.
fn take_keys(order_by: &mut Option<OrderBy>, width: usize) -> Vec<OrderByExpr> {
    let options = match order_by.take().map(|order| order.kind) {
        None => return Vec::new(),
        Some(OrderByKind::All(options)) => options,
        Some(OrderByKind::Expressions(keys)) => match keys.as_slice() {
            [OrderByExpr { expr: Expr::Identifier(word), options, .. }] if word.to_string().eq_ignore_ascii_case("all") => *options,
            _ => return keys,
        },
    };
    (0..width).map(|at| OrderByExpr { expr: position(at), options, with_fill: None }).collect()
}

fn is_set_returning(expr: &Expr) -> bool {
    contains(expr, |part| matches!(part, Expr::Function(_)))
        && (contains(expr, |part| is_call_of(part, &["unnest"])) || returns_sets(&nodes::select(vec![aliased(expr.clone(), "item")], None)))
}

fn inner_name(at: usize) -> String {
    format!("__{}", at + 1)
}

impl Ordering {
    fn keys(&self) -> impl Iterator<Item = usize> {
        self.order.iter().map(|(at, _)| *at).chain(self.distinct_on.iter().copied())
    }

    pub(super) fn has_keys(&self) -> bool {
        self.keys().next().is_some()
    }

    fn expr<'a>(&'a self, items: &'a [Item], at: usize) -> &'a Expr {
        items.get(at).map_or_else(|| &self.hidden[at - items.len()], |item| &item.expr)
    }

    /// `ORDER BY` may name the keys of `DISTINCT ON` in any order, and may end early. The planner needs them all, in the same order.
    fn set_distinct_on(&mut self, keys: &[usize]) -> Result<()> {
        self.distinct_on = self.order.iter().map(|(at, _)| *at).take_while(|at| keys.contains(at)).collect();
        let (is_sorted, has_other_keys) = (!self.order.is_empty(), self.order.len() > self.distinct_on.len());
        for key in keys {
            if self.distinct_on.contains(key) {
                continue;
            }
            if has_other_keys {
                let message = "SELECT DISTINCT ON expressions must match initial ORDER BY expressions: sort by them first";
                return Err(Reason::InvalidColumnReference.error(message));
            }
            self.distinct_on.push(*key);
            self.order.extend(is_sorted.then_some((*key, OrderByOptions::default())));
        }
        Ok(())
    }

    /// After grouping, the planner finds a position only by its alias.
    pub(super) fn name_keys(&self, items: &mut [Item]) {
        for at in self.keys() {
            items.get_mut(at).into_iter().for_each(|item| item.has_alias = true);
        }
    }

    pub(super) fn sort_in_place(&self, select: &mut Select, items: &[Item]) -> Option<OrderBy> {
        let is_position = |at: usize| at < items.len() && self.distinct_on.is_empty();
        self.write(select, |at| if is_position(at) { position(at) } else { self.expr(items, at).clone() })
    }

    /// The select list of the subquery that [`Self::sort_apart`] reads.
    pub(super) fn inner_projection(&self, items: &[Item]) -> Vec<SelectItem> {
        (0..items.len() + self.hidden.len()).map(|at| aliased(self.expr(items, at).clone(), &inner_name(at))).collect()
    }

    pub(super) fn sort_apart(&self, select: &mut Select, items: &[Item], depth: usize) -> Option<OrderBy> {
        let relation = format!("__sorted{depth}");
        let column = |at: usize| reference(&relation, &inner_name(at));
        // A literal stays where a set operation can still give it a type.
        let value = |at: usize| if literal(&items[at].expr).is_some() { items[at].expr.clone() } else { column(at) };
        let projection = (0..items.len()).map(|at| aliased(value(at), &items[at].output.planned)).collect();
        let mut inner = std::mem::replace(select, nodes::select(Vec::new(), None));
        let into = inner.into.take();
        *select = Select { into, ..nodes::select(projection, Some(nodes::subquery(inner, Some(table_alias(&relation, &[])), false))) };
        self.write(select, column)
    }

    fn write(&self, select: &mut Select, key: impl Fn(usize) -> Expr) -> Option<OrderBy> {
        if !self.distinct_on.is_empty() {
            select.distinct = Some(Distinct::On(self.distinct_on.iter().map(|at| key(*at)).collect()));
        }
        let keys = self.order.iter().map(|(at, options)| OrderByExpr { expr: key(*at), options: *options, with_fill: None });
        (!self.order.is_empty()).then(|| OrderBy { kind: OrderByKind::Expressions(keys.collect()), interpolate: None })
    }
}
