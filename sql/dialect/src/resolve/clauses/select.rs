//! One `SELECT`: binds its clauses in the order in which they see each other's names, and puts it together again.

use super::select_list::projection;
use crate::resolve::binder::Binder;
use crate::resolve::nodes::{each_expr, wildcard};
use crate::resolve::scope::{Clause, Output};
use crate::resolve::value_type::Type;
use common::Result;
use datafusion::sql::sqlparser::ast::{OrderBy, Select};

impl Binder<'_> {
    /// `is_result` says that no other query reads the columns.
    pub(super) fn select(&mut self, select: &mut Select, order_by: &mut Option<OrderBy>, is_result: bool) -> Result<Vec<Output>> {
        self.in_new_level(Clause::From, |binder| binder.select_clauses(select, order_by, is_result))
    }

    fn select_clauses(&mut self, select: &mut Select, order_by: &mut Option<OrderBy>, is_result: bool) -> Result<Vec<Output>> {
        select.from.iter_mut().try_for_each(|from| self.joins(from))?;
        self.define_windows(std::mem::take(&mut select.named_window))?;
        let is_whole_table = self.level().relations.len() == 1 && select.projection == [wildcard()] && self.edits.is_none();
        self.level_mut().clause = Clause::Output;
        let items = self.select_list(select, order_by.as_ref(), is_result)?;
        self.level_mut().items = items;
        let conditions =
            [(Clause::Where, &mut select.selection), (Clause::Having, &mut select.having), (Clause::Output, &mut select.qualify)];
        for (clause, condition) in conditions {
            self.level_mut().clause = clause;
            condition.iter_mut().try_for_each(|condition| self.expr_of_type(condition, &Type::Bool))?;
        }
        each_expr(&mut select.distribute_by, &mut |key| self.expr(key))?;
        let mut ordering = self.ordering(select, order_by)?;
        self.level_mut().clause = Clause::GroupBy;
        let mut keys = self.group_by(&mut select.group_by)?;
        if let Some(keys) = &mut keys {
            self.group_dependent_columns(select, keys, || ordering.inner_projection(&self.level().items))?;
        }
        let mut next = 0;
        select.from.iter_mut().try_for_each(|from| self.add_presence(from, &mut next))?;

        let mut items = std::mem::take(&mut self.level_mut().items);
        let outputs = items.iter().map(|item| item.output.clone()).collect();
        if keys.is_none() && select.distinct.is_none() {
            self.keep_element_order(&mut ordering, &items)?;
        }
        let is_grouped_apart = self.must_group_apart(select, keys.as_deref())?;
        let is_sorted_apart = ordering.has_keys() && (is_grouped_apart || !self.can_sort_in_place(&ordering, &items, keys.is_some()));
        if is_sorted_apart {
            select.projection = ordering.inner_projection(&items);
        } else if is_whole_table && !self.level().relations[0].needs_presence && !is_grouped_apart && !items.is_empty() {
            // The planner expands a wildcard faster than it resolves each column.
            select.projection = vec![wildcard()];
        } else {
            ordering.name_keys(&mut items);
            select.projection = projection(&items, !is_result || is_grouped_apart || self.has_renamed);
        }
        if is_grouped_apart {
            self.group_apart(select, &keys.unwrap_or_default())?;
        }
        *order_by =
            if is_sorted_apart { ordering.sort_apart(select, &items, self.depth()) } else { ordering.sort_in_place(select, &items) };
        Ok(outputs)
    }
}
