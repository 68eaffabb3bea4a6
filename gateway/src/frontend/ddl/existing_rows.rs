//! The part of `ALTER TABLE` that concerns existing rows: checks new constraints, and fills new columns with their defaults.
//!
//! Rows are checked before the change, so that a failure changes nothing. They are checked again after it, for concurrent writes.

use super::scope::Scope;
use crate::app::App;
use crate::gate;
use cluster_client::Cluster;
use common::ids::TableId;
use common::schema::{ColumnConstraints, Table, TableSpec};
use common::{Error, Result};
use operations::deploy::alterations::Alteration;
use operations::deploy::column_changes::check_rows;
use protocol::catalog::Author;
use sql_dialect::ddl::Action;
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
