//! The items of `FROM` other than joins. Each adds one relation and one namespace to its level.

use crate::parse::refusal;
use crate::resolve::binder::Binder;
use crate::resolve::nodes::{self, alias_of, ident, normalized, reference, table_alias, unique, wildcard};
use crate::resolve::scope::{Column, Namespace, Output, PRESENCE, Relation};
use crate::resolve::value_type::Type;
use crate::traversal::visit_table_factors;
use common::{Reason, Result};
use datafusion::logical_expr::planner::ContextProvider;
use datafusion::sql::planner::object_name_to_table_reference;
use datafusion::sql::sqlparser::ast::{ObjectName, Query, TableAlias, TableFactor, TableWithJoins};
use std::collections::HashSet;
use std::ops::ControlFlow;
use std::rc::Rc;

/// The planned name of a subquery without an alias.
const ANONYMOUS: &str = "__subquery";

impl Binder<'_> {
    pub(super) fn table(&mut self, table: &mut TableFactor) -> Result<()> {
        match table {
            TableFactor::Table { name, alias, args: None, .. } => self.named_table(name, alias),
            TableFactor::Table { .. } | TableFactor::Function { .. } | TableFactor::UNNEST { .. } => self.table_function(table),
            TableFactor::Derived { lateral, subquery, alias, .. } => {
                let start = self.references.len();
                self.level_mut().exposes_hidden = !*lateral && !self.level().relations.is_empty() && contains_lateral(subquery);
                let columns = self.seeing(if *lateral { usize::MAX } else { 0 }, |binder| binder.subquery(subquery));
                self.level_mut().exposes_hidden = false;
                *lateral = self.references[start..].iter().any(|origin| origin.level == self.depth());
                self.add_relation(Relation::default(), alias, columns?)
            }
            TableFactor::NestedJoin { table_with_joins, alias: None } => self.joins(table_with_joins),
            // An alias hides the tables inside, just as that of a subquery does.
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let (lateral, alias) = (has_lateral(table_with_joins), alias.take());
                *table = nodes::subquery(nodes::select(vec![wildcard()], Some(table.clone())), alias, lateral);
                self.table(table)
            }
            _ => Err(Reason::FeatureNotSupported.error("this kind of FROM item is not supported: write a table, a subquery or a function")),
        }
    }

    fn named_table(&mut self, name: &mut ObjectName, alias: &mut Option<TableAlias>) -> Result<()> {
        let table = object_name_to_table_reference(name.clone(), true).map_err(|e| refusal(&e))?;
        let (mut stored_names, mut key) = (Vec::new(), None);
        let mut columns = match self.ctes.iter().rev().find(|cte| table.schema().is_none() && cte.name == table.table()) {
            Some(cte) => {
                *name = vec![ident(&cte.planned)].into();
                if cte.planned != cte.name {
                    alias.get_or_insert_with(|| table_alias(&cte.name, &[]));
                }
                let message = || format!("the recursive query \"{table}\" cannot read itself in its first term: put that term after UNION");
                cte.columns.clone().ok_or_else(|| Reason::InvalidRecursion.error(message()))?
            }
            None => {
                let source = self.provider.get_table_source(table.clone()).map_err(|e| refusal(&e).with_reason(Reason::UndefinedTable))?;
                if alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()) {
                    stored_names.extend(source.schema().fields().iter().map(|field| field.name().clone()));
                    self.list_table(name, &stored_names);
                }
                key = self.provider.keys.get(&table).into_iter().flatten().map(|name| source.schema().index_of(name).ok()).collect();
                source.schema().fields().iter().map(|field| Output::new(field.name(), Type::of(field))).collect()
            }
        };
        for column in &mut columns {
            column.label = format!("{table}.{}", column.planned);
        }
        let (name, dataset) = (Some(table.table().to_owned()), table.schema().map(str::to_owned));
        self.add_relation(Relation { name, dataset, stored_names, key: key.unwrap_or_default(), ..Relation::default() }, alias, columns)
    }

    /// Applies the alias to a relation, and then makes the alias state the planned names.
    pub(super) fn add_relation(&mut self, mut relation: Relation, alias: &mut Option<TableAlias>, mut columns: Vec<Output>) -> Result<()> {
        if let Some(alias) = alias {
            self.fix_wildcards(alias);
            rename_columns(alias, &mut columns)?;
            let name = normalized(&alias.name);
            columns.iter_mut().for_each(|column| column.label = format!("{name}.{}", column.planned));
            (relation.name, relation.dataset) = (Some(name), None);
        }
        columns.iter_mut().filter(|_| relation.name.is_some()).for_each(|column| column.result_name = None);
        self.check_name(&relation)?;
        relation.planned = self.relation_name(relation.name.as_deref().unwrap_or(ANONYMOUS));
        if relation.name.as_ref() != Some(&relation.planned) {
            alias.get_or_insert_with(|| table_alias("", &[])).name = ident(&relation.planned);
            self.has_renamed |= self.depth() == 1;
        }
        let column = |output: Output| Rc::new(Column { value: reference(&relation.planned, &output.planned), output, is_merged: false });
        relation.columns = columns.into_iter().map(column).collect();
        let level = self.level_mut();
        level.namespaces.push(Namespace { relations: vec![level.relations.len()], columns: relation.columns.clone() });
        level.relations.push(relation);
        Ok(())
    }

    /// Two relations of a level may share a name if they are tables of different datasets.
    pub(super) fn check_name(&self, new: &Relation) -> Result<()> {
        let (Some(name), level) = (&new.name, self.level()) else { return Ok(()) };
        let mut others = level.namespaces.iter().flat_map(|namespace| &namespace.relations).map(|at| &level.relations[*at]);
        if others.any(|old| old.name == new.name && old.dataset.as_ref().zip(new.dataset.as_ref()).is_none_or(|(a, b)| a == b)) {
            return Err(Reason::DuplicateAlias.error(format!("table name \"{name}\" specified more than once: give one of them an alias")));
        }
        Ok(())
    }

    /// Adds the presence column to each bound table that needs one.
    pub(super) fn add_presence(&self, from: &mut TableWithJoins, next: &mut usize) -> Result<()> {
        for table in std::iter::once(&mut from.relation).chain(from.joins.iter_mut().map(|join| &mut join.relation)) {
            if let TableFactor::NestedJoin { table_with_joins, .. } = table {
                self.add_presence(table_with_joins, next)?;
                continue;
            }
            *next += self.level().relations[*next..].iter().take_while(|relation| relation.is_join_alias).count();
            let relation = &self.level().relations[*next];
            *next += 1;
            if relation.needs_presence {
                let presence = nodes::aliased(nodes::expand("true", &[])?, PRESENCE);
                let lateral = if let TableFactor::Derived { lateral, .. } = table { std::mem::take(lateral) } else { is_lateral(table) };
                let rows = nodes::select(vec![wildcard(), presence], Some(table.clone()));
                *table = nodes::subquery(rows, Some(table_alias(&relation.planned, &[])), lateral);
            }
        }
        Ok(())
    }
}

/// Applies the column names of an alias. They may be fewer than the columns, and may repeat. The planner gets a full, distinct list.
pub(super) fn rename_columns(alias: &mut TableAlias, columns: &mut [Output]) -> Result<()> {
    let (given, available) = (alias.columns.len(), columns.len());
    if given > available {
        let message = format!("table \"{}\" has {available} columns, but its alias names {given}: remove the others", alias.name.value);
        return Err(Reason::InvalidColumnReference.error(message));
    }
    if given == 0 {
        return Ok(());
    }
    let mut taken = HashSet::new();
    for (at, column) in columns.iter_mut().enumerate() {
        if let Some(new) = alias.columns.get(at) {
            column.name = normalized(&new.name);
            column.planned.clone_from(&column.name);
        }
        column.planned = unique(&column.planned, ':', 1, |name| taken.contains(name));
        taken.insert(column.planned.clone());
    }
    list_columns(alias, &*columns);
    Ok(())
}

/// Makes an alias list the planned names of the columns.
pub(super) fn list_columns<'a>(alias: &mut TableAlias, columns: impl IntoIterator<Item = &'a Output>) {
    let names: Vec<&str> = columns.into_iter().map(|column| column.planned.as_str()).collect();
    alias.columns = table_alias("", &names).columns;
}

/// Whether an item of `FROM` may refer to the items before it.
fn is_lateral(table: &TableFactor) -> bool {
    match table {
        TableFactor::Table { args, .. } => args.is_some(),
        TableFactor::Derived { lateral, .. } => *lateral,
        TableFactor::NestedJoin { table_with_joins, .. } => has_lateral(table_with_joins),
        _ => true,
    }
}

fn has_lateral(from: &TableWithJoins) -> bool {
    is_lateral(&from.relation) || from.joins.iter().any(|join| is_lateral(&join.relation))
}

fn contains_lateral(query: &Query) -> bool {
    visit_table_factors(query, |table| if is_lateral(table) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }).is_break()
}

/// Moves a bound function into a subquery. The planner takes every function for lateral, and so rejects it in a right or full join.
pub(super) fn enclose_function(table: &mut TableFactor) {
    if is_lateral(table) && !matches!(table, TableFactor::Derived { .. } | TableFactor::NestedJoin { .. }) {
        let alias = alias_of(table).and_then(|alias| alias.clone());
        *table = nodes::subquery(nodes::select(vec![wildcard()], Some(table.clone())), alias, false);
    }
}
