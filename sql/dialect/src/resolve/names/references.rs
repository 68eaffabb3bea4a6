//! Column references. The innermost level that has a name decides, and two matches in one level are an error.

use crate::parse::refusal;
use crate::resolve::binder::Binder;
use crate::resolve::nodes::{field, normalized};
use crate::resolve::scope::{Clause, Column, Origin, Relation, named};
use crate::resolve::value_type::Type;
use common::{Error, Reason, Result};
use datafusion::common::{Column as PlanColumn, DataFusionError, SchemaError};
use datafusion::sql::sqlparser::ast::{Expr, Ident, ObjectName};
use std::rc::Rc;

/// A relation in scope.
#[derive(Clone, Copy)]
pub(super) struct Found {
    pub origin: Origin,
    pub index: usize,
}

impl Binder<'_> {
    pub(in crate::resolve) fn visible_columns(&self, level: usize) -> impl Iterator<Item = (Origin, &Rc<Column>)> {
        let namespaces = self.levels[level].visible();
        namespaces.flat_map(move |(namespace, names)| names.columns.iter().map(move |column| (Origin { level, namespace }, column)))
    }

    pub(in crate::resolve) fn has_column(&self, level: usize, name: &str) -> bool {
        !named(self.visible_columns(level), name, |(_, column)| &column.output).is_empty()
    }

    pub(super) fn relation(&self, found: Found) -> &Relation {
        &self.levels[found.origin.level].relations[found.index]
    }

    fn visible_relations(&self, level: usize) -> impl Iterator<Item = Found> {
        let namespaces = self.levels[level].visible();
        namespaces.flat_map(move |(namespace, names)| {
            names.relations.iter().map(move |index| Found { origin: Origin { level, namespace }, index: *index })
        })
    }

    /// The relation `[[database.]dataset.]name`.
    pub(super) fn find_relation(&self, path: &[String]) -> Result<Option<Found>> {
        let Some((name, qualifiers)) = path.split_last() else { return Ok(None) };
        let is_meant = |found: &Found| {
            let relation = self.relation(*found);
            relation.name.as_ref() == Some(name) && qualifiers.last().zip(relation.dataset.as_ref()).is_none_or(|(a, b)| a == b)
        };
        for level in (0..self.levels.len()).rev() {
            match self.visible_relations(level).filter(is_meant).collect::<Vec<_>>().as_slice() {
                [] => {}
                [found] => return Ok(Some(*found)),
                _ => return Err(Reason::AmbiguousAlias.error(format!("table reference \"{name}\" is ambiguous: give the tables aliases"))),
            }
        }
        Ok(None)
    }

    /// The relation of `name.*`.
    pub(super) fn expect_relation(&self, name: &ObjectName) -> Result<Found> {
        let path: Vec<String> = name.0.iter().filter_map(|part| part.as_ident().map(normalized)).collect();
        self.find_relation(&path)?.ok_or_else(|| self.undefined_relation(&path))
    }

    pub(in crate::resolve) fn columns_of(&self, name: &ObjectName) -> Result<Vec<(Origin, Rc<Column>)>> {
        let found = self.expect_relation(name)?;
        Ok(self.relation(found).columns.iter().map(|column| (found.origin, column.clone())).collect())
    }

    fn find_column(&self, name: &str) -> Result<Option<(Origin, Rc<Column>)>> {
        let mut levels = (0..self.levels.len()).rev().map(|level| named(self.visible_columns(level), name, |(_, column)| &column.output));
        let Some(matches) = levels.find(|matches| !matches.is_empty()) else { return Ok(None) };
        if let [(origin, column)] = matches.as_slice() { Ok(Some((*origin, Rc::clone(column)))) } else { Err(ambiguous(name)) }
    }

    /// The relation that a bare name means. Columns of any level come first.
    pub(super) fn bare_relation(&self, name: &str) -> Result<Option<Found>> {
        let Some(found) = self.find_relation(&[name.to_owned()]).transpose() else { return Ok(None) };
        if self.find_column(name)?.is_some() || self.find_alias(name)?.is_some() { Ok(None) } else { found.map(Some) }
    }

    /// Beyond PostgreSQL, the clauses after `WHERE` can use an output column inside an expression.
    fn find_alias(&self, name: &str) -> Result<Option<usize>> {
        if self.level().clause == Clause::Where { Ok(None) } else { self.item_named(name, "the name") }
    }

    /// The value of a select item, for use in the current clause.
    pub(in crate::resolve) fn item_value(&self, at: usize) -> Result<Expr> {
        let level = self.level();
        let item = &level.items[at];
        if item.has_aggregate && !level.clause.follows_grouping() {
            return Err(super::calls::misplaced_aggregate(level.clause));
        }
        if item.has_window && level.clause != Clause::Output {
            return Err(super::calls::misplaced_window(level.clause.name()));
        }
        Ok(item.expr.clone())
    }

    /// Records a reference to a column, and returns its value.
    pub(in crate::resolve) fn read(&mut self, origin: Origin, column: &Rc<Column>) -> Expr {
        self.references.push(origin);
        self.note_shadowed(origin, &column.value);
        if origin.level < self.depth() && self.levels[origin.level].clause.follows_grouping() {
            self.levels[origin.level].correlated.push(column.clone());
        }
        column.value.clone()
    }

    /// Binds `[relation.]column[.field…]`.
    pub(in crate::resolve) fn reference(&mut self, parts: &[Ident]) -> Result<Expr> {
        let path: Vec<String> = parts.iter().map(normalized).collect();
        let mut has_relation = false;
        for length in (1..path.len().min(4)).rev() {
            // In `t.address.city`, `t` is no dataset, even if another relation has the name `address`.
            let Some(found) = self.find_relation(&path[..length])? else { continue };
            if length == 2 && self.relation(found).dataset.is_none() && self.find_relation(&path[..1])?.is_some() {
                continue;
            }
            has_relation = true;
            if let Some(value) = self.column_of(found, &path[length])? {
                return Ok(field(value, &path[length + 1..]));
            }
        }
        if let Some(value) = self.unqualified(&parts[0], &path)? {
            return Ok(field(value, &path[1..]));
        }
        if let Some((origin, column)) = self.column_inside_subquery(&path).filter(|_| !has_relation) {
            return Ok(self.read(origin, &column));
        }
        Err(if has_relation || path.len() == 1 { self.undefined_column(&path) } else { self.undefined_relation(&path[..path.len() - 1]) })
    }

    pub(super) fn column_of(&mut self, found: Found, name: &str) -> Result<Option<Expr>> {
        match named(&self.relation(found).columns, name, |column| &column.output).as_slice() {
            [] => Ok(None),
            [column] => Ok(Some(self.read(found.origin, &Rc::clone(column)))),
            _ => Err(ambiguous(name)),
        }
    }

    /// The value that the first part of a path means without a qualifier.
    fn unqualified(&mut self, written: &Ident, path: &[String]) -> Result<Option<Expr>> {
        let name = &path[0];
        let has_fields = |column: &Column| matches!(column.output.ty, Type::Other(_) | Type::Json | Type::Undetermined);
        if let Some((origin, column)) = self.find_column(name)?.filter(|(_, column)| path.len() == 1 || has_fields(column)) {
            self.qualify(written, origin, &column);
            return Ok(Some(self.read(origin, &column)));
        }
        if let Some(at) = self.find_alias(name)? {
            return self.item_value(at).map(Some);
        }
        match self.find_relation(path)?.filter(|_| path.len() == 1) {
            Some(found) => self.record(found, "named_struct").map(Some),
            None => Ok(None),
        }
    }

    /// Beyond PostgreSQL, a subquery without an alias leaves the names of its tables visible: `SELECT t.x FROM (SELECT x FROM t)`.
    fn column_inside_subquery(&self, path: &[String]) -> Option<(Origin, Rc<Column>)> {
        let suffix = format!(".{}", path.join("."));
        self.visible_relations(self.depth()).filter(|found| path.len() > 1 && self.relation(*found).name.is_none()).find_map(|found| {
            let column = self.relation(found).columns.iter().find(|column| format!(".{}", column.output.label).ends_with(&suffix))?;
            Some((found.origin, column.clone()))
        })
    }

    /// The planner's error, which lists the columns and suggests a similar one.
    pub(in crate::resolve) fn undefined_column(&self, path: &[String]) -> Error {
        let column = |qualifier: &str, name: &str| PlanColumn::new(Some(qualifier).filter(|qualifier| !qualifier.is_empty()), name);
        let level = (0..self.levels.len()).rev().find(|level| self.visible_columns(*level).next().is_some());
        let outputs: Vec<_> = match level {
            Some(level) => self.visible_columns(level).map(|(_, column)| &column.output).collect(),
            None => self.level().items.iter().map(|item| &item.output).collect(),
        };
        let valid_fields = outputs
            .into_iter()
            .map(|output| column(output.label.strip_suffix(&output.planned).unwrap_or_default().trim_end_matches('.'), &output.planned));
        let (name, qualifiers) = path.split_last().map_or(("", path), |(name, qualifiers)| (name, qualifiers));
        let missing =
            SchemaError::FieldNotFound { field: Box::new(column(&qualifiers.join("."), name)), valid_fields: valid_fields.collect() };
        refusal(&DataFusionError::SchemaError(Box::new(missing), Box::new(None))).with_reason(Reason::UndefinedColumn)
    }

    fn undefined_relation(&self, path: &[String]) -> Error {
        let is_out_of_sight = self.levels.iter().flat_map(|level| &level.relations).any(|relation| relation.name.as_ref() == path.last());
        let name = path.join(".");
        Reason::UndefinedTable.error(match is_out_of_sight {
            true => format!("table \"{name}\" cannot be referenced here: a subquery in FROM needs LATERAL, and ON sees only its own join"),
            false => format!("missing FROM-clause entry for table \"{name}\": add the table, or use its alias"),
        })
    }
}

fn ambiguous(name: &str) -> Error {
    let advice = "qualify it with its table, or give the columns distinct aliases";
    Reason::AmbiguousColumn.error(format!("column reference \"{name}\" is ambiguous: {advice}"))
}
