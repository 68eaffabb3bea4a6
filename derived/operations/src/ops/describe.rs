//! Introspection of applied definitions: explanation, rendered SQL and lineage.

use super::commands::find;
use crate::deploy::preview::queries;
use cluster_client::Cluster;
use common::schema::Table;
use common::{Error, Result};
use derived::artifact::ancestry::{self, Ancestry, Edges};
use derived::artifact::explain::{Refreshing, explain_json};
use derived::artifact::{Artifact, DeltaSupport, RefreshStatus};
use derived::compile::delta_support;
use protocol::catalog::Catalog;
use protocol::connectors::Connector;
use protocol::environment::split;
use protocol::environment::{NEXT, name_in};
use runner::execute::key_layout;
use serde::Serialize;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// How long an explanation waits for the one part that the catalog lacks.
const LAYOUT_TIMEOUT: Duration = Duration::from_secs(2);

/// The SQL of a definition as it runs.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Rendered {
    /// `dataset.name`.
    pub name: String,
    /// One, or one a window for a table that is the union of its windows.
    pub queries: Vec<String>,
}

/// What a table reads per window, what it waits for, and how its rows get in. With `plans`, its SQL is planned to tell whether it has deltas.
///
/// # Errors
/// `NotFound`, with the names that come close.
pub async fn explain(cluster: &Arc<Cluster>, name: &str, plans: bool) -> Result<Value> {
    let (artifact, catalog) = (applied(cluster, name)?, cluster.catalog());
    let delta = catalog.published(find(cluster, name)?.table).and_then(|published| published.delta.clone());
    let inputs: Vec<_> = artifact.inputs.iter().filter_map(|input| Some(Table::clone(catalog.table(&input.name)?))).collect();
    let inferred_key = if plans { inferred_key(cluster, name).await.unwrap_or_default() } else { Vec::new() };
    let explain = move || {
        let support = match (artifact.delta_obstacle(&inputs), &delta) {
            (Some(why), _) => DeltaSupport::Impossible(why),
            (None, Some(delta)) if delta.stamp != 0 => DeltaSupport::Possible(delta.lookups.clone()),
            // SQL that does not resolve any more fails in its runs.
            (None, _) if plans => delta_support(&query::session_without_tables, &artifact, &inputs).unwrap_or_default(),
            (None, _) => DeltaSupport::Unknown,
        };
        explain_json(
            &artifact,
            &Refreshing { support, status: delta.map(|delta| RefreshStatus { inferred_key, ..RefreshStatus::of(&catalog, &delta) }) },
        )
    };
    tokio::task::spawn_blocking(explain).await.map_err(|e| Error::internal(format!("cannot explain '{name}': {e}")))
}

/// Why the newest definition of a table that has inputs can have no deltas.
pub async fn why_no_deltas(cluster: &Cluster, name: &str) -> Option<String> {
    let (artifact, catalog) = (applied(cluster, &name_in(NEXT, name)).or_else(|_| applied(cluster, name)).ok()?, cluster.catalog());
    artifact.inputs.first()?;
    let inputs: Vec<_> = artifact.inputs.iter().filter_map(|input| Some(Table::clone(catalog.table(&input.name)?))).collect();
    let support = tokio::task::spawn_blocking(move || delta_support(&query::session_without_tables, &artifact, &inputs)).await;
    if let Ok(Ok(DeltaSupport::Impossible(why))) = support { Some(why) } else { None }
}

/// `None` if its tablet does not answer in time.
async fn inferred_key(cluster: &Arc<Cluster>, name: &str) -> Option<Vec<String>> {
    let table = cluster.table(name).ok()?;
    cluster.catalog().published(table.id)?;
    tokio::time::timeout(LAYOUT_TIMEOUT, key_layout::inferred_key(cluster, &table)).await.ok()?.ok()
}

/// A table's SQL; with `window`, the queries that compute these windows.
///
/// # Errors
/// `NotFound`; `InvalidArgument` for windows that it does not have, or too many.
pub fn render(cluster: &Cluster, name: &str, window: Option<&str>) -> Result<Rendered> {
    let artifact = applied(cluster, name)?;
    let queries = match window {
        None => vec![artifact.sql],
        Some(_) => queries(&artifact, window, cluster.clock().now())?.into_iter().map(|q| q.sql).collect(),
    };
    Ok(Rendered { name: name.to_owned(), queries })
}

/// What a table or one of its columns comes from, or with `down` what comes from it. Tables are called as definitions call them, and
/// are those that the table's environment sees. Only the definitions of `related` are read: the table, and all tables in that direction.
///
/// # Errors
/// `NotFound` for the column.
pub fn lineage(catalog: &Catalog, table: &Table, related: &[&str], column: Option<&str>, down: bool) -> Result<Ancestry> {
    let plain = split(&table.name).1;
    let definitions = related.iter().filter_map(|name| catalog.definition(name));
    let artifacts = definitions.map(|definition| Artifact::from_document(&definition.document)).collect::<Result<Vec<_>>>()?;
    let (edges, root): (Edges, String) = match column {
        Some(column) => (ancestry::columns(artifacts.iter()), ancestry::column(&plain, Some(table), column)?),
        None => (artifacts.into_iter().map(|a| (a.name, a.inputs.into_iter().map(|i| i.name).collect())).collect(), plain),
    };
    Ok(Ancestry::of(&ancestry::with_connectors(edges, Connector::all(catalog)), &root, !down, down))
}

/// A definition with the tables that it finds in its environment.
pub(super) fn applied(cluster: &Cluster, name: &str) -> Result<Artifact> {
    let (definition, catalog) = (find(cluster, name)?, cluster.catalog());
    let found = |input: &str| catalog.resolve(definition.environment(), input).map_or_else(|| input.to_owned(), |t| t.name.clone());
    Artifact::from_document(&definition.document)?.placed(name, found)
}
