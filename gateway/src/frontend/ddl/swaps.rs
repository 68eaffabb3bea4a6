//! Consecutive renames of raw tables in one transaction. They are checked one by one, and take effect in one Raft entry.

use super::renames;
use super::scope::Scope;
use super::worker::Step;
use crate::app::App;
use crate::frontend::statements::Statement;
use crate::gate;
use common::ids::TableId;
use common::schema::{Table, TableKind, TableSpec};
use common::{Error, Reason, Result};
use operations::deploy::ddl::{Changes, Committed};
use operations::deploy::readers;
use protocol::catalog::Author;
use sql_dialect::ddl::{Ddl, ObjectKind, parse, parse_in};
use sql_dialect::lexer::statements;
use std::net::IpAddr;
use std::sync::Arc;

/// The renamed tables, if all the statements in the text are renames that can wait for the commit. `peer` is the client's address, for the audit log.
///
/// # Errors
/// Those of a rename, such as a name that is taken.
pub async fn can_defer(app: &App, statement: &Statement<'_>, peer: Option<IpAddr>) -> Result<Option<Vec<TableId>>> {
    app.cluster.refresh_catalog().await;
    match check(app, statement).await {
        // Masters without two-phase commits do not know swaps either.
        Ok(Some(tables)) => Ok(app.cluster.enable_commits().await.is_ok().then_some(tables)),
        Ok(None) => Ok(None),
        Err(e) => {
            let last = statements(statement.sql).last().and_then(|sql| parse(sql).ok());
            gate::admin_action("ALTER TABLE", &last.map(|ddl| ddl.objects()).unwrap_or_default(), peer, async { Err(e) }).await
        }
    }
}

/// The access policy must deny a rename now. At the commit, the rows of the transaction would already be stored.
async fn check(app: &App, statement: &Statement<'_>) -> Result<Option<Vec<TableId>>> {
    let mut scope = Scope::of(app, statement, String::new());
    let tables = resolve(&mut scope, statement)?;
    if tables.is_none() || scope.caller.principal().is_none() {
        return Ok(tables);
    }
    match Step::Commit(Author::default(), Box::new(Changes { is_dry_run: true, ..scope.changes })).call::<Committed>(app).await {
        Err(e) if !e.has_reason(Reason::SerializationFailure) => Err(e),
        _ => Ok(tables),
    }
}

/// Adds the renames that [`can_defer`] has accepted for these `tables`. The rows of their transaction are committed by now.
pub(super) fn add(scope: &mut Scope, statement: &Statement<'_>, tables: &[TableId]) -> Result<()> {
    let message = "no table was renamed, because another session has changed one of the names: check them, and repeat the renames";
    let changed = || Error::refused(message).with_reason(Reason::SerializationFailure);
    resolve(scope, statement).ok().flatten().filter(|found| found == tables).map(drop).ok_or_else(changed)
}

/// A view must have followed its table to the new name before another table may take the old one.
fn resolve(scope: &mut Scope, statement: &Statement<'_>) -> Result<Option<Vec<TableId>>> {
    let database = statement.options.postgres.as_ref().map_or("", |session| &session.database);
    for sql in statements(statement.sql) {
        let Ddl::Rename { kind: ObjectKind::Table, name, if_exists, schema, to } = parse_in(sql, database)? else { return Ok(None) };
        let table = scope.altered(ObjectKind::Table, &name, if_exists)?.filter(|table| table.kind == TableKind::Raw);
        let Some(table) = table.filter(|table| readers::of(&scope.catalog, &table.name).is_empty()) else { return Ok(None) };
        renames::rename(scope, &table, schema.as_deref(), to.as_deref())?;
        let Some((id, name)) = scope.changes.tables.rename.take() else { return Ok(None) };
        let spec = TableSpec { name: name.clone(), ..table.spec.clone() };
        Arc::make_mut(&mut scope.catalog).tables.insert(Arc::new(Table { name: name.clone(), spec, ..Table::clone(&table) }));
        scope.changes.tables.swap.push((id, name));
    }
    Ok(Some(scope.changes.tables.swap.iter().map(|(id, _)| *id).collect()))
}
