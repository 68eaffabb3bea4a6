//! `CREATE UNIQUE INDEX`. On a table it is a constraint. On a materialized view it is the row key, which no run can repeat.

use super::renames::sql_name;
use super::scope::{Scope, duplicate, halves};
use super::session::Session;
use super::{constraints, metadata, tables, views};
use crate::rest::builds;
use common::schema::{ConstraintRule, TableConstraint, TableKind};
use common::{Reason, Result};
use sql_dialect::ddl::{Action, Name, ObjectKind};

pub(super) async fn create(
    session: &mut Session<'_>,
    name: Option<String>,
    if_not_exists: bool,
    on: Name,
    columns: Vec<String>,
) -> Result<()> {
    let (mut scope, rule) = (session.scope(), ConstraintRule::UniqueIndex);
    let Some(table) = scope.altered(ObjectKind::Table, &on, false)? else { return Ok(()) };
    let is_taken =
        |name: &&String| scope.is_taken(halves(&table.name).0, name) || table.spec.table_constraints.iter().any(|old| old.name == **name);
    if let Some(name) = name.as_ref().filter(is_taken) {
        return session.apply(|scope| scope.skip(if_not_exists, duplicate(name))).await;
    }
    if table.kind == TableKind::Raw {
        let action = Action::AddConstraint { name, columns, rule, is_enforced: true, time_zone: None, of_column: None };
        return Box::pin(tables::alter(session, on, false, vec![action])).await;
    }
    let resolve = |scope: &mut Scope| {
        metadata::create_index(scope, name.as_deref(), if_not_exists, &on, &columns)?;
        let document = scope.document(&table.name)?;
        let index =
            metadata::indexes_of(document).into_iter().find(|index| index.columns == columns).map(|index| index.name).unwrap_or_default();
        match document.insert(metadata::UNIQUE_INDEX.into(), index.as_str().into()) {
            Some(other) if other != index => {
                Err(Reason::FeatureNotSupported.error(format!("a materialized view has one unique index: drop {other}")))
            }
            _ => Ok(()),
        }
    };
    resolve(&mut scope)?;
    let constraint =
        TableConstraint { name: name.clone().unwrap_or_else(|| columns.join(", ")), columns: columns.clone(), rule, time_zone: None };
    constraints::check_rows(session, &sql_name(&table.name), &[constraint]).await?;
    let (before, submitted) = session.commit(&resolve).await?;
    match builds::cutover(session.app, &submitted).await {
        Err(stall) if stall.failed.is_some() => {
            views::take_back(session, &table.name, before.stored_document(&table.name).ok()).await;
            return Err(stall.error);
        }
        built => session.outcome.notices.extend(built.err().map(|stall| stall.error.message)),
    }
    Ok(())
}
