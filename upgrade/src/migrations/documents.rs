//! Replaces the documents of deployed definitions, so that neither a rollback nor an environment takes that for a user's change.

use cluster_client::Cluster;
use common::schema::TableSpec;
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use derived::Artifact;
use protocol::catalog::{Catalog, Definition};
use protocol::environment::{UNDO, split};
use protocol::rpc::master::{Command, PutDefinition};
use std::sync::Arc;

/// The definitions of one command, whose size the masters limit.
pub(super) const BATCH: usize = 64;

/// Replaces only the document: the table, the fingerprint and the inputs stay.
pub(super) fn put(catalog: &Catalog, definition: &Definition, document: String) -> Result<PutDefinition> {
    let table = catalog.table_by_id(definition.table).ok_or_else(|| Error::internal(format!("'{}' has no table", definition.name)))?;
    Ok(PutDefinition {
        environment: definition.environment().to_owned(),
        spec: TableSpec { name: split(&definition.name).1, ..table.spec.clone() },
        fingerprint: definition.fingerprint.clone(),
        inputs: Artifact::from_document(&document)?.inputs.into_iter().map(|input| input.name).collect(),
        document,
        renamed_from: None,
        cloned: false,
        widens: false,
        anew: false,
    })
}

/// Fails if the definitions are no longer those of `catalog`.
pub(super) async fn replace(cluster: &Cluster, catalog: &Catalog, put: Vec<PutDefinition>) -> Result<()> {
    apply(cluster, catalog, put).await?;
    let rebased = rebase_environments(cluster, last_apply(catalog)).await;
    forget_undo(cluster, catalog).await.and(rebased)
}

async fn apply(cluster: &Cluster, catalog: &Catalog, put: Vec<PutDefinition>) -> Result<()> {
    let base = Some(catalog.definitions_version);
    cluster.submit(Command::ApplyDefinitions { sources: Vec::new(), put, remove: Vec::new(), base, seeds: String::new() }).await.map(drop)
}

/// The time of the last change of production, on which an environment is based.
fn last_apply(catalog: &Catalog) -> Micros {
    let production = catalog.definitions.values().filter(|definition| definition.environment().is_empty());
    production.map(|definition| definition.applied_at).max().unwrap_or_default()
}

/// The masters count the migration as a change of production. An environment that had all changes `before` it still has them.
async fn rebase_environments(cluster: &Cluster, before: Micros) -> Result<()> {
    let base = last_apply(&cluster.catalog());
    loop {
        let (catalog, mut puts) = (cluster.catalog(), Vec::new());
        for definition in catalog.definitions.values().filter(|definition| base != before && !definition.environment().is_empty()) {
            let Ok(mut artifact) = Artifact::from_document(&definition.document) else { continue };
            if let Some(trial) = artifact.trial.as_mut().filter(|trial| trial.base == before && puts.len() < BATCH) {
                trial.base = base;
                puts.push(put(&catalog, definition, artifact.to_document()?)?);
            }
        }
        if puts.is_empty() {
            return Ok(());
        }
        match apply(cluster, &catalog, puts).await {
            Err(_) if cluster.catalog().definitions_version != catalog.definitions_version => {}
            outcome => outcome?,
        }
    }
}

/// Drops the copies that the masters keep of the documents of `before`. A rollback must take back the user's last change instead.
async fn forget_undo(cluster: &Cluster, before: &Catalog) -> Result<()> {
    let (catalog, environment) = (cluster.catalog(), format!("{UNDO}{}", before.definitions_version + 1));
    let kept: Vec<_> = catalog.retired.values().filter(|retired| retired.environment() == environment).collect();
    let is_copy = |retired: &&Arc<Definition>| {
        let name = split(&retired.name).1;
        catalog.definition(&name).is_some_and(|now| (now.table, &now.fingerprint) == (retired.table, &retired.fingerprint))
            && before.definition(&name).is_some_and(|old| old.document == retired.document)
    };
    if kept.is_empty() || !kept.iter().all(is_copy) {
        return Ok(());
    }
    match cluster.submit(Command::DropEnvironment { environment }).await {
        Err(e) if e.kind != ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}
