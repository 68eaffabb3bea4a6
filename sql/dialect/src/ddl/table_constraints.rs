//! Adds and drops the named constraints of a table spec. A unique one has an index of the same name, which finds duplicates.

use super::cursor::unsupported;
use super::statements::index_name;
use crate::grammar::quoted;
use crate::lexer::{Token, tokens};
use common::schema::{ConstraintRule, IndexSpec, MAX_INDEXES, TableConstraint, TableSpec};
use common::{Error, Reason, Result};

/// The tokens of an expression that name a column of the table.
fn references<'a>(spec: &TableSpec, expression: &'a str) -> Vec<(Token<'a>, String)> {
    let all: Vec<_> = tokens(expression).collect();
    let is_type = |at: usize| at > 0 && (all[at - 1].is("::") || all[at - 1].is("as"));
    let is_prefix = |at: usize| all.get(at + 1).is_some_and(|next| next.is("(") || next.text.starts_with('\''));
    let names = (0..all.len()).filter(|at| !is_type(*at) && !is_prefix(*at)).filter_map(|at| Some((all[at], all[at].name()?)));
    names.filter(|(_, name)| spec.type_of(name).is_some()).collect()
}

pub(super) fn add(
    spec: &mut TableSpec,
    name: Option<&String>,
    mut columns: Vec<String>,
    rule: &ConstraintRule,
    time_zone: Option<String>,
) -> Result<()> {
    if let ConstraintRule::Check(condition) = rule {
        for (_, column) in references(spec, condition) {
            columns.extend((!columns.contains(&column)).then_some(column));
        }
    }
    // No catalog shows a foreign key, so a migration adds it again.
    spec.table_constraints.retain(|old| Some(&old.name) != name || !matches!(old.rule, ConstraintRule::References(_)));
    let is_taken =
        |name: &String| spec.table_constraints.iter().any(|old| old.name == *name) || spec.indexes.iter().any(|old| old.name == *name);
    if let Some(name) = name.filter(|name| is_taken(name)) {
        return Err(Reason::DuplicateObject.error(format!("constraint \"{name}\" for relation \"{}\" already exists", spec.name)));
    }
    let stem = default_name(spec, &columns, rule);
    let mut names = name.cloned().into_iter().chain([stem.clone()]).chain((1_u32..).map(|number| format!("{stem}{number}")));
    let constraint =
        TableConstraint { name: names.find(|name| !is_taken(name)).unwrap_or_default(), columns, rule: rule.clone(), time_zone };
    let index = IndexSpec { name: index_name(&constraint.name), columns: constraint.columns.clone() };
    spec.table_constraints.push(constraint.clone());
    let is_checked = constraint.is_unique() && spec.sql_constraints().any(|checked| *checked == constraint);
    if is_checked
        && spec.indexes.len() < MAX_INDEXES
        && spec.indexes.iter().all(|old| old.columns != index.columns && old.name != index.name)
    {
        spec.indexes.push(index);
    }
    Ok(())
}

fn default_name(spec: &TableSpec, columns: &[String], rule: &ConstraintRule) -> String {
    let (columns, suffix) = match rule {
        ConstraintRule::Check(_) => (if columns.len() == 1 { columns } else { &[] }, "check"),
        ConstraintRule::Unique => (columns, "key"),
        ConstraintRule::UniqueIndex => (columns, "idx"),
        ConstraintRule::References(_) => (columns, "fkey"),
    };
    Vec::from_iter(spec.name.rsplit('.').take(1).chain(columns.iter().map(String::as_str)).chain([suffix])).join("_")
}

/// Returns a notice if the constraint is missing.
pub(super) fn remove(spec: &mut TableSpec, name: &str, if_exists: bool) -> Result<Option<String>> {
    let Some(at) = spec.table_constraints.iter().position(|constraint| constraint.name == name) else {
        if !spec.has_row_id() && name.strip_suffix("_pkey") == spec.name.rsplit('.').next() {
            return Err(unsupported("dropping a primary key", "copy the rows to a new table"));
        }
        let message = format!("constraint \"{name}\" of relation \"{}\" does not exist", spec.name);
        return if if_exists {
            Ok(Some(message + ", skipping"))
        } else {
            Err(Error::not_found(message).with_reason(Reason::UndefinedObject))
        };
    };
    if spec.table_constraints.remove(at).is_unique() {
        spec.indexes.retain(|index| index.name != index_name(name));
    }
    Ok(None)
}

/// Renames a column in the conditions. The spec still has its old name.
pub(super) fn rename_column(spec: &mut TableSpec, old: &str, new: &str) {
    let mut constraints = std::mem::take(&mut spec.table_constraints);
    for constraint in &mut constraints {
        let ConstraintRule::Check(condition) = &mut constraint.rule else { continue };
        for (token, _) in references(spec, &condition.clone()).iter().rev().filter(|(_, name)| name == old) {
            condition.replace_range(token.start..token.end(), &quoted(new));
        }
    }
    spec.table_constraints = constraints;
}
