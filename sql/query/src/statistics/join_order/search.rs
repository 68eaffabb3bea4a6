//! Join enumeration: a join graph goes in, and the cheapest bushy join tree comes out.
//!
//! Small connected graphs are searched exhaustively by dynamic programming over subsets. Other graphs use *greedy operator
//! ordering* (Fegaras, 1998). The cost of a hash join is its output rows and its input rows, of which build rows count double.

use super::graph::Graph;
use super::region::Relations;

/// The most relations that are searched exhaustively. The search takes 3^n steps.
const MAX_EXHAUSTIVE: usize = 10;
/// The cost of inserting a row into a hash table, relative to probing it.
const BUILD_COST: f64 = 2.0;

/// A join order.
#[derive(Debug)]
pub(super) enum Tree {
    Relation(usize),
    /// The build side and the probe side.
    Join(Box<Tree>, Box<Tree>),
}

impl Tree {
    fn relations(&self) -> Relations {
        match self {
            Self::Relation(relation) => 1 << *relation,
            Self::Join(build, probe) => build.relations() | probe.relations(),
        }
    }

    /// The estimated rows of its largest build side.
    pub(super) fn largest_build(&self, graph: &Graph) -> f64 {
        let Self::Join(build, probe) = self else { return 0.0 };
        graph.rows(build.relations()).max(build.largest_build(graph)).max(probe.largest_build(graph))
    }
}

/// The cheapest tree that was found. The graph must have a relation.
pub(super) fn cheapest(graph: &Graph) -> Tree {
    let best = if graph.relations() <= MAX_EXHAUSTIVE { exhaustive(graph) } else { None };
    best.unwrap_or_else(|| greedy(graph))
}

/// The best plan of a subset.
#[derive(Clone, Copy)]
struct Best {
    cost: f64,
    rows: f64,
    /// The build side of its top join; empty for one relation.
    build: Relations,
}

/// `None` if the relations cannot all be joined by equalities.
fn exhaustive(graph: &Graph) -> Option<Tree> {
    let mut best: Vec<Option<Best>> = vec![None];
    for set in 1..=graph.all() {
        let inputs = if set.is_power_of_two() { Some((0.0, 0)) } else { cheapest_split(graph, &best, set) };
        best.push(inputs.map(|(cost, build)| {
            let rows = graph.rows(set);
            Best { cost: cost + rows, rows, build }
        }));
    }
    tree_of(&best, graph.all())
}

/// The cost of the cheapest join of two parts of `set`, without its output, and its build side.
fn cheapest_split(graph: &Graph, best: &[Option<Best>], set: Relations) -> Option<(f64, Relations)> {
    let mut cheapest: Option<(f64, Relations)> = None;
    let mut part = (set - 1) & set;
    while part != 0 {
        if let Some((build, probe)) = best[part as usize].zip(best[(set ^ part) as usize]) {
            let cost = build.cost + probe.cost + BUILD_COST * build.rows + probe.rows;
            // Of equal plans the last one wins, which builds from the relations that were written first.
            if cheapest.is_none_or(|(least, _)| cost <= least) && graph.has_key(part, set ^ part) {
                cheapest = Some((cost, part));
            }
        }
        part = (part - 1) & set;
    }
    cheapest
}

fn tree_of(best: &[Option<Best>], set: Relations) -> Option<Tree> {
    Some(match best[set as usize]?.build {
        0 => Tree::Relation(set.trailing_zeros() as usize),
        build => Tree::Join(Box::new(tree_of(best, build)?), Box::new(tree_of(best, set ^ build)?)),
    })
}

/// Repeatedly joins the two trees with the smallest result. Hash joins come first, and cross products last.
fn greedy(graph: &Graph) -> Tree {
    let mut trees: Vec<(Relations, Tree)> = (0..graph.relations()).map(|relation| (1 << relation, Tree::Relation(relation))).collect();
    while let Some((first, second)) = smallest_pair(graph, &trees) {
        let ((b, right), (a, left)) = (trees.remove(second), trees.remove(first));
        let (build, probe) = if graph.rows(a) <= graph.rows(b) { (left, right) } else { (right, left) };
        trees.insert(first, (a | b, Tree::Join(Box::new(build), Box::new(probe))));
    }
    trees.swap_remove(0).1
}

/// The positions of the next two trees to join, ascending. `None` if one tree is left.
fn smallest_pair(graph: &Graph, trees: &[(Relations, Tree)]) -> Option<(usize, usize)> {
    let pairs = (0..trees.len()).flat_map(|second| (0..second).map(move |first| (first, second)));
    let rank = |(first, second): (usize, usize)| {
        let (a, b) = (trees[first].0, trees[second].0);
        if graph.has_key(a, b) { 0_u8 } else { 2 - u8::from(graph.has_filter(a, b)) }
    };
    let best = pairs.clone().map(rank).min()?;
    let sized = pairs.filter(|pair| rank(*pair) == best).map(|pair| (graph.rows(trees[pair.0].0 | trees[pair.1].0), pair));
    sized.min_by(|x, y| x.0.total_cmp(&y.0)).map(|(_, pair)| pair)
}
