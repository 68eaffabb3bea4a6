//! Consecutive renames of raw tables in one transaction. They are checked one by one, and take effect in one Raft entry.

use super::renames;
use super::scope::Scope;
use crate::app::App;
use crate::frontend::statements::Statement;
use common::schema::{Table, TableKind, TableSpec};
use common::{Error, Reason, Result};
use operations::deploy::readers;
use sql_dialect::ddl::{Ddl, ObjectKind, parse_in};
use sql_dialect::lexer::statements;
use std::sync::Arc;

/// Whether all the statements in the text are renames that can wait for the commit.
///
/// # Errors
/// Those of a rename, such as a name that is taken.
pub async fn can_defer(app: &App, statement: &Statement<'_>) -> Result<bool> {
    app.cluster.refresh_catalog().await;
    let can_wait = resolve(&mut Scope::of(app, statement, String::new()), statement)?;
    // Masters without two-phase commits do not know swaps either.
    Ok(can_wait && app.cluster.enable_commits().await.is_ok())
}

/// Adds the renames that [`can_defer`] has accepted.
pub(super) fn add(scope: &mut Scope, statement: &Statement<'_>) -> Result<()> {
    let changed =
        || Error::refused("a renamed table has changed meanwhile: run the transaction again").with_reason(Reason::SerializationFailure);
    resolve(scope, statement)?.then_some(()).ok_or_else(changed)
}

/// A view must have followed its table to the new name before another table may take the old one.
fn resolve(scope: &mut Scope, statement: &Statement<'_>) -> Result<bool> {
    let database = statement.options.postgres.as_ref().map_or("", |session| &session.database);
    for sql in statements(statement.sql) {
        let Ddl::Rename { kind: ObjectKind::Table, name, if_exists, schema, to } = parse_in(sql, database)? else { return Ok(false) };
        let table = scope.altered(ObjectKind::Table, &name, if_exists)?.filter(|table| table.kind == TableKind::Raw);
        let Some(table) = table.filter(|table| readers::of(&scope.catalog, &table.name).is_empty()) else { return Ok(false) };
        renames::rename(scope, &table, schema.as_deref(), to.as_deref())?;
        let Some((id, name)) = scope.changes.tables.rename.take() else { return Ok(false) };
        let spec = TableSpec { name: name.clone(), ..table.spec.clone() };
        Arc::make_mut(&mut scope.catalog).tables.insert(Arc::new(Table { name: name.clone(), spec, ..Table::clone(&table) }));
        scope.changes.tables.swap.push((id, name));
    }
    Ok(true)
}
