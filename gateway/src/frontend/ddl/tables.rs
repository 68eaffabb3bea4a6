//! `CREATE TABLE`, `ALTER TABLE`, `TRUNCATE` and `ANALYZE`.

use super::scope::{Scope, check_kind};
use super::session::Session;
use super::{constraints, copies, drops, existing_rows, options, renames, retyping, views};
use crate::gate;
use crate::rest::builds;
use access_policy::Right;
use common::key::KeyRange;
use common::schema::{Generated, SqlType, Table, TableKind, TableSpec};
use common::time::Micros;
use common::value::{Value, ValueType};
use common::{Error, Reason, Result};
use operations::deploy::{readers, totals};
use operations::retention::RollupDeletion;
use sql_dialect::ddl::{Action, ColumnType, DefaultValue, Name, ObjectKind, like, new_spec};
use std::collections::HashMap;

pub(super) async fn create(session: &mut Session<'_>, name: Name, if_not_exists: bool, mut actions: Vec<Action>) -> Result<()> {
    constraints::keep_zone(session, &mut actions);
    actions.insert(0, session.default_options());
    let (mut trial, mut actions) = (new_spec(&session.scope().new_name(&name)?), without_like(&session.scope(), actions)?);
    constraints::check_foreign_keys(session, &actions)?;
    note_time_arrays(session, &actions);
    evaluate_defaults(session, &trial, &mut actions).await?;
    if options::alter_table(&mut trial, &actions).is_ok() {
        constraints::check_conditions(session, &trial).await?;
    }
    let resolve = |scope: &mut Scope| {
        let Some(mut spec) = scope.free_name(&name, if_not_exists)?.as_deref().map(new_spec) else { return Ok(()) };
        scope.notices.extend(options::alter_table(&mut spec, &actions)?);
        scope.changes.tables.create.push(spec);
        Ok(())
    };
    session.apply(resolve).await
}

fn note_time_arrays(session: &mut Session<'_>, actions: &[Action]) {
    let has_times = |ty: ValueType| matches!(ty, ValueType::List(element) if *element == ValueType::Timestamp);
    if actions.iter().any(|action| matches!(action, Action::AddColumn { column, .. } if has_times(column.ty.stored))) {
        session.outcome.notices.push("an array of timestamps is a timestamptz[]: a local time is read in the zone of its writer".into());
    }
}

fn without_like(scope: &Scope, actions: Vec<Action>) -> Result<Vec<Action>> {
    let expanded = actions.into_iter().map(|action| {
        let Action::Like { table, including } = action else { return Ok(vec![action]) };
        let source = scope.find(&table, Right::Read)?;
        scope.caller.require_inspect(&source.name).map(|()| like(&source.spec, &including))
    });
    Ok(expanded.collect::<Result<Vec<_>>>()?.concat())
}

/// Replaces each constant default by its value.
async fn evaluate_defaults(session: &Session<'_>, spec: &TableSpec, actions: &mut [Action]) -> Result<()> {
    let mut added = HashMap::new();
    for action in actions {
        let (ty, default) = match action {
            Action::AddColumn { column, .. } => (Some(*added.entry(column.name.clone()).or_insert(column.ty)), &mut column.default),
            Action::SetDefault { column, default } => (added.get(column).copied().or(ColumnType::of(spec, column)), default),
            Action::SetType { column, ty, .. } => {
                added.insert(column.clone(), *ty);
                continue;
            }
            _ => continue,
        };
        let (Some(ty), Some(DefaultValue::Expression(expression))) = (ty, &*default) else { continue };
        let value = session.value(&format!("SELECT {}", retyping::cast(expression, ty)), ty.stored).await.map_err(|e| {
            match e.has_reason(Reason::UndefinedColumn) {
                true => Reason::FeatureNotSupported.error("cannot use column reference in DEFAULT expression"),
                false => e,
            }
        })?;
        *default = value.as_ref().map(Value::to_text).map(DefaultValue::Constant);
    }
    Ok(())
}

pub(super) async fn alter(session: &mut Session<'_>, name: Name, if_exists: bool, mut actions: Vec<Action>) -> Result<()> {
    let mut scope = session.scope();
    let Some(table) = scope.altered(ObjectKind::Table, &name, if_exists)?.filter(|table| table.kind == TableKind::Raw) else {
        return session.apply(|scope| views::alter(scope, ObjectKind::Table, &name, if_exists, &actions)).await;
    };
    constraints::check_foreign_keys(session, &actions)?;
    note_time_arrays(session, &actions);
    constraints::keep_zone(session, &mut actions);
    skip_constraints_of_existing_columns(&table, &mut actions);
    retyping::convert_defaults(&table.spec, &mut actions);
    evaluate_defaults(session, &table.spec, &mut actions).await?;
    change(&mut scope, &table, &actions)?;
    existing_rows::finish_earlier(session.app, &table, &actions).await?;
    let spec = scope.spec(&table).clone();
    if actions.iter().any(|action| matches!(action, Action::AddPrimaryKey(_))) {
        if actions.len() > 1 {
            return Err(Reason::FeatureNotSupported.error("ADD PRIMARY KEY rewrites the table: give it a statement of its own"));
        }
        session.outcome.notices.append(&mut scope.notices);
        return Box::pin(copies::rewrite_table(session, table, spec, None)).await;
    }
    if actions.iter().any(|action| matches!(action, Action::AddConstraint { .. } | Action::SetType { .. })) {
        constraints::check_conditions(session, &spec).await?;
    }
    Box::pin(retyping::skip_idle_casts(session, &table, &mut actions)).await?;
    let conversion = retyping::conversion(&table, &spec, &actions, session.zone().is_none())?;
    if let Some(rounded) = Box::pin(retyping::check_numbers(session, &table, &spec, &actions, conversion.as_deref())).await? {
        constraints::check_conversion(session, &rounded, &table.spec, &spec).await?;
    }
    if let Some(query) = conversion {
        session.outcome.notices.append(&mut scope.notices);
        let conversion = copies::Conversion { query, columns: retyping::retyped_columns(&actions) };
        return Box::pin(copies::rewrite_table(session, table, spec, Some(conversion))).await;
    }
    let filled = spec_of_existing_rows(session, &table, &actions)?;
    Box::pin(existing_rows::check_new_columns(session, &table, &filled)).await?;
    let added = constraints::Added::check(session, &table, &spec).await?;
    let totals = readers::totals_before_shortening(&session.app.cluster.catalog(), &spec);
    session.outcome.notices.extend(Box::pin(builds::update_totals(session.app, &totals)).await);
    let work = existing_rows::Work::check(session.app, &table, &filled).await?;
    let resolve = |scope: &mut Scope| match scope.altered(ObjectKind::Table, &name, false)?.filter(|now| now.id == table.id) {
        Some(now) => change(scope, &now, &actions).and_then(|()| work.record(scope)),
        None => {
            Err(Error::refused(format!("{name} was replaced meanwhile: run the statement again")).with_reason(Reason::SerializationFailure))
        }
    };
    let (_, definitions) = session.commit(&resolve).await?;
    work.run(session.app.cluster.clone(), session.author.clone()).await?;
    if let Err(error) = added.confirm(session, &table).await {
        Box::pin(drop_new_columns(session, &table, &actions)).await;
        return Err(error);
    }
    session.await_cutover(&definitions).await;
    Ok(())
}

/// `ADD COLUMN IF NOT EXISTS` skips the whole definition.
fn skip_constraints_of_existing_columns(table: &Table, actions: &mut Vec<Action>) {
    let (mut dropped, mut skipped) = (Vec::new(), None);
    actions.retain(|action| {
        match action {
            Action::DropColumn { name, .. } => dropped.push(name.clone()),
            Action::AddColumn { column, if_not_exists: true } if !dropped.contains(&column.name) => {
                skipped = table.spec.type_of(&column.name).map(|_| column.name.clone());
            }
            _ => {}
        }
        !matches!(action, Action::AddConstraint { of_column: column @ Some(_), .. } if *column == skipped)
    });
}

/// Undoes a statement that has only added columns and constraints, after a row has violated one of these.
async fn drop_new_columns(session: &mut Session<'_>, table: &Table, actions: &[Action]) {
    let mut drops = Vec::new();
    for action in actions {
        match action {
            Action::AddColumn { column, .. } if table.spec.type_of(&column.name).is_none() => {
                drops.push(Action::DropColumn { name: column.name.clone(), if_exists: true, cascade: false });
            }
            Action::AddColumn { .. } | Action::AddConstraint { .. } => {}
            _ => return,
        }
    }
    if drops.is_empty() {
        return;
    }
    let resolve = |scope: &mut Scope| scope.catalog.table_by_id(table.id).cloned().map_or(Ok(()), |now| change(scope, &now, &drops));
    if session.apply(resolve).await.is_ok() {
        session.outcome.has_changed = false;
    }
}

/// Existing rows get the default of `ADD COLUMN` itself, even if a later action of the statement sets another.
fn spec_of_existing_rows(session: &Session<'_>, table: &Table, actions: &[Action]) -> Result<TableSpec> {
    let applies = |action: &&Action| !matches!(action, Action::SetDefault { column, .. } if table.spec.type_of(column).is_none());
    let mut spec = session.scope().spec(table).clone();
    options::alter_table(&mut spec, &actions.iter().filter(applies).cloned().collect::<Vec<_>>())?;
    // The rows are filled outside the session, and so without its time zone.
    let local = Micros(session.time_zone().wall_clock(session.app.cluster.clock().now().0));
    for action in actions.iter().filter(|_| session.zone().is_some()) {
        if let Action::AddColumn { column, .. } = action
            && table.spec.type_of(&column.name).is_none()
            && (column.ty.stored == ValueType::Date || matches!(column.ty.sql, Some(SqlType::Timestamp(_))))
            && let Some(rule) = spec.constraints.get_mut(&column.name).filter(|rule| rule.generated == Some(Generated::Now))
        {
            (rule.default, rule.generated) = (rule.default_value(column.ty.stored, local)?.as_ref().map(Value::to_text), None);
        }
    }
    Ok(spec)
}

fn change(scope: &mut Scope, table: &Table, actions: &[Action]) -> Result<()> {
    let unchanged = scope.spec(table).clone();
    let notices = options::alter_table(scope.spec(table), actions)?;
    scope.notices.extend(notices);
    if *scope.spec(table) == unchanged {
        scope.changes.tables.change.clear();
        return Ok(());
    }
    scope.changes.may_widen = actions.iter().any(options::concerns_privacy);
    let all = readers::of(&scope.catalog, &table.name);
    // The compiled SQL of a reader depends on the subject.
    let is_fixed = |(name, reader): &&(String, derived::Artifact)| {
        !reader.spec.is_from_sql()
            || scope.caller.require_on(Right::Deploy, name).and_then(|()| scope.caller.require_inspect(name)).is_err()
    };
    if let Some((name, reader)) = all.iter().find(is_fixed)
        && scope.spec(table).subject != table.spec.subject
    {
        let message = format!("cannot change the subject, because {} reads the table", readers::describe(name, reader, &scope.caller));
        return Err(Error::refused(message).with_reason(Reason::DependentObjectsStillExist));
    }
    actions.iter().try_for_each(|action| match action {
        Action::SetType { column, ty, .. } if ty.sql != table.spec.sql_types.get(column).copied() => {
            let is_read = all.iter().any(|(_, reader)| readers::needs_column(reader, &table.name, column));
            let is_same = |ty: Option<SqlType>| matches!(ty, None | Some(SqlType::Varchar));
            let is_same = is_same(ty.sql) && is_same(table.spec.sql_types.get(column).copied());
            if is_read && !is_same { copies::recompile_readers(scope, table) } else { Ok(()) }
        }
        Action::RenameColumn { from, to } => renames::rename_column(scope, table, from, to),
        Action::DropColumn { name, cascade, .. } if table.column(name).is_some() => {
            let readers = all.iter().filter(|(_, reader)| readers::needs_column(reader, &table.name, name)).cloned().collect();
            drops::drop_readers(scope, &format!("column {name} of table {}", table.name), readers, *cascade)
        }
        _ => Ok(()),
    })?;
    renames::hide_new_columns(scope, table)
}

/// Checks the tables, which needs the right to write. The caller's transaction empties them.
///
/// A metrics table is emptied at once. It loses its roll-ups too, and needs the rights of `delete_series`.
pub(super) async fn truncate(session: &mut Session<'_>, names: Vec<Name>, restart_identity: bool) -> Result<()> {
    let (cluster, scope, mut tables) = (&session.app.cluster, session.scope(), Vec::new());
    for name in &names {
        let table = scope.find(name, Right::Write)?;
        check_kind(&table, ObjectKind::Table)?;
        table.check_writable()?;
        if table.spec.append_only {
            return Err(Error::refused(format!("table '{}' is append-only: it takes no deletes", table.name)));
        }
        if table.is_metrics() {
            scope.caller.require_unrestricted(&table.name)?;
        }
        for rollup in RollupDeletion::whole(cluster, &table)? {
            rollup.check().await?;
        }
        tables.push(gate::writable_table(cluster, &table.name).await?);
        session.outcome.notices.extend(totals::deletion_notices(&scope.catalog, &table, &scope.caller, cluster.clock().now()));
    }
    session.outcome.truncated = tables.extract_if(.., |table| !table.is_metrics()).map(|table| (table, restart_identity)).collect();
    for (done, table) in tables.iter().enumerate() {
        let partly = |e: Error| e.context(format!("{done} tables are empty, and {} may have lost some rows", table.name));
        cluster.delete(table, vec![KeyRange::ALL]).await.map_err(partly)?;
        Box::pin(cluster.persist(table.id)).await.map_err(partly)?;
        // More hours may have been sealed since the check.
        let current = cluster.catalog().table_by_id(table.id).unwrap_or(table).clone();
        for rollup in RollupDeletion::whole(cluster, &current).map_err(partly)? {
            Box::pin(rollup.run()).await.map_err(partly)?;
        }
    }
    session.outcome.has_changed = !tables.is_empty();
    Ok(())
}

/// Tablets keep their statistics current, so this only checks the names.
pub(super) fn analyze(scope: &Scope, tables: &[(Name, Vec<String>)]) -> Result<()> {
    for (name, columns) in tables {
        let visible = scope.caller.redacted(&scope.find(name, Right::Read)?);
        if let Some(column) =
            columns.iter().find(|column| visible.as_ref().is_none_or(|table| table.arrow_schema().index_of(column).is_err()))
        {
            return Err(Reason::UndefinedColumn.error(format!("column \"{column}\" of relation \"{name}\" does not exist")));
        }
    }
    Ok(())
}
