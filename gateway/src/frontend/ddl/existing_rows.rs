//! The part of `ALTER TABLE` that concerns existing rows: checks new constraints, and fills new columns with their defaults.
//!
//! Rows are checked before the change, so that a failure changes nothing. They are checked again after it, for concurrent writes.

use super::constraints;
use super::renames::sql_name;
use super::retyping::cast;
use super::scope::Scope;
use super::session::Session;
use crate::app::App;
use crate::gate;
use cluster_client::Cluster;
use common::ids::TableId;
use common::schema::{ColumnConstraints, Generated, Table, TableConstraint, TableSpec};
use common::value::ValueType;
use common::{Error, Result};
use operations::deploy::alterations::Alteration;
use operations::deploy::column_changes::check_rows;
use protocol::catalog::Author;
use sql_dialect::ddl::{Action, ColumnType, quoted};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) use operations::deploy::alterations::set_spec;

pub(super) struct Work(Option<Alteration>);

impl Work {
    /// Checks that the rows of `table` can get the spec `new`.
    pub async fn check(app: &App, table: &Arc<Table>, new: &TableSpec) -> Result<Self> {
        let is_filled = |(name, rule): &(String, ColumnConstraints)| {
            rule.has_default() && table.spec.type_of(name).is_none() && !new.renamed_columns.contains_key(name)
        };
        let filled: Vec<_> = new.constraints.clone().into_iter().filter(is_filled).collect();
        if let Some((name, _)) = filled.first() {
            gate::writable_table(&app.cluster, &table.name).await?;
            if new.append_only || new.read_only {
                return Err(Error::refused(format!("the rows of '{}' cannot change: add \"{name}\" without a default", table.name)));
            }
        }
        filled.iter().try_for_each(|(name, rule)| rule.check_length(name, rule.default.as_deref().unwrap_or_default().as_bytes()))?;
        let alteration = Alteration::new(table, new, filled);
        if let Some(alteration) = &alteration {
            check_rows(&app.cluster, table, alteration.checked()).await?;
        }
        Ok(Self(alteration))
    }

    /// Adds the record of the work to a change of the table. There is none if a concurrent statement has made the same change.
    pub fn record(&self, scope: &mut Scope) -> Result<()> {
        let alteration = self.0.as_ref().filter(|_| !scope.changes.tables.change.is_empty());
        if let Some(alteration) = alteration {
            scope.changes.tables.change.iter_mut().for_each(|spec| alteration.permit_fill(spec));
        }
        scope.changes.records.extend(alteration.map(Alteration::record).transpose()?);
        Ok(())
    }

    /// Runs after the change, in a task that a cancelled statement does not stop.
    pub async fn run(self, cluster: Arc<Cluster>, author: Author) -> Result<()> {
        let Some(alteration) = self.0 else { return Ok(()) };
        let task = tokio::spawn(cluster_client::with_author(author, async move {
            alteration.finish(&cluster).await?;
            finish_all(&cluster, alteration.table).await
        }));
        task.await.map_err(|e| Error::internal(format!("the update of existing rows failed: {e}")))?
    }
}

/// Checks the `CHECK` and `UNIQUE` constraints on new columns, against the values that the rows will get under the spec `new`.
pub(super) async fn check_new_columns(session: &Session<'_>, table: &Table, new: &TableSpec) -> Result<()> {
    let is_new = |name: &String| table.spec.type_of(name).is_none();
    let value = |name: &String| {
        let ty = ColumnType::of(new, name)?;
        let default = match new.constraints.get(name).filter(|rule| rule.has_default()) {
            _ if !is_new(name) => return Some(quoted(name)),
            None => "NULL".to_owned(),
            // SQL does not read the stored text of a list, so such rows are checked only once they have it.
            Some(_) if matches!(ty.stored, ValueType::List(_)) => return None,
            Some(rule) if rule.generated == Some(Generated::Serial) => format!("row_number() OVER () - 1 + {}", rule.start.unwrap_or(1)),
            Some(rule) => rule.default_sql(ty.stored)?,
        };
        Some(cast(&default, ty))
    };
    let applies = |rule: &&TableConstraint| rule.columns.iter().any(is_new) && rule.columns.iter().all(|name| value(name).is_some());
    let rules = Vec::from_iter(new.sql_constraints().filter(|_| new.renamed_columns.is_empty()).filter(applies).cloned());
    let names = BTreeSet::from_iter(rules.iter().flat_map(|rule| &rule.columns));
    let items = Vec::from_iter(names.into_iter().filter_map(|name| Some(format!("{} AS {}", value(name)?, quoted(name)))));
    constraints::check_rows(session, &format!("(SELECT {} FROM {})", items.join(", "), sql_name(&table.name)), &rules).await
}

/// Finishes the work of earlier statements, so that a repeated one does not succeed early. Drops and options may be what that work needs.
pub(super) async fn finish_earlier(app: &App, table: &Table, actions: &[Action]) -> Result<()> {
    let is_remedy = |action: &Action| matches!(action, Action::DropColumn { .. } | Action::SetOptions(_) | Action::ResetOptions(_));
    if actions.iter().all(is_remedy) { Ok(()) } else { finish_all(&app.cluster, table.id).await }
}

async fn finish_all(cluster: &Arc<Cluster>, table: TableId) -> Result<()> {
    for alteration in Alteration::unfinished(&cluster.catalog()) {
        if alteration.table == table {
            alteration.finish(cluster).await.map_err(|e| e.context("an earlier change of the table"))?;
        }
    }
    Ok(())
}
