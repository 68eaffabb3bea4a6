//! Property tests of the layout, on seeded random graphs and on extreme shapes.

use super::{Placement, ROW, layout};

/// A xorshift generator of numbers below a bound.
fn generator(seed: u64) -> impl FnMut(usize) -> usize {
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    move |bound| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        (state % bound as u64) as usize
    }
}

fn random_edges(seed: u64, nodes: usize, edges: usize) -> Vec<(usize, usize)> {
    let mut below = generator(seed);
    (0..edges).map(|_| (below(nodes), below(nodes))).collect()
}

fn random_dag(seed: u64, nodes: usize, edges: usize) -> Vec<(usize, usize)> {
    random_edges(seed, nodes, edges).into_iter().map(|(a, b)| (a.max(b), a.min(b))).collect()
}

/// No node overlaps another node or a lane.
fn assert_apart(placed: &[Placement]) {
    let mut boxes = Vec::new();
    for p in placed {
        boxes.push((p.x, p.y, ROW / 2));
        boxes.extend(p.lane.iter().zip(1_u32..).map(|(y, step)| (p.x + step, *y, 1)));
    }
    boxes.sort_unstable();
    for (a, b) in boxes.iter().zip(boxes.iter().skip(1)) {
        assert!(a.0 != b.0 || b.1 - a.1 >= a.2 + b.2, "{a:?} overlaps {b:?}");
    }
}

fn checked(nodes: usize, edges: &[(usize, usize)]) -> Vec<Placement> {
    let placed = layout(nodes, edges);
    assert_eq!(placed.len(), nodes);
    assert_apart(&placed);
    for &(from, to) in edges.iter().filter(|(from, to)| from != to) {
        assert!(placed[from].x < placed[to].x, "the edge {from} -> {to} does not point to the right");
    }
    placed
}

#[test]
fn random_dags_point_right_without_overlaps_in_any_edge_order() {
    for seed in 0..120 {
        let nodes = 1 + seed as usize / 2;
        let mut edges = random_dag(seed, nodes, nodes * (seed as usize % 7) / 2);
        let placed = checked(nodes, &edges);
        edges.reverse();
        assert_eq!(layout(nodes, &edges), placed, "seed {seed}");
    }
}

#[test]
fn cycles_self_references_and_unknown_nodes_are_survived() {
    assert!(layout(0, &[(0, 1)]).is_empty());
    assert_apart(&layout(3, &[(0, 0), (0, 1), (1, 0), (1, 2), (2, 0), (2, 9)]));
    for seed in 0..50 {
        assert_apart(&layout(30, &random_edges(seed, 30, 60)));
    }
}

#[test]
fn large_graphs_are_placed() {
    checked(10_000, &random_dag(1, 10_000, 30_000));
    checked(300, &random_dag(2, 300, 20_000));
    let alone = checked(10_000, &[]);
    assert!(alone.iter().all(|p| p.y <= 200 * ROW && p.x < 100));
}

#[test]
fn a_chain_is_a_straight_line() {
    let edges: Vec<_> = (1..1_000).map(|node| (node - 1, node)).collect();
    assert!(checked(1_000, &edges).iter().zip(0_u32..).all(|(p, x)| (p.x, p.y) == (x, 0)));
}

#[test]
fn a_wide_fan_in_wraps() {
    let edges: Vec<_> = (1..=1_000).map(|node| (node, 0)).collect();
    assert!(checked(1_001, &edges).iter().all(|p| p.y <= 64 * ROW));
}

#[test]
fn a_source_is_next_to_its_reader_and_a_long_edge_has_a_lane() {
    let placed = checked(5, &[(0, 1), (1, 2), (2, 3), (0, 3), (4, 3)]);
    assert_eq!(placed[4].x + 1, placed[3].x);
    assert_eq!(placed[0].lane.len(), 2);
}

#[test]
fn trees_have_no_crossings() {
    for seed in 0..30 {
        let mut below = generator(seed);
        let edges: Vec<_> = (1..20).map(|node| (below(node), node)).collect();
        let placed = checked(20, &edges);
        for (a, b) in edges.iter().flat_map(|a| edges.iter().map(move |b| (a, b))) {
            let crosses = placed[a.0].x == placed[b.0].x && placed[a.0].y < placed[b.0].y && placed[a.1].y > placed[b.1].y;
            assert!(!crosses, "seed {seed}: {a:?} crosses {b:?}");
        }
    }
}

#[test]
fn components_do_not_interleave() {
    let placed = checked(6, &[(0, 2), (0, 4), (1, 3), (1, 5)]);
    assert!([0, 2, 4].iter().all(|a: &usize| [1, 3, 5].iter().all(|b: &usize| placed[*a].y + ROW < placed[*b].y)));
}
