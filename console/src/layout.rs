//! Layered graph drawing (Sugiyama): a directed graph goes in, and a position for each node comes out. Edges point to the right.
//!
//! Each connected component is drawn by itself, and the components are then packed:
//!
//! - `layering` breaks cycles and assigns nodes to layers.
//! - `ordering` orders each layer to reduce crossings (barycenter heuristic).
//! - `coordinates` moves nodes towards their neighbours.
//!
//! The result depends only on the input. The time is O(m log m) for m nodes and edges, and nothing is recursive.

mod coordinates;
mod layering;
mod ordering;
#[cfg(test)]
mod tests;

use layering::Layered;

/// The least vertical distance between two nodes of a column, in the unit of [`Placement::y`].
pub const ROW: u32 = 8;
/// Layers and stacks of components wrap at this many rows, or more in a large graph.
const MIN_WRAP_ROWS: usize = 24;
/// A graph with more nodes gets fewer optimisation passes.
const SMALL_GRAPH_NODES: usize = 1_000;

/// Where a node is drawn.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The column, from 0.
    pub x: u32,
    /// The vertical position of the centre, from 0. See [`ROW`].
    pub y: u32,
    /// The vertical positions at which the node's long edges cross the columns `x + 1`, `x + 2` and so on, clear of other nodes.
    /// Empty if the component is too dense or too wide for that: its edges are drawn directly.
    pub lane: Vec<u32>,
}

/// A connected component, with edges between indexes of `nodes`.
#[derive(Default)]
struct Component {
    nodes: Vec<usize>,
    edges: Vec<(usize, usize)>,
}

/// Places the nodes `0..nodes`. Self references, repeated edges and edges to unknown nodes are ignored.
///
/// At least one edge of each cycle points to the left.
#[must_use]
pub fn layout(nodes: usize, edges: &[(usize, usize)]) -> Vec<Placement> {
    let thorough = nodes <= SMALL_GRAPH_NODES;
    let max_height = wrap_rows(nodes) as u32 * ROW;
    let mut placements = vec![Placement::default(); nodes];
    // Components are stacked, the largest first. A full stack is continued to its right.
    let (mut left, mut top, mut stack_width) = (0_u32, 0_u32, 0_u32);
    for component in components(nodes, edges) {
        let drawn = draw(&component, thorough);
        let width = drawn.iter().map(|p| p.x + 1).max().unwrap_or(0);
        let height = drawn.iter().flat_map(|p| p.lane.iter().chain([&p.y])).max().map_or(0, |y| y + ROW);
        if top > 0 && top + height > max_height {
            (left, top, stack_width) = (left + stack_width, 0, 0);
        }
        for (node, p) in component.nodes.iter().zip(drawn) {
            placements[*node] = Placement { x: left + p.x, y: top + p.y, lane: p.lane.iter().map(|y| top + y).collect() };
        }
        top += height + ROW / 2;
        stack_width = stack_width.max(width);
    }
    placements
}

/// The number of rows that makes a drawing of this many nodes roughly as wide as a screen is, relative to its height.
fn wrap_rows(nodes: usize) -> usize {
    (2 * nodes.isqrt()).max(MIN_WRAP_ROWS)
}

/// Places one component, starting at the origin.
fn draw(component: &Component, thorough: bool) -> Vec<Placement> {
    let nodes = component.nodes.len();
    if nodes == 1 {
        return vec![Placement::default()];
    }
    let mut graph = Layered::new(nodes, &component.edges, wrap_rows(nodes));
    ordering::reduce_crossings(&mut graph, thorough);
    let columns = wrap(&graph.layers, if graph.proper { usize::MAX } else { wrap_rows(nodes) });
    let y = coordinates::assign(&graph, &columns, thorough);
    let mut placements = vec![Placement::default(); nodes];
    for (x, column) in columns.iter().enumerate() {
        for &node in column.iter().filter(|vertex| **vertex < nodes) {
            placements[node] = Placement { x: x as u32, y: y[node], lane: y[graph.lanes[node].clone()].to_vec() };
        }
    }
    placements
}

/// Deals each layer that is taller than `rows` into several columns. Vertices that were adjacent stay at a similar height.
fn wrap(layers: &[Vec<usize>], rows: usize) -> Vec<Vec<usize>> {
    let mut columns = Vec::new();
    for layer in layers {
        let parts = layer.len().div_ceil(rows);
        for part in 0..parts {
            columns.push(layer.iter().copied().skip(part).step_by(parts).collect());
        }
    }
    columns
}

/// The connected components, the largest first (union-find).
fn components(nodes: usize, edges: &[(usize, usize)]) -> Vec<Component> {
    fn root(parent: &mut [usize], mut node: usize) -> usize {
        while parent[node] != node {
            parent[node] = parent[parent[node]];
            node = parent[node];
        }
        node
    }
    let mut edges: Vec<(usize, usize)> = edges.iter().copied().filter(|&(a, b)| a != b && a < nodes && b < nodes).collect();
    edges.sort_unstable();
    edges.dedup();
    let mut parent: Vec<usize> = (0..nodes).collect();
    for &(a, b) in &edges {
        let (a, b) = (root(&mut parent, a), root(&mut parent, b));
        parent[a.max(b)] = a.min(b);
    }
    let mut found: Vec<Component> = (0..nodes).map(|_| Component::default()).collect();
    let mut local = Vec::with_capacity(nodes);
    for node in 0..nodes {
        let component = &mut found[root(&mut parent, node)];
        local.push(component.nodes.len());
        component.nodes.push(node);
    }
    for (a, b) in edges {
        found[root(&mut parent, a)].edges.push((local[a], local[b]));
    }
    found.retain(|component| !component.nodes.is_empty());
    found.sort_by_key(|component| std::cmp::Reverse(component.nodes.len()));
    found
}
