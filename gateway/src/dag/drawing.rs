//! Graph drawing: selects a part of a graph and lays it out, as the response of `GET /v1/dag`.

use super::graph::{Graph, Node};
use admin_console::layout::{ROW, layout};
use common::{Error, Result};
use derived::project::select::{Item, Selection};
use serde::Serialize;
use utoipa::ToSchema;

/// Descriptions are cut to this many characters.
const MAX_DESCRIPTION_CHARS: usize = 200;

/// The part of a graph to draw. A table must meet both conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    /// A selection in the syntax of `--select`.
    pub select: Option<String>,
    /// A table, and the number of edges to follow upstream and downstream from it.
    pub around: Option<(String, usize)>,
}

/// The graph of derived tables, laid out from left to right.
#[derive(Debug, Serialize, ToSchema)]
pub struct DagDrawing {
    /// An opaque value that changes when the environment's graph does.
    pub version: String,
    /// The number of tables and connectors in the environment's graph, selected or not.
    pub total: usize,
    /// The least difference in `y` between two nodes of a column.
    pub row: u32,
    /// The selected tables, ordered by name.
    pub nodes: Vec<DagNode>,
}

/// A table or a connector in the graph. Optional fields are left out when they are empty.
#[derive(Debug, Serialize, ToSchema)]
pub struct DagNode {
    /// The table's name, including its environment. For a connector, `source/NAME` or `export/NAME`.
    pub table: String,
    /// Whether a definition makes the table. Otherwise it is a raw table, a seed or a connector.
    pub derived: bool,
    /// Whether it is a view, which stores no rows.
    pub view: bool,
    /// True for a connector.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connector: Option<bool>,
    /// The column, from 0.
    pub x: u32,
    /// The vertical position, from 0.
    pub y: u32,
    /// The selected tables that it reads, as indexes into `nodes`. Those that it reaches through a view are left out.
    pub inputs: Vec<usize>,
    /// The `y` at which its outgoing edges cross the columns after `x`. Longer edges continue directly.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lane: Option<Vec<u32>>,
    /// The first 200 characters of the description.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The owner from the definition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The tags from the definition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tags: Option<Vec<String>>,
}

/// Lays out a part of a graph.
///
/// # Errors
/// `InvalidArgument` for a selection that is malformed or matches nothing; `NotFound` for an unknown table in `around`.
pub fn draw(graph: &Graph, scope: &Scope) -> Result<DagDrawing> {
    let shown = shown(graph, scope)?;
    let mut position = vec![None; graph.nodes.len()];
    for (at, node) in shown.iter().enumerate() {
        position[*node] = Some(at);
    }
    let inputs: Vec<Vec<usize>> =
        shown.iter().map(|node| graph.nodes[*node].inputs.iter().filter_map(|input| position[*input]).collect()).collect();
    let edges: Vec<(usize, usize)> =
        inputs.iter().enumerate().flat_map(|(reader, inputs)| inputs.iter().map(move |input| (*input, reader))).collect();
    let mut nodes = Vec::with_capacity(shown.len());
    for ((node, inputs), placed) in shown.iter().zip(inputs).zip(layout(shown.len(), &edges)) {
        let node = &graph.nodes[*node];
        nodes.push(DagNode {
            table: node.table.clone(),
            derived: node.summary.is_some(),
            view: node.view,
            connector: node.connector.then_some(true),
            x: placed.x,
            y: placed.y,
            inputs,
            lane: Some(placed.lane).filter(|lane| !lane.is_empty()),
            description: node.description.as_ref().map(|text| text.chars().take(MAX_DESCRIPTION_CHARS).collect()),
            owner: node.summary.as_ref().and_then(|summary| summary.owner.clone()),
            tags: node.summary.as_ref().map(|summary| summary.tags.clone()).filter(|tags| !tags.is_empty()),
        });
    }
    Ok(DagDrawing { version: graph.version.clone(), total: graph.nodes.len(), row: ROW, nodes })
}

/// The nodes in the scope, in order.
fn shown(graph: &Graph, scope: &Scope) -> Result<Vec<usize>> {
    let mut shown: Vec<usize> = match &scope.around {
        None => (0..graph.nodes.len()).collect(),
        Some((table, depth)) => {
            let unknown = || Error::not_found(format!("around: no definition makes or reads a table '{table}'"));
            let centre = graph.find(table).ok_or_else(unknown)?;
            [false, true].into_iter().flat_map(|downstream| graph.reached(centre, downstream, *depth)).collect()
        }
    };
    shown.sort_unstable();
    shown.dedup();
    if let Some(select) = &scope.select {
        let invalid = |e: String| Error::invalid(format!("select: {e}"));
        let selection = Selection::parse(select).map_err(invalid)?;
        let items: Vec<Item> = graph.nodes.iter().map(|node| item(graph, node)).collect();
        let chosen = selection.choose(&items, None).map_err(invalid)?;
        shown.retain(|node| chosen.contains(&graph.nodes[*node].name));
    }
    Ok(shown)
}

fn item(graph: &Graph, node: &Node) -> Item {
    let inputs = node.inputs.iter().map(|input| graph.nodes[*input].name.clone()).collect();
    let item = Item { name: node.name.clone(), inputs, ..Item::default() };
    match &node.summary {
        Some(summary) => Item { file: summary.file.clone(), owner: summary.owner.clone(), tags: summary.tags.clone(), ..item },
        None => item,
    }
}
