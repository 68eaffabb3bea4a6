//! Layer assignment: a connected graph goes in, and layers come out in which every edge points to a later layer.

use std::ops::Range;

/// A component has lanes if they need at most this many dummy vertices per node.
const MAX_DUMMIES_PER_NODE: usize = 6;

/// A layered graph. Its vertices are the nodes, followed by the dummy vertices that carry long edges across layers.
pub(super) struct Layered {
    /// The number of nodes.
    pub nodes: usize,
    /// The vertices of each layer, from top to bottom.
    pub layers: Vec<Vec<usize>>,
    /// Of each vertex.
    pub predecessors: Vec<Vec<usize>>,
    /// Of each vertex.
    pub successors: Vec<Vec<usize>>,
    /// The dummy vertices of each node, from left to right. All long edges of the node share them.
    pub lanes: Vec<Range<usize>>,
    /// Whether every edge joins adjacent layers. Otherwise there are no dummy vertices.
    pub proper: bool,
}

impl Layered {
    /// Assigns layers. A graph with a layer of more than `max_rows` nodes gets no dummy vertices, because that layer will wrap.
    pub fn new(nodes: usize, edges: &[(usize, usize)], max_rows: usize) -> Self {
        let order = topological_order(nodes, edges);
        let successors = acyclic_successors(&order, edges);
        let mut layer = layer_numbers(&order, &successors);
        let mut sizes = vec![0_usize; layer.iter().max().map_or(0, |last| last + 1)];
        layer.iter().for_each(|at| sizes[*at] += 1);
        let lengths: Vec<usize> =
            (0..nodes).map(|node| successors[node].iter().map(|next| layer[*next] - layer[node] - 1).max().unwrap_or(0)).collect();
        let dummies: usize = lengths.iter().sum();
        let proper = dummies <= MAX_DUMMIES_PER_NODE * nodes && sizes.iter().all(|size| *size <= max_rows);

        let vertices = if proper { nodes + dummies } else { nodes };
        let mut graph = Self {
            nodes,
            layers: vec![Vec::new(); sizes.len()],
            predecessors: vec![Vec::new(); vertices],
            successors: vec![Vec::new(); vertices],
            lanes: Vec::with_capacity(nodes),
            proper,
        };
        for (node, targets) in successors.iter().enumerate() {
            let (own, first) = (layer[node], layer.len());
            let length = if proper { lengths[node] } else { 0 };
            for step in 0..length {
                graph.link(if step == 0 { node } else { first + step - 1 }, first + step);
                layer.push(own + step + 1);
            }
            for &target in targets {
                let crossed = (layer[target] - own - 1).min(length);
                graph.link(if crossed == 0 { node } else { first + crossed - 1 }, target);
            }
            graph.lanes.push(first..first + length);
        }
        for vertex in graph.depth_first_order() {
            graph.layers[layer[vertex]].push(vertex);
        }
        graph
    }

    fn link(&mut self, from: usize, to: usize) {
        self.successors[from].push(to);
        self.predecessors[to].push(from);
    }

    /// All vertices, ignoring the direction of edges. As a first order of the layers, it draws a tree without crossings.
    fn depth_first_order(&self) -> Vec<usize> {
        let vertices = self.successors.len();
        let (mut seen, mut order) = (vec![false; vertices], Vec::with_capacity(vertices));
        let mut stack: Vec<usize> = (0..vertices).rev().collect();
        while let Some(vertex) = stack.pop() {
            if !std::mem::replace(&mut seen[vertex], true) {
                order.push(vertex);
                stack.extend(self.predecessors[vertex].iter().rev());
                stack.extend(self.successors[vertex].iter().rev());
            }
        }
        order
    }
}

/// Kahn's algorithm. If only cycles remain, it continues with the lowest remaining node.
fn topological_order(nodes: usize, edges: &[(usize, usize)]) -> Vec<usize> {
    let (mut successors, mut waiting) = (vec![Vec::new(); nodes], vec![0_usize; nodes]);
    for &(from, to) in edges {
        successors[from].push(to);
        waiting[to] += 1;
    }
    let mut queued: Vec<bool> = waiting.iter().map(|count| *count == 0).collect();
    let mut order: Vec<usize> = (0..nodes).filter(|node| queued[*node]).collect();
    let mut lowest = 0;
    for next in 0..nodes {
        if next == order.len() {
            while queued[lowest] {
                lowest += 1;
            }
            queued[lowest] = true;
            order.push(lowest);
        }
        let node = order[next];
        for &target in &successors[node] {
            waiting[target] -= 1;
            if waiting[target] == 0 && !std::mem::replace(&mut queued[target], true) {
                order.push(target);
            }
        }
    }
    order
}

/// The successors of each node, after reversing the edges that point backwards in `order`.
fn acyclic_successors(order: &[usize], edges: &[(usize, usize)]) -> Vec<Vec<usize>> {
    let mut rank = vec![0; order.len()];
    for (at, node) in order.iter().enumerate() {
        rank[*node] = at;
    }
    let mut successors = vec![Vec::new(); order.len()];
    for &(a, b) in edges {
        let (from, to) = if rank[a] < rank[b] { (a, b) } else { (b, a) };
        successors[from].push(to);
    }
    successors
}

/// Longest-path layering. A node then moves next to its first successor, unless that lengthens more edges than it shortens.
fn layer_numbers(order: &[usize], successors: &[Vec<usize>]) -> Vec<usize> {
    let (mut layer, mut inputs) = (vec![0_usize; order.len()], vec![0_usize; order.len()]);
    for &node in order {
        for &target in &successors[node] {
            layer[target] = layer[target].max(layer[node] + 1);
            inputs[target] += 1;
        }
    }
    for &node in order.iter().rev().filter(|node| successors[**node].len() >= inputs[**node]) {
        if let Some(first) = successors[node].iter().map(|target| layer[*target]).min() {
            layer[node] = first - 1;
        }
    }
    layer
}
