//! Lineage of kept rows: records what a definition has read, before a successor takes over its `scd2` versions or frozen windows.
//!
//! The edges are true whether or not the deployment then succeeds. They last as long as the table, and its clones have them.

use access_policy::Principal;
use common::schema::Table;
use common::{Error, Result};
use derived::Artifact;
use protocol::environment::{self, is_user_defined};
use protocol::rpc::master::{Command, PutDefinition, TableAdminCommand};
use query::Sql;
use query::authorization::Copier;
use std::sync::Arc;

/// Returns a warning for each table whose lineage the masters do not take.
pub(super) async fn record(sql: &Sql, puts: &[PutDefinition]) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    for put in puts {
        let (catalog, name) = (sql.cluster().catalog(), environment::split(&put.spec.name).1);
        let name = if is_user_defined(&put.environment) { environment::name_in(&put.environment, &name) } else { name };
        let replaced = catalog.definition(&name).filter(|old| old.fingerprint != put.fingerprint);
        let Some(served) = replaced.and_then(|old| catalog.table_by_id(old.table)) else { continue };
        warnings.extend(store(sql, served.clone(), served.clone(), &put.document).await?);
    }
    Ok(warnings)
}

/// Records the inputs of the production definitions that a promotion or a rollback replaces.
///
/// # Errors
/// `Internal` or `Corrupt` if a definition does not decode.
pub async fn record_promotion(sql: &Sql, environment: &str) -> Result<()> {
    let catalog = sql.cluster().catalog();
    let members: Vec<_> = catalog.definitions.values().chain(catalog.retired.values()).filter(|d| d.environment() == environment).collect();
    for member in members {
        let replaced = catalog.definition(&environment::split(&member.name).1).filter(|old| old.fingerprint != member.fingerprint);
        let Some(served) = replaced.and_then(|old| catalog.table_by_id(old.table)) else { continue };
        let Some(table) = catalog.table_by_id(member.table) else { continue };
        // An environment's table with the same key may have begun as a clone.
        if (table.id == served.id || (is_user_defined(environment) && table.key == served.key))
            && let Some(warning) = store(sql, served.clone(), table.clone(), &member.document).await?
        {
            tracing::warn!(warning, "cannot record the lineage of a promoted table");
        }
    }
    Ok(())
}

/// Gives `table` the inputs of `served`, if the definition in `document` keeps earlier rows.
async fn store(sql: &Sql, served: Arc<Table>, table: Arc<Table>, document: &str) -> Result<Option<String>> {
    let (successor, copier) = (Artifact::from_document(document)?, Copier::of(sql.caller_for(Some(Arc::new(Principal::admin(""))))));
    let Some(copier) = copier.filter(|_| successor.keeps_earlier_rows()) else { return Ok(None) };
    let (id, name, expected) = (table.id, served.name.clone(), table.lineage.clone());
    let lineage = tokio::task::spawn_blocking(move || copier.retire(&served, &table, &successor)).await;
    let lineage = Box::new(lineage.map_err(|e| Error::internal(format!("the lineage of '{name}' cannot be computed: {e}")))??);
    if lineage == expected {
        return Ok(None);
    }
    let stored = sql.cluster().submit(Command::TableAdmin { action: TableAdminCommand::SetLineage { table: id, expected, lineage } }).await;
    Ok(stored.err().map(|e| format!("{name}: later protection of its former inputs will not reach its kept rows: {e}")))
}
