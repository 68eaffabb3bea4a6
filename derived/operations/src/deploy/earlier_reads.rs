//! Lineage of kept rows: records what a definition has read, before a successor takes over its `scd2` versions or frozen windows.
//!
//! The edges are true whether or not the deployment then succeeds. They last as long as the table, and its clones have them.

use access_policy::Principal;
use common::{Error, Result};
use derived::Artifact;
use protocol::environment::{self, is_user_defined};
use protocol::rpc::master::{Command, PutDefinition, TableAdminCommand};
use query::Sql;
use query::authorization::Copier;
use std::sync::Arc;

/// Returns a warning for each table whose lineage the masters do not take, as during an upgrade.
pub(super) async fn record(sql: &Sql, puts: &[PutDefinition]) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    for put in puts.iter().filter(|put| !is_user_defined(&put.environment)) {
        let (catalog, name) = (sql.cluster().catalog(), environment::split(&put.spec.name).1);
        let replaced = catalog.definition(&name).filter(|old| old.fingerprint != put.fingerprint);
        let Some(served) = replaced.and_then(|old| catalog.table_by_id(old.table)).cloned() else { continue };
        let (successor, copier) =
            (Artifact::from_document(&put.document)?, Copier::of(sql.caller_for(Some(Arc::new(Principal::admin(""))))));
        let Some(copier) = copier.filter(|_| successor.keeps_earlier_rows()) else { continue };
        let (table, expected) = (served.id, served.lineage.clone());
        let lineage = tokio::task::spawn_blocking(move || copier.retire(&served, &successor)).await;
        let lineage = Box::new(lineage.map_err(|e| Error::internal(format!("the lineage of '{name}' cannot be computed: {e}")))??);
        if lineage != expected {
            let stored =
                sql.cluster().submit(Command::TableAdmin { action: TableAdminCommand::SetLineage { table, expected, lineage } }).await;
            warnings
                .extend(stored.err().map(|e| format!("{name}: later protection of its former inputs will not reach its kept rows: {e}")));
        }
    }
    Ok(warnings)
}
