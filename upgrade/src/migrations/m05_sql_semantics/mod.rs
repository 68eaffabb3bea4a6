//! Moves deployed definitions to the present SQL, and gives each the hash of its structure.
//!
//! | Definition | Origin | Outcome |
//! |---|---|---|
//! | SQL version 1 | Release 0.1.0, or `sql_version: 1` up to 0.4.0 | It goes on if its result cannot differ. Otherwise it waits for an apply. |
//! | Revision 0 | Release 0.2.0, which computed some constructs wrongly | The same |
//! | No `structure` | Releases up to 0.3.0 | It goes on. |
//!
//! No fingerprint changes, so no table is recomputed. A waiting definition keeps its version, under which a runner of 0.4.0 goes on.
//! A retired definition is migrated when a rollback brings it back.
//!
//! - `artifact` rewrites one definition.
//! - `allow_list` has the SQL whose meaning has never changed.

mod allow_list;
mod artifact;
#[cfg(test)]
mod tests;

use super::{Context, Migration};
use cluster_client::Cluster;
use common::schema::TableSpec;
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use derived::Artifact;
use derived::artifact::{FORMAT, REVISION};
use protocol::catalog::table_state::{SourceFreshness, freshness_key};
use protocol::catalog::{Catalog, Definition, RecordWrite};
use protocol::environment::{NEXT, UNDO, split};
use protocol::rpc::master::{Command, PutDefinition};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) const MIGRATION: Migration =
    Migration { name: "SQL semantics", is_needed: |catalog| pending(catalog).next().is_some(), run: |context| Box::pin(run(context)) };

/// The definitions of one command, whose size the masters limit.
const BATCH: usize = 64;

/// The fields of a document that tell whether it is migrated.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Head {
    format: u32,
    revision: u32,
    sql_version: u8,
    structure: Option<IgnoredAny>,
    difference: Option<IgnoredAny>,
}

fn pending(catalog: &Catalog) -> impl Iterator<Item = &Definition> {
    let is_old = |head: Head| {
        let is_present = head.revision >= REVISION && head.sql_version == sql_dialect::SQL_VERSION && head.structure.is_some();
        head.format <= FORMAT && !is_present && head.difference.is_none()
    };
    // A document that does not decode cannot run, and an apply replaces it.
    let is_pending = move |document: &str| serde_json::from_str(document).is_ok_and(is_old) && Artifact::from_document(document).is_ok();
    catalog.definitions.values().map(Arc::as_ref).filter(move |definition| is_pending(&definition.document))
}

async fn run(Context { cluster, .. }: &Context) -> Result<()> {
    loop {
        let catalog = cluster.catalog();
        let put = migrated(catalog.clone()).await?;
        if put.is_empty() {
            return Ok(());
        }
        let writes = freshness_writes(&catalog)?;
        if !writes.is_empty() {
            cluster.submit(Command::write_records(writes)).await?;
        }
        replace(cluster, &catalog, put).await?;
        let rebased = rebase_environments(cluster, last_apply(&catalog)).await;
        forget_undo(cluster, &catalog).await.and(rebased)?;
    }
}

/// The next batch. It is planned on a thread whose stack fits any deployed SQL.
async fn migrated(catalog: Arc<Catalog>) -> Result<Vec<PutDefinition>> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let one = |catalog: &Catalog, definition: &Definition| put(catalog, definition, &artifact::migrated(catalog, definition)?);
    let work = move || drop(sender.send(pending(&catalog).take(BATCH).map(|definition| one(&catalog, definition)).collect()));
    let thread = std::thread::Builder::new().stack_size(sql_dialect::parse::STACK_BYTES).spawn(work);
    thread.map_err(|e| Error::internal(format!("cannot start a planning thread: {e}")))?;
    receiver.await.map_err(|_| Error::internal("the planning thread failed"))?
}

/// Replaces only the document: the table, the fingerprint and the inputs stay.
fn put(catalog: &Catalog, definition: &Definition, artifact: &Artifact) -> Result<PutDefinition> {
    let table = catalog.table_by_id(definition.table).ok_or_else(|| Error::internal(format!("'{}' has no table", definition.name)))?;
    Ok(PutDefinition {
        environment: definition.environment().to_owned(),
        spec: TableSpec { name: split(&definition.name).1, ..table.spec.clone() },
        document: artifact.to_document()?,
        fingerprint: definition.fingerprint.clone(),
        inputs: artifact.inputs.iter().map(|input| input.name.clone()).collect(),
        renamed_from: None,
        cloned: false,
        widens: false,
        anew: false,
    })
}

async fn replace(cluster: &Cluster, catalog: &Catalog, put: Vec<PutDefinition>) -> Result<()> {
    let base = Some(catalog.definitions_version);
    cluster.submit(Command::ApplyDefinitions { sources: Vec::new(), put, remove: Vec::new(), base, seeds: String::new() }).await.map(drop)
}

/// Releases up to 0.2.0 stored the `freshness` of a source only in the definitions of its readers.
fn freshness_writes(catalog: &Catalog) -> Result<Vec<RecordWrite>> {
    let readers = pending(catalog).filter(|definition| ["", NEXT].contains(&definition.environment()));
    let readers = readers.filter_map(|reader| Artifact::from_document(&reader.document).ok()).filter(|reader| reader.revision == 0);
    let inputs = readers.flat_map(|reader| reader.inputs).filter(|input| !input.derived);
    let declared: BTreeMap<_, _> =
        inputs.filter_map(|input| Some((freshness_key(catalog.table(&input.name)?.id), input.freshness?))).collect();
    let missing = declared.into_iter().filter(|(key, _)| catalog.record(key).is_none());
    missing.map(|(key, freshness)| Ok(RecordWrite::put(key, &SourceFreshness { freshness, owner: None })?.if_version(0))).collect()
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
                puts.push(put(&catalog, definition, &artifact)?);
            }
        }
        if puts.is_empty() {
            return Ok(());
        }
        match replace(cluster, &catalog, puts).await {
            Err(_) if cluster.catalog().definitions_version != catalog.definitions_version => {}
            outcome => outcome?,
        }
    }
}

/// Drops the copies that the masters keep of the documents of `before`. A rollback must take back the user's last change instead.
async fn forget_undo(cluster: &Cluster, before: &Catalog) -> Result<()> {
    let (catalog, environment) = (cluster.catalog(), format!("{UNDO}{}", before.definitions_version + 1));
    let kept: Vec<_> = catalog.retired.values().filter(|retired| retired.environment() == environment).collect();
    let replaced: Vec<_> = pending(before).take(BATCH).map(|old| &old.document).collect();
    let is_copy = |retired: &&Arc<Definition>| {
        let serving = catalog.definition(&split(&retired.name).1);
        serving.is_some_and(|now| (now.table, &now.fingerprint) == (retired.table, &retired.fingerprint))
            && replaced.contains(&&retired.document)
    };
    if kept.is_empty() || !kept.iter().all(is_copy) {
        return Ok(());
    }
    match cluster.submit(Command::DropEnvironment { environment }).await {
        Err(e) if e.kind != ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}
