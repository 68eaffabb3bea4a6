//! The dependency graph (DAG) of derived tables: the catalog goes in, and the responses of the console's graph pages come out.
//!
//! - [`DagCache`] keeps the parsed definitions, the graphs of environments and their drawings.
//! - `graph` indexes the tables that one environment sees.
//! - `drawing` selects a part of a graph and lays it out.
//! - `states` combines the runner's states with the catalog.
//! - `details` describes one table, and `timeline` its windows.

pub(crate) mod details;
pub(crate) mod drawing;
pub(crate) mod graph;
pub(crate) mod states;
#[cfg(test)]
mod tests;
pub(crate) mod timeline;

use bytes::Bytes;
use cluster_client::Cluster;
use common::{Error, Result};
use drawing::Scope;
use graph::{Graph, Summaries};
use protocol::catalog::Catalog;
use protocol::connectors::DEFINITIONS;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use tokio::sync::Mutex;

/// The number of environments whose graphs are cached.
const MAX_GRAPHS: usize = 8;
/// The number of cached drawings.
const MAX_DRAWINGS: usize = 8;

/// Caches the graphs of derived tables and their drawings.
///
/// Both are built on a blocking thread, which holds the lock. Concurrent requests therefore share one build, and a build is kept
/// even if its request is cancelled.
#[derive(Default)]
pub struct DagCache {
    index: Arc<Mutex<Index>>,
    /// Serialized responses, the oldest first.
    drawings: Arc<Mutex<VecDeque<(DrawingKey, Bytes)>>>,
}

/// The version of a graph, and the part that is drawn.
type DrawingKey = (String, Scope);

/// The graphs of one catalog.
#[derive(Default)]
struct Index {
    catalog: Option<Arc<Catalog>>,
    summaries: Summaries,
    graphs: HashMap<String, Arc<Graph>>,
}

impl Index {
    /// Whether the index was built from the same tables, definitions and connectors. Runs change the catalog, but not these parts.
    fn is_current(&self, catalog: &Catalog) -> bool {
        let same = |own: &Arc<Catalog>| {
            own.version == catalog.version
                || (own.tables.is_same(&catalog.tables)
                    && own.definitions.ptr_eq(&catalog.definitions)
                    && connectors(own).eq(connectors(catalog)))
        };
        self.catalog.as_ref().is_some_and(same)
    }

    fn build(&mut self, catalog: &Arc<Catalog>, environment: &str) -> Result<Arc<Graph>> {
        if !self.is_current(catalog) {
            self.summaries.update(catalog);
            self.graphs.clear();
            self.catalog = Some(catalog.clone());
        }
        let graph = Arc::new(Graph::new(catalog, &self.summaries, environment)?);
        if self.graphs.len() >= MAX_GRAPHS {
            self.graphs.clear();
        }
        self.graphs.insert(environment.to_owned(), graph.clone());
        Ok(graph)
    }
}

/// The key and the version of each connector's definition.
fn connectors(catalog: &Catalog) -> impl Iterator<Item = (&str, u64)> {
    catalog.records_under(DEFINITIONS).map(|record| (record.key.as_str(), record.version))
}

impl DagCache {
    /// The current graph of an environment; `""` is production.
    ///
    /// # Errors
    /// `NotFound` for an environment without tables.
    pub(crate) async fn graph(&self, cluster: &Cluster, environment: &str) -> Result<Arc<Graph>> {
        let mut index = self.index.clone().lock_owned().await;
        let catalog = cluster.catalog();
        if let Some(graph) = index.graphs.get(environment).filter(|_| index.is_current(&catalog)) {
            return Ok(graph.clone());
        }
        let environment = environment.to_owned();
        blocking(move || index.build(&catalog, &environment)).await
    }

    /// A part of a graph with its layout, as JSON.
    ///
    /// # Errors
    /// As [`drawing::draw`].
    pub(crate) async fn drawing(&self, graph: Arc<Graph>, scope: Scope) -> Result<Bytes> {
        let key = (graph.version.clone(), scope);
        let mut drawings = self.drawings.clone().lock_owned().await;
        if let Some((_, json)) = drawings.iter().find(|(cached, _)| *cached == key) {
            return Ok(json.clone());
        }
        blocking(move || {
            let json = to_json(&drawing::draw(&graph, &key.1)?)?;
            if drawings.len() >= MAX_DRAWINGS {
                drawings.pop_front();
            }
            drawings.push_back((key, json.clone()));
            Ok(json)
        })
        .await
    }
}

/// Runs work that grows with the number of tables on a blocking thread.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|e| Error::internal(format!("cannot process the graph of derived tables: {e}")))?
}

/// Serializes a response.
pub(crate) fn to_json(response: &impl serde::Serialize) -> Result<Bytes> {
    serde_json::to_vec(response).map(Bytes::from).map_err(|e| Error::internal(format!("cannot serialize the response: {e}")))
}
