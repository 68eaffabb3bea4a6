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

use super::Migration;
use super::documents::{self, BATCH};
use cluster_client::Cluster;
use common::{Error, Result};
use derived::Artifact;
use derived::artifact::{FORMAT, REVISION};
use protocol::catalog::table_state::{SourceFreshness, freshness_key};
use protocol::catalog::{Catalog, Definition, RecordWrite};
use protocol::environment::NEXT;
use protocol::rpc::master::{Command, PutDefinition};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) const MIGRATION: Migration =
    Migration { name: "SQL semantics", is_needed: |catalog| pending(catalog).next().is_some(), run: |cluster| Box::pin(run(cluster)) };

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

async fn run(cluster: &Cluster) -> Result<()> {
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
        documents::replace(cluster, &catalog, put).await?;
    }
}

/// The next batch. It is planned on a thread whose stack fits any deployed SQL.
async fn migrated(catalog: Arc<Catalog>) -> Result<Vec<PutDefinition>> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let one = |catalog: &Catalog, definition: &Definition| {
        documents::put(catalog, definition, artifact::migrated(catalog, definition)?.to_document()?)
    };
    let work = move || drop(sender.send(pending(&catalog).take(BATCH).map(|definition| one(&catalog, definition)).collect()));
    let thread = std::thread::Builder::new().stack_size(sql_dialect::parse::STACK_BYTES).spawn(work);
    thread.map_err(|e| Error::internal(format!("cannot start a planning thread: {e}")))?;
    receiver.await.map_err(|_| Error::internal("the planning thread failed"))?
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
