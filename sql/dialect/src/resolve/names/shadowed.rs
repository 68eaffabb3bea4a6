//! Outer relations that have the name of a subquery's column. The planner would read `s.k` as the field `k` of the column `s`.
//!
//! The clash shows only when the subquery is bound, so such a relation is renamed afterwards.

use crate::resolve::binder::Binder;
use crate::resolve::nodes::{alias_of, as_reference, ident, normalized, table_alias};
use crate::resolve::scope::{Clause, Origin};
use crate::traversal::{VisitMut, visit_expressions};
use datafusion::sql::sqlparser::ast::{Expr, Ident, Query, TableFactor, VisitorMut};
use std::collections::BTreeSet;
use std::ops::ControlFlow;

impl Binder<'_> {
    /// Notes those relations of a bound outer value that a column of a level in between shadows.
    pub(super) fn note_shadowed(&mut self, origin: Origin, value: &Expr) {
        if origin.level == self.depth() {
            return;
        }
        let _ = visit_expressions(value, |part| {
            if let Some((relation, _)) = as_reference(part)
                && (origin.level + 1..self.levels.len()).any(|level| self.has_planned_column(level, relation))
            {
                self.shadowed.insert(relation.to_owned());
                self.has_renamed = true;
            }
            ControlFlow::<()>::Continue(())
        });
    }

    fn has_planned_column(&self, at: usize, name: &str) -> bool {
        let level = &self.levels[at];
        let outputs = level.items.iter().filter(|_| level.clause != Clause::Where).map(|item| &item.output);
        self.visible_columns(at).map(|(_, column)| &column.output).chain(outputs).any(|output| output.planned == name)
    }

    /// Renames all relations of a bound query that have a shadowed name, and the references to them.
    pub(in crate::resolve) fn rename_shadowed(&self, query: &mut Query) {
        if !self.shadowed.is_empty() {
            let _ = VisitMut::visit(query, &mut Renamer(&self.shadowed));
        }
    }
}

struct Renamer<'a>(&'a BTreeSet<String>);

impl Renamer<'_> {
    /// [`Binder::relation_name`] counts from 2.
    fn new_name(&self, old: &Ident) -> Option<Ident> {
        self.0.get(&normalized(old)).map(|name| ident(&format!("{name}#1")))
    }
}

impl VisitorMut for Renamer<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<()> {
        let own =
            if let TableFactor::Table { name, .. } = &*table { name.0.last().and_then(|part| part.as_ident()).cloned() } else { None };
        if let Some(alias) = alias_of(table)
            && let Some(new) = alias.as_ref().map(|alias| &alias.name).or(own.as_ref()).and_then(|old| self.new_name(old))
        {
            alias.get_or_insert_with(|| table_alias("", &[])).name = new;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::CompoundIdentifier(parts) = expr
            && let [relation, _] = parts.as_mut_slice()
            && let Some(new) = self.new_name(relation)
        {
            *relation = new;
        }
        ControlFlow::Continue(())
    }
}
