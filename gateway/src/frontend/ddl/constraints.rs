//! New `CHECK`, `UNIQUE` and foreign key constraints: checks their declarations, and the rows that a table already has.

use super::renames::sql_name;
use super::retyping::cast;
use super::scope::Scope;
use super::session::Session;
use crate::app::App;
use crate::frontend::statements::Statement;
use common::schema::{ConstraintRule, Table, TableConstraint, TableSpec};
use common::value::ValueType;
use common::{Error, Reason, Result};
use futures::TryStreamExt;
use sql_dialect::ddl::{Action, ColumnType, alter_spec, quoted};
use sql_dialect::time_zone::in_zone;
use std::collections::BTreeSet;

const FOREIGN_KEYS: (&str, &str) = ("stele.foreign_keys", "not_enforced");
/// How often a copy is checked while its version changes, which a split also does.
const COPY_CHECKS: usize = 3;

/// Refuses a foreign key that its author expects to be enforced.
pub(super) fn check_foreign_keys(session: &mut Session<'_>, actions: &[Action]) -> Result<()> {
    if !actions.iter().any(|action| matches!(action, Action::AddConstraint { rule: ConstraintRule::References(_), is_enforced: true, .. }))
    {
        return Ok(());
    }
    let (name, value) = FOREIGN_KEYS;
    if !session.has_setting(name, value) {
        return Err(
            Reason::FeatureNotSupported.error(format!("Stele does not enforce REFERENCES: add NOT ENFORCED, or SET {name} = '{value}'"))
        );
    }
    session.outcome.notices.push("the foreign key is not enforced, and its actions do not run".into());
    Ok(())
}

/// Gives new conditions the zone of their dump or of the session, so that they mean the same to every writer.
pub(super) fn keep_zone(session: &Session<'_>, actions: &mut [Action]) {
    for action in actions {
        if let Action::AddConstraint { rule: ConstraintRule::Check(condition), time_zone, .. } = action {
            *time_zone = session.zone();
            if let Some((plain, zone)) = TableConstraint::split_zone(condition) {
                (*condition, *time_zone) = (plain, Some(zone));
            }
        }
    }
}

/// Plans the conditions of a spec, so that a wrong one fails this statement and not every later write.
pub(super) async fn check_conditions(session: &Session<'_>, spec: &TableSpec) -> Result<()> {
    for constraint in &spec.table_constraints {
        let Some(condition) = constraint.condition() else { continue };
        let null = |name: &String| Some(format!(", {} AS {}", cast("NULL", ColumnType::of(spec, name)?), quoted(name)));
        let columns: String = constraint.columns.iter().filter_map(null).collect();
        let sql = format!("SELECT 1 FROM (SELECT 1{columns}) AS \"$row\" WHERE ({condition}) IS FALSE");
        session.columns(&in_zone(&sql, constraint.zone())).await.map_err(|e| e.context(format!("constraint \"{}\"", constraint.name)))?;
    }
    Ok(())
}

/// Checks the rows of `from`, which is a table or a subquery.
pub(super) async fn check_rows(session: &Session<'_>, from: &str, constraints: &[TableConstraint]) -> Result<()> {
    match first_violated(session.app, &session.statement, from, constraints).await? {
        Some((name, reason)) => Err(reason.error(format!("constraint \"{name}\" is violated by some row: correct the rows first"))),
        None => Ok(()),
    }
}

async fn first_violated(
    app: &App,
    template: &Statement<'_>,
    from: &str,
    constraints: &[TableConstraint],
) -> Result<Option<(String, Reason)>> {
    for constraint in constraints {
        let columns = Vec::from_iter(constraint.columns.iter().map(|name| quoted(name)));
        let (test, reason) = match constraint.condition() {
            Some(condition) => (format!("({condition}) IS FALSE"), Reason::CheckViolation),
            None => (
                format!("{} IS NOT NULL GROUP BY {} HAVING count(*) > 1", columns.join(" IS NOT NULL AND "), columns.join(", ")),
                Reason::UniqueViolation,
            ),
        };
        let sql = format!("SELECT 1 FROM {from} AS \"$row\" WHERE {test} LIMIT 1");
        let zoned = in_zone(&sql, constraint.zone());
        let statement = Statement { sql: &zoned, ..*template };
        let mut batches = Box::pin(app.run_statement(&statement, Vec::new())).await?;
        let mut rows = 0;
        while let Some(batch) = batches.try_next().await? {
            rows += batch.num_rows();
        }
        if rows > 0 {
            return Ok(Some((constraint.name.clone(), reason)));
        }
    }
    Ok(None)
}

/// Checks the rows of a copy that is to replace `old` against the constraints that `old` has gained since the copy was made.
pub(in crate::frontend) async fn check_copy(app: &App, template: &Statement<'_>, old: &Table, copy: &Table) -> Result<()> {
    // The masters refuse such a copy.
    let Ok(renamed) = copy.with_column_changes_of(old) else { return Ok(()) };
    let later = Vec::from_iter(old.spec.sql_constraints().filter(|rule| !renamed.spec.table_constraints.contains(rule)).cloned());
    if later.is_empty() {
        return Ok(());
    }
    let from = with_present_columns(old, copy, &renamed.spec, &later);
    for _ in 0..COPY_CHECKS {
        let version = app.cluster.snapshot(copy).await?;
        if let Some((name, reason)) = first_violated(app, template, &from, &later).await? {
            let remedy = "drop the constraint first, or correct the rows in a copy and use `stele admin replace`";
            return Err(reason.error(format!("a row of '{}' violates constraint \"{name}\" of '{}': {remedy}", copy.name, old.name)));
        }
        if app.cluster.snapshot(copy).await? == version {
            return Ok(());
        }
    }
    Err(Error::refused(format!("'{}' keeps changing while its rows are checked: stop its writers, and try again", copy.name)))
}

/// A subquery of `copy` with the columns of `constraints`, named as in `old`. Those that were added since are null.
fn with_present_columns(old: &Table, copy: &Table, renamed: &TableSpec, constraints: &[TableConstraint]) -> String {
    let column = |name: &String| {
        let ty = ColumnType::of(&old.spec, name)?;
        let stored = renamed.type_of(name).and_then(|stored| copy.column_of_origin(name, stored, &old.former_columns));
        Some(format!(", {} AS {}", stored.map_or_else(|| cast("NULL", ty), |stored| quoted(&stored)), quoted(name)))
    };
    let names: BTreeSet<&String> = constraints.iter().flat_map(|rule| &rule.columns).collect();
    format!("(SELECT 1{} FROM {})", names.into_iter().filter_map(column).collect::<String>(), sql_name(&copy.name))
}

/// Checks the rows of a query that converts columns. One query has one zone, so a condition on converted times needs that of the session.
pub(super) async fn check_conversion(session: &Session<'_>, query: &str, old: &TableSpec, new: &TableSpec) -> Result<()> {
    let is_time = |name: &String| [old, new].iter().any(|spec| spec.type_of(name) == Some(ValueType::Timestamp));
    let is_converted = |name: &String| is_time(name) && ColumnType::of(old, name) != ColumnType::of(new, name);
    let mut rules = Vec::from_iter(old.sql_constraints().cloned());
    for rule in &mut rules {
        if rule.is_unique() {
            rule.time_zone = session.zone();
        } else if rule.time_zone != session.zone() && rule.columns.iter().any(is_converted) {
            let message = format!("constraint \"{}\" has another time zone: SET TimeZone = '{}', or drop it first", rule.name, rule.zone());
            return Err(Reason::FeatureNotSupported.error(message));
        }
    }
    check_rows(session, &format!("({query})"), &rules).await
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
        if self.0.is_empty() {
            return Ok(());
        }
        let checked = async {
            // A gateway with an earlier catalog would not check its rows.
            session.app.cluster.fence_loads(table).await?;
            check_rows(session, &sql_name(&table.name), &self.0).await
        };
        let Err(error) = checked.await else { return Ok(()) };
        let take_back = |scope: &mut Scope| {
            let Some(now) = scope.catalog.table_by_id(table.id).cloned() else { return Ok(()) };
            let mut drops = self.0.iter().map(|rule| Action::DropConstraint { name: rule.name.clone(), if_exists: true });
            drops.try_for_each(|action| alter_spec(scope.spec(&now), &action).map(drop))
        };
        session.apply(take_back).await.and(Err(error.context("the constraints are not added")))
    }
}
