//! New `CHECK`, `UNIQUE` and foreign key constraints: checks their declarations, and the rows that a table already has.

use super::renames::sql_name;
use super::retyping::cast;
use super::scope::Scope;
use super::session::Session;
use common::schema::{ConstraintRule, SqlType, Table, TableConstraint, TableSpec};
use common::value::ValueType;
use common::{Reason, Result};
use sql_dialect::client::SessionZone;
use sql_dialect::ddl::{Action, ColumnType, alter_spec, quoted};
use sql_dialect::lexer::{Kind, Token, tokens};

const FOREIGN_KEYS: (&str, &str) = ("stele.foreign_keys", "not_enforced");

/// Refuses a foreign key that its author expects to be enforced.
pub(super) fn check_foreign_keys(session: &mut Session<'_>, actions: &[Action]) -> Result<()> {
    if !actions.iter().any(|action| matches!(action, Action::AddConstraint { rule: ConstraintRule::References(_), is_enforced: true, .. }))
    {
        return Ok(());
    }
    let (mut settings, (name, value)) = (session.statement.options.postgres.iter().flat_map(|options| &options.settings), FOREIGN_KEYS);
    if !settings.any(|setting| setting.0 == name && setting.1 == value) {
        return Err(
            Reason::FeatureNotSupported.error(format!("Stele does not enforce REFERENCES: add NOT ENFORCED, or SET {name} = '{value}'"))
        );
    }
    session.outcome.notices.push("the foreign key is not enforced, and its actions do not run".into());
    Ok(())
}

/// Gives each literal that is compared with a `timestamptz` column its offset, so that it means the same to every writer.
pub(super) fn with_offsets(condition: &str, type_of: &dyn Fn(&str) -> Option<ColumnType>, zone: SessionZone) -> String {
    let (all, mut rewritten) = (Vec::from_iter(tokens(condition)), condition.to_owned());
    let is_instant = |token: &Token<'_>| {
        let ty = token.name().and_then(|name| type_of(&name));
        ty.is_some_and(|ty| ty.stored == ValueType::Timestamp && !matches!(ty.sql, Some(SqlType::Timestamp(_))))
    };
    let compares = |token: &Token<'_>| token.kind == Kind::Symbol && token.text.chars().all(|c| "<=>!".contains(c));
    let connects = |token: &Token<'_>| {
        compares(token) || token.kind == Kind::String || ["between", "and", "not", "timestamptz"].iter().any(|word| token.is(word))
    };
    for (at, token) in all.iter().enumerate().rev().filter(|(_, token)| token.kind == Kind::String) {
        let operand = match all.get(at + 1).is_some_and(compares) {
            true => all[at + 1..].iter().find(|token| !compares(token)),
            false => all[..at].iter().rfind(|token| !connects(token)),
        };
        if operand.is_some_and(is_instant)
            && let Ok(instant) = zone.parse_instant(token.text.trim_matches('\''))
        {
            rewritten.replace_range(token.start..token.end(), &format!("'{}'", zone.instant_text(instant)));
        }
    }
    rewritten
}

/// Plans the conditions of a spec, so that a wrong one fails this statement and not every later write.
pub(super) async fn check_conditions(session: &Session<'_>, spec: &TableSpec) -> Result<()> {
    for constraint in &spec.table_constraints {
        let Some(condition) = constraint.condition() else { continue };
        let null = |name: &String| Some(format!(", {} AS {}", cast("NULL", ColumnType::of(spec, name)?), quoted(name)));
        let columns: String = constraint.columns.iter().filter_map(null).collect();
        let sql = format!("SELECT 1 FROM (SELECT 1{columns}) AS \"$row\" WHERE ({condition}) IS FALSE");
        session.columns(&sql).await.map_err(|e| e.context(format!("constraint \"{}\"", constraint.name)))?;
    }
    Ok(())
}

/// Checks the rows of `from`, which is a table or a subquery.
pub(super) async fn check_rows(session: &Session<'_>, from: &str, constraints: &[TableConstraint]) -> Result<()> {
    for constraint in constraints {
        let columns = Vec::from_iter(constraint.columns.iter().map(|name| quoted(name)));
        let (test, reason) = match constraint.condition() {
            Some(condition) => (format!("({condition}) IS FALSE"), Reason::CheckViolation),
            None => (
                format!("{} IS NOT NULL GROUP BY {} HAVING count(*) > 1", columns.join(" IS NOT NULL AND "), columns.join(", ")),
                Reason::UniqueViolation,
            ),
        };
        if session.value(&format!("SELECT 1 FROM {from} AS \"$row\" WHERE {test} LIMIT 1"), ValueType::Int64).await?.is_some() {
            return Err(reason.error(format!("constraint \"{}\" is violated by some row: correct the rows first", constraint.name)));
        }
    }
    Ok(())
}

/// The constraints that a statement adds to a table with rows.
pub(super) struct Added(Vec<TableConstraint>);

impl Added {
    /// Checks those on existing columns, so that a failure changes nothing.
    pub async fn check(session: &Session<'_>, table: &Table, new: &TableSpec) -> Result<Self> {
        let is_new = |rule: &&TableConstraint| new.renamed_columns.is_empty() && !table.spec.table_constraints.contains(rule);
        let added = Vec::from_iter(new.sql_constraints().filter(is_new).cloned());
        let early = Vec::from_iter(added.iter().filter(|rule| rule.columns.iter().all(|name| table.spec.type_of(name).is_some())).cloned());
        check_rows(session, &sql_name(&table.name), &early).await.map(|()| Self(added))
    }

    /// Checks the rows again once tablets have the constraints, and drops those if a row violates one.
    pub async fn confirm(self, session: &mut Session<'_>, table: &Table) -> Result<()> {
        let Err(error) = check_rows(session, &sql_name(&table.name), &self.0).await else { return Ok(()) };
        let take_back = |scope: &mut Scope| {
            let Some(now) = scope.catalog.table_by_id(table.id).cloned() else { return Ok(()) };
            let mut drops = self.0.iter().map(|rule| Action::DropConstraint { name: rule.name.clone(), if_exists: true });
            drops.try_for_each(|action| alter_spec(scope.spec(&now), &action).map(drop))
        };
        session.apply(take_back).await.and(Err(error.context("the constraints are not added")))
    }
}
