//! `DROP` of schemas, tables and views, and the objects that `CASCADE` takes along.

use super::scope::{Scope, check_kind, check_schema_name, kind_of, no_schema};
use super::session::Session;
use access_policy::Right;
use common::schema::temporary::is_temporary;
use common::schema::{Table, TableKind};
use common::{Error, Reason, Result};
use derived::Artifact;
use operations::deploy::readers;
use protocol::catalog::RecordWrite;
use protocol::catalog::ddl::SCHEMAS;
use protocol::environment::{NEXT, UNDO, name_in};
use protocol::rpc::master::{Command, UndoCommand};
use sql_dialect::ddl::{Name, ObjectKind};
use std::sync::Arc;

fn depended_on(object: &str, detail: &str) -> Error {
    Error::refused(format!("cannot drop {object} because other objects depend on it: {detail}"))
        .with_reason(Reason::DependentObjectsStillExist)
}

fn drop_objects(scope: &mut Scope, kind: ObjectKind, names: &[Name], if_exists: bool, cascade: bool) -> Result<()> {
    let mut tables = Vec::new();
    for name in names {
        if kind == ObjectKind::Schema {
            tables.extend(drop_schema(scope, &name.name, if_exists, cascade)?);
        } else if let Some(table) = scope.managed(name, if_exists)? {
            check_kind(&table, kind)?;
            tables.push(table);
        }
    }
    for table in &tables {
        match table.kind {
            TableKind::Derived => remove_definition(scope, &table.name),
            _ if scope.changes.tables.drop.contains(&table.name) => {}
            _ => scope.changes.tables.drop.push(table.name.clone()),
        }
    }
    tables.iter().try_for_each(|table| {
        let readers = readers::of(&scope.catalog, &table.name);
        drop_readers(scope, &format!("{} {}", kind_of(table).noun(), table.name), readers, cascade)
    })
}

/// Drops objects. With `purges`, and for a temporary table, it then deletes what is kept to undo that.
pub(super) async fn run(
    session: &mut Session<'_>,
    kind: ObjectKind,
    names: Vec<Name>,
    (if_exists, cascade): (bool, bool),
    purges: bool,
) -> Result<()> {
    let resolve = |scope: &mut Scope| {
        scope.purges = purges;
        drop_objects(scope, kind, &names, if_exists, cascade)
    };
    let (before, _) = session.commit(&resolve).await?;
    let (cluster, change) = (&session.app.cluster, &before.changes.tables);
    let environment = format!("{UNDO}{}", change.base + 1);
    if purges && !change.remove.is_empty() && cluster.catalog().retired.values().any(|retired| retired.environment() == environment) {
        cluster.submit(Command::DropEnvironment { environment }).await?;
    }
    let dropped: Vec<_> =
        change.drop.iter().filter(|name| purges || is_temporary(name)).filter_map(|name| Some(before.catalog.table(name)?.id)).collect();
    if !dropped.is_empty() {
        cluster.submit(UndoCommand::Purge(dropped).command()).await?;
    }
    Ok(())
}

/// Returns the schema's tables. A roll-up goes with its metrics table.
fn drop_schema(scope: &mut Scope, name: &str, if_exists: bool, cascade: bool) -> Result<Vec<Arc<Table>>> {
    scope.caller.require_on(Right::Deploy, &format!("{name}.*"))?;
    if !scope.catalog.has_schema(name) {
        return scope.skip(if_exists, no_schema(name)).map(|()| Vec::new());
    }
    check_schema_name(name)?;
    let is_rollup = |table: &Table| scope.catalog.definition(&table.name).and_then(derived::rollup::deployed).is_some();
    let tables: Vec<_> = scope.catalog.tables.in_dataset(name).filter(|table| !is_rollup(table)).cloned().collect();
    for table in &tables {
        let object = format!("{} {}", kind_of(table).noun(), table.name);
        if !cascade {
            return Err(depended_on(&format!("schema {name}"), &format!("it has the {object}; use DROP … CASCADE")));
        }
        scope.check_managed(table)?;
        scope.notices.push(format!("drop cascades to {object}"));
    }
    scope.changes.records.push(RecordWrite::delete(format!("{SCHEMAS}{name}")));
    Ok(tables)
}

/// Removes a definition, and its replacement if one is being built.
pub(super) fn remove_definition(scope: &mut Scope, name: &str) {
    for name in [name.to_owned(), name_in(NEXT, name)] {
        if scope.catalog.definition(&name).is_some() && !scope.changes.tables.remove.contains(&name) {
            scope.changes.tables.remove.push(name);
        }
    }
}

/// Drops the readers of `object`, and theirs. Only SQL objects are dropped, and only with `cascade`.
pub(super) fn drop_readers(scope: &mut Scope, object: &str, mut pending: Vec<(String, Artifact)>, cascade: bool) -> Result<()> {
    while let Some((name, reader)) = pending.pop() {
        if scope.changes.tables.remove.contains(&name) {
            continue;
        }
        let who = readers::describe(&name, &reader, &scope.caller);
        if !reader.spec.is_from_sql() || !cascade {
            let remedy = if reader.spec.is_from_sql() { "use DROP … CASCADE" } else { "change its project first" };
            return Err(depended_on(object, &format!("{who} needs it; {remedy}")));
        }
        scope
            .caller
            .require_on(Right::Deploy, &name)
            .map_err(|_| Error::denied(format!("the drop cascades to {who}, which needs the right 'deploy' on it")))?;
        scope.notices.push(format!("drop cascades to {who}"));
        remove_definition(scope, &reader.name);
        pending.extend(readers::of(&scope.catalog, &reader.name));
    }
    Ok(())
}
