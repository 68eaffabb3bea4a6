//! The graph index: the derived tables that one environment sees, the tables that they read, connectors, and the edges between them.

use common::{Error, Result};
use protocol::catalog::{Catalog, Definition};
use protocol::connectors::{Connector, ConnectorKind};
use protocol::environment::{name_in, split};
use serde::Deserialize;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// The fields of a compiled definition that the graph needs.
#[derive(Debug, Default, Deserialize, Hash)]
#[serde(default)]
pub struct Summary {
    /// The definition's file, relative to its project.
    pub file: String,
    /// The owner from the definition.
    pub owner: Option<String>,
    /// Labels.
    pub tags: Vec<String>,
    /// Includes the tables behind its views.
    inputs: Vec<Named>,
    /// Includes the views behind its views.
    views: Vec<String>,
}

impl Summary {
    fn dependencies(&self) -> impl Iterator<Item = &str> {
        self.inputs.iter().map(|input| input.name.as_str()).chain(self.views.iter().map(String::as_str))
    }
}

#[derive(Debug, Deserialize, Hash)]
struct Named {
    name: String,
}

/// The summary of each applied definition, by table name.
#[derive(Default)]
pub struct Summaries(HashMap<String, (Arc<Definition>, Arc<Summary>)>);

impl Summaries {
    /// Parses the documents that changed. A document that does not parse has no inputs; its runner reports it as broken.
    pub fn update(&mut self, catalog: &Catalog) {
        let mut previous = std::mem::take(&mut self.0);
        for definition in catalog.definitions.values() {
            let summary = match previous.remove(&definition.name) {
                Some((old, summary)) if Arc::ptr_eq(&old, definition) || old.document == definition.document => summary,
                _ => Arc::new(serde_json::from_str::<Summary>(&definition.document).unwrap_or_default()),
            };
            self.0.insert(definition.name.clone(), (definition.clone(), summary));
        }
    }
}

/// A table or a connector in a [`Graph`].
#[derive(Debug, Hash)]
pub struct Node {
    /// The name that definitions use, without an environment.
    pub name: String,
    /// The table that the name means in the graph's environment.
    pub table: String,
    /// The table's description.
    pub description: Option<String>,
    /// `None` for a raw table, a seed or a connector.
    pub summary: Option<Arc<Summary>>,
    /// Whether it is a view.
    pub view: bool,
    /// Whether it is a connector. Both of its names are then `kind/name`.
    pub connector: bool,
    /// The nodes that it reads, except those that it reaches through a view.
    pub inputs: Vec<usize>,
    /// The nodes that read it.
    pub readers: Vec<usize>,
}

/// The tables that one environment sees: its own, and production's for all other names.
#[derive(Debug)]
pub struct Graph {
    /// A hash of the environment and the nodes.
    pub version: String,
    /// Ordered by name.
    pub nodes: Vec<Node>,
}

impl Graph {
    /// Indexes an environment; `""` is production.
    ///
    /// # Errors
    /// `NotFound` for an environment without tables.
    pub fn new(catalog: &Catalog, summaries: &Summaries, environment: &str) -> Result<Self> {
        if !environment.is_empty() && !catalog.tables.iter().any(|table| protocol::environment::of(&table.name) == environment) {
            return Err(Error::not_found(format!(
                "environment '{environment}' has no tables: `stele derived env list` lists environments"
            )));
        }
        let mut tables: BTreeMap<String, Option<&Arc<Summary>>> = BTreeMap::new();
        for (table, (_, summary)) in &summaries.0 {
            let (own, name) = split(table);
            if own == environment || (own.is_empty() && catalog.table(&name_in(environment, &name)).is_none()) {
                tables.insert(name, Some(summary));
                for input in summary.dependencies() {
                    tables.entry(input.to_owned()).or_insert(None);
                }
            }
        }
        let links = connector_links(catalog, environment);
        for name in links.iter().flat_map(|link| [&link.connector, &link.table]) {
            tables.entry(name.clone()).or_insert(None);
        }
        let positions: HashMap<&str, usize> = tables.keys().enumerate().map(|(at, name)| (name.as_str(), at)).collect();
        let mut nodes = Vec::with_capacity(tables.len());
        for (name, summary) in &tables {
            let table = catalog.resolve(environment, name);
            let inputs = summary.map(|summary| direct_inputs(summary, &tables)).unwrap_or_default();
            nodes.push(Node {
                name: name.clone(),
                table: table.map_or_else(|| name.clone(), |table| table.name.clone()),
                description: table.and_then(|table| table.spec.description.clone()),
                summary: summary.map(Arc::clone),
                view: table.is_some_and(|table| table.spec.is_view()),
                connector: false,
                inputs: inputs.into_iter().filter_map(|input| positions.get(input).copied()).collect(),
                readers: Vec::new(),
            });
        }
        for link in &links {
            let (connector, table) = (positions[link.connector.as_str()], positions[link.table.as_str()]);
            nodes[connector].connector = true;
            match link.kind {
                ConnectorKind::Source => nodes[table].inputs.push(connector),
                ConnectorKind::Export => nodes[connector].inputs.push(table),
            }
        }
        let edges: Vec<(usize, usize)> =
            nodes.iter().enumerate().flat_map(|(reader, node)| node.inputs.iter().map(move |input| (*input, reader))).collect();
        for (input, reader) in edges {
            nodes[input].readers.push(reader);
        }
        let mut hasher = DefaultHasher::new();
        (environment, &nodes).hash(&mut hasher);
        Ok(Self { version: format!("{:016x}", hasher.finish()), nodes })
    }

    /// The node of a connector, or of a table named with or without its environment.
    pub fn find(&self, table: &str) -> Option<usize> {
        let named = |name: &str| self.nodes.binary_search_by(|node| node.name.as_str().cmp(name)).ok();
        named(table).or_else(|| named(&split(table).1))
    }

    /// The names of the tables among some nodes.
    pub fn tables(&self, nodes: &[usize]) -> Vec<&str> {
        nodes.iter().map(|at| &self.nodes[*at]).filter(|node| !node.connector).map(|node| node.table.as_str()).collect()
    }

    /// A node and the nodes up to `depth` edges downstream of it, or upstream (breadth-first search).
    pub fn reached(&self, start: usize, downstream: bool, depth: usize) -> Vec<usize> {
        let mut seen = HashSet::from([start]);
        let mut found = vec![(start, 0_usize)];
        let mut next = 0_usize;
        while let Some(&(at, distance)) = found.get(next).filter(|(_, distance)| *distance < depth) {
            let neighbours = if downstream { &self.nodes[at].readers } else { &self.nodes[at].inputs };
            found.extend(neighbours.iter().filter(|other| seen.insert(**other)).map(|other| (*other, distance + 1)));
            next += 1;
        }
        found.into_iter().map(|(at, _)| at).collect()
    }
}

/// The edge between a connector and one of its tables.
struct ConnectorLink {
    kind: ConnectorKind,
    connector: String,
    table: String,
}

/// Connectors belong to production, so a table that the environment replaces has none.
fn connector_links(catalog: &Catalog, environment: &str) -> Vec<ConnectorLink> {
    let is_seen = |name: &String| catalog.resolve(environment, name).is_some_and(|table| table.name == *name);
    let mut links = Vec::new();
    for Connector { id, tables, .. } in Connector::all(catalog) {
        let seen = tables.into_iter().map(|link| link.table).filter(is_seen);
        links.extend(seen.map(|table| ConnectorLink { kind: id.kind, connector: id.to_string(), table }));
    }
    links
}

/// The dependencies of a definition that none of its views has too.
fn direct_inputs<'s>(summary: &'s Summary, tables: &BTreeMap<String, Option<&Arc<Summary>>>) -> Vec<&'s str> {
    let mut behind_views: HashSet<&str> = HashSet::new();
    for name in &summary.views {
        if let Some(Some(view)) = tables.get(name) {
            behind_views.extend(view.dependencies());
        }
    }
    summary.dependencies().filter(|name| !behind_views.contains(*name)).collect()
}
