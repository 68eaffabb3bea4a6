//! Crossing reduction: sorts each layer by the mean position of each vertex's neighbours (the barycenter heuristic).

use super::layering::Layered;

/// Sweeps, alternately to the right and to the left, in a small graph and in a large one.
const THOROUGH_SWEEPS: usize = 12;
const QUICK_SWEEPS: usize = 3;

/// Reorders the layers. Of a small proper graph, it keeps the order with the fewest crossings.
pub(super) fn reduce_crossings(graph: &mut Layered, thorough: bool) {
    // Positions are fractions of a layer's height, so that layers of different sizes are comparable.
    let mut position = vec![0.0; graph.successors.len()];
    graph.layers.iter().for_each(|layer| number(layer, &mut position));
    let mut best = (thorough && graph.proper).then(|| (crossings(graph), graph.layers.clone()));
    let sweeps = if thorough { THOROUGH_SWEEPS } else { QUICK_SWEEPS };
    for sweep in 0..sweeps {
        if best.as_ref().is_some_and(|(count, _)| *count == 0) {
            break;
        }
        let count = graph.layers.len();
        for step in 0..count {
            let (at, neighbours) = if sweep & 1 == 0 { (step, &graph.predecessors) } else { (count - 1 - step, &graph.successors) };
            sort(&mut graph.layers[at], neighbours, &mut position);
        }
        if let Some(best) = &mut best {
            let count = crossings(graph);
            if count < best.0 {
                *best = (count, graph.layers.clone());
            }
        }
    }
    if let Some((_, layers)) = best {
        graph.layers = layers;
    }
}

fn sort(layer: &mut [usize], neighbours: &[Vec<usize>], position: &mut [f64]) {
    for &vertex in layer.iter().filter(|vertex| !neighbours[**vertex].is_empty()) {
        let sum: f64 = neighbours[vertex].iter().map(|other| position[*other]).sum();
        position[vertex] = sum / neighbours[vertex].len() as f64;
    }
    layer.sort_by(|a, b| position[*a].total_cmp(&position[*b]));
    number(layer, position);
}

fn number(layer: &[usize], position: &mut [f64]) {
    for (at, vertex) in layer.iter().enumerate() {
        position[*vertex] = (at as f64 + 0.5) / layer.len() as f64;
    }
}

/// Counts the crossings of a proper graph as inversions, with a Fenwick tree.
fn crossings(graph: &Layered) -> usize {
    // Rows are counted from the bottom and from 1, so that a prefix sum is the number of edges that end lower.
    let mut row = vec![0; graph.successors.len()];
    for layer in &graph.layers {
        for (at, vertex) in layer.iter().enumerate() {
            row[*vertex] = layer.len() - at;
        }
    }
    let mut total = 0;
    for (left, right) in graph.layers.iter().zip(graph.layers.iter().skip(1)) {
        let mut tree = vec![0_usize; right.len() + 1];
        for targets in left.iter().map(|vertex| &graph.successors[*vertex]) {
            for target in targets {
                let mut at: usize = row[*target] - 1;
                while at > 0 {
                    total += tree[at];
                    at &= at - 1;
                }
            }
            for target in targets {
                let mut at: usize = row[*target];
                while at < tree.len() {
                    tree[at] += 1;
                    at += 1 << at.trailing_zeros();
                }
            }
        }
    }
    total
}
