//! The state of the binder. Its methods are in the modules of the constructs that they bind.

use super::edits::Edits;
use super::nodes::{as_reference, unique};
use super::provider::Provider;
use super::scope::{Clause, Column, Cte, Level, Origin, Output};
use common::{Error, Reason, Result};
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{Expr, Query};
use std::collections::{BTreeSet, HashMap};

pub(super) struct Binder<'a> {
    pub provider: &'a Provider<'a>,
    pub parameters: &'a [ScalarValue],
    /// The enclosing queries, the innermost last. The first is an empty one around the statement.
    pub levels: Vec<Level>,
    /// The CTEs in scope, the innermost last.
    pub ctes: Vec<Cte>,
    /// One entry for each column reference so far.
    pub references: Vec<Origin>,
    /// The columns of the bound subqueries in expressions.
    pub subqueries: HashMap<Query, Vec<Output>>,
    /// The expressions that stand for whole rows.
    pub records: Vec<Expr>,
    /// Whether a rewrite would show in the names that the planner gives to result columns, so that these need aliases.
    pub has_renamed: bool,
    /// The planned names of the relations that a column of a subquery shadows.
    pub shadowed: BTreeSet<String>,
    /// The edits that make the names of the query explicit, if the caller reads them.
    pub edits: Option<Edits>,
}

impl<'a> Binder<'a> {
    pub(super) fn new(provider: &'a Provider<'a>, parameters: &'a [ScalarValue]) -> Self {
        Self {
            provider,
            parameters,
            levels: vec![Level::default()],
            ctes: Vec::new(),
            references: Vec::new(),
            subqueries: HashMap::new(),
            records: Vec::new(),
            has_renamed: false,
            shadowed: BTreeSet::new(),
            edits: None,
        }
    }

    /// The index of the innermost level.
    pub(super) fn depth(&self) -> usize {
        self.levels.len() - 1
    }

    pub(super) fn level(&self) -> &Level {
        &self.levels[self.depth()]
    }

    pub(super) fn level_mut(&mut self) -> &mut Level {
        let depth = self.depth();
        &mut self.levels[depth]
    }

    pub(super) fn in_new_level<T>(&mut self, clause: Clause, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.levels.push(Level { clause, ..Level::default() });
        let bound = bind(self);
        self.levels.pop();
        bound
    }

    /// Binds with only the last `count` namespaces of this level in sight.
    pub(super) fn seeing<T>(&mut self, count: usize, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let level = self.level_mut();
        let hidden = std::mem::replace(&mut level.hidden, level.namespaces.len().saturating_sub(count));
        let bound = bind(self);
        self.level_mut().hidden = hidden;
        bound
    }

    /// A planned name for a new relation of this level.
    pub(super) fn relation_name(&self, name: &str) -> String {
        unique(name, '#', 2, |name| self.levels.iter().flat_map(Level::relations_in_reach).any(|relation| relation.planned == name))
    }

    /// The column that a bound reference reads, and its level.
    pub(super) fn bound_column(&self, expr: &Expr) -> Option<(usize, &Column)> {
        let (relation, name) = as_reference(expr)?;
        self.levels.iter().enumerate().rev().find_map(|(depth, level)| {
            let relation = level.relations_in_reach().iter().find(|candidate| candidate.planned == relation)?;
            Some((depth, relation.columns.iter().find(|column| column.output.planned == name)?.as_ref()))
        })
    }

    pub(super) fn is_local_column(&self, expr: &Expr) -> bool {
        self.bound_column(expr).is_some_and(|(depth, _)| depth == self.depth())
    }
}

/// Whether an error of the binder can be the effect of syntax that lowering rejects.
pub(super) fn may_follow_from_syntax(error: &Error) -> bool {
    matches!(error.reason, Some(Reason::UndefinedColumn | Reason::UndefinedTable | Reason::FeatureNotSupported))
}
