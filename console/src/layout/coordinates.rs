//! Coordinate assignment: moves the vertices of each column towards their neighbours, and keeps their order and distance.
//!
//! The best positions for one column are an isotonic regression, which the pool-adjacent-violators algorithm solves in linear time.

use super::ROW;
use super::layering::Layered;

/// The height of a dummy vertex. A node has the height [`ROW`].
const LANE: u32 = 2;
/// Passes, alternately to the right and to the left, in a small graph and in a large one.
const THOROUGH_PASSES: usize = 9;
const QUICK_PASSES: usize = 3;

/// The vertical position of each vertex. The smallest is 0.
pub(super) fn assign(graph: &Layered, columns: &[Vec<usize>], thorough: bool) -> Vec<u32> {
    let vertices = graph.successors.len();
    // The position of each vertex in its column if the column has no gaps.
    let mut packed = vec![0.0_f64; vertices];
    let mut y = vec![0.0_f64; vertices];
    for column in columns {
        let mut bottom = 0_u32;
        for &vertex in column {
            let height = if vertex < graph.nodes { ROW } else { LANE };
            packed[vertex] = f64::from(bottom + height / 2);
            bottom += height;
        }
        for &vertex in column {
            y[vertex] = packed[vertex] - f64::from(bottom / 2);
        }
    }
    let passes = if thorough { THOROUGH_PASSES } else { QUICK_PASSES };
    for pass in 0..passes {
        for step in 0..columns.len() {
            if pass & 1 == 0 {
                align(&columns[step], [&graph.predecessors, &graph.successors], &packed, &mut y);
            } else {
                align(&columns[columns.len() - 1 - step], [&graph.successors, &graph.predecessors], &packed, &mut y);
            }
        }
    }
    let top = y.iter().copied().fold(f64::INFINITY, f64::min);
    y.iter().map(|y| (y - top) as u32).collect()
}

/// Places a column. Each vertex follows its neighbours on the first side on which it has any. Positions stay whole numbers.
fn align(column: &[usize], sides: [&Vec<Vec<usize>>; 2], packed: &[f64], y: &mut [f64]) {
    // Runs of vertices that touch, each with the sum of the shifts that its vertices want, and their number.
    let mut pools: Vec<(f64, usize)> = Vec::new();
    for &vertex in column {
        let neighbours = if sides[0][vertex].is_empty() { &sides[1][vertex] } else { &sides[0][vertex] };
        let wanted = neighbours.iter().map(|other| y[*other]).sum::<f64>() / neighbours.len().max(1) as f64;
        let (mut sum, mut count) = (wanted - packed[vertex], 1_usize);
        while let Some(&(above, size)) = pools.last() {
            if above / size as f64 <= sum / count as f64 {
                break;
            }
            pools.pop();
            sum += above;
            count += size;
        }
        pools.push((sum, count));
    }
    let mut vertices = column.iter();
    for (sum, count) in pools {
        let shift = (sum / count as f64).round();
        for &vertex in vertices.by_ref().take(count) {
            y[vertex] = packed[vertex] + shift;
        }
    }
}
