//! Probe analysis: finds the group columns by which the operators above an aggregate look up its rows.
//!
//! It only guides the layout of the state. A lookup by other columns is still right, and reads all stored groups.

use crate::tree::{JoinKind, NodeId, Operator, Scalar, Tree};
use datafusion::physical_expr::expressions::Column;
use std::collections::{BTreeMap, BTreeSet};

/// For some columns of a node, the group column that each one repeats.
type Lineage = BTreeMap<usize, usize>;

/// The group columns of an aggregate with `width` of them, in the order in which its keys have them.
///
/// The columns of the nearest partial lookup come first, so that it reads a key prefix. The time of a windowed group comes last.
pub(super) fn key_order(tree: &Tree, node: NodeId, width: usize) -> Vec<usize> {
    let leading = probed(tree, node, width).into_iter().find(|columns| (1..width).contains(&columns.len())).unwrap_or_default();
    let time = tree.windowed.get(&node).and_then(|groups| groups.column());
    let order = leading.iter().copied().chain((0..width).filter(|column| !leading.contains(column)));
    order.filter(|column| Some(*column) != time).chain(time).collect()
}

/// Whether a join or a window above the aggregate has no key, so that a step can need all of its groups.
pub(super) fn is_read_whole(tree: &Tree, node: NodeId, width: usize) -> bool {
    probed(tree, node, width).iter().any(BTreeSet::is_empty)
}

/// The group columns of each lookup, nearest first. An empty set stands for a lookup without any key.
fn probed(tree: &Tree, node: NodeId, width: usize) -> Vec<BTreeSet<usize>> {
    let mut lineages = BTreeMap::from([(node, (0..width).map(|column| (column, column)).collect::<Lineage>())]);
    let mut found = Vec::new();
    for (id, parent) in tree.nodes.iter().enumerate().skip(node + 1) {
        let mut probe = |input: NodeId, columns: &[usize]| {
            let Some(lineage) = lineages.get(&input) else { return };
            let groups: BTreeSet<usize> = columns.iter().filter_map(|column| lineage.get(column).copied()).collect();
            found.extend((columns.is_empty() || !groups.is_empty()).then_some(groups));
        };
        match &parent.operator {
            Operator::Join(join) => {
                probe(join.left, &join.left_keys);
                probe(join.right, &join.right_keys);
            }
            Operator::Window(window) => probe(window.input, &window.partition),
            Operator::Aggregate(aggregate) if !aggregate.groups.is_empty() => probe(aggregate.input, &aggregate.groups),
            _ => {}
        }
        if let Some(lineage) = lineage_of(tree, &parent.operator, &lineages) {
            lineages.insert(id, lineage);
        }
    }
    found
}

/// `None` if lookups of this operator do not reach the aggregate.
fn lineage_of(tree: &Tree, operator: &Operator, lineages: &BTreeMap<NodeId, Lineage>) -> Option<Lineage> {
    match operator {
        Operator::Project { input, columns } => {
            let lineage = lineages.get(input)?;
            let source = |scalar: &Scalar| lineage.get(&scalar.physical.downcast_ref::<Column>()?.index()).copied();
            Some(columns.iter().enumerate().filter_map(|(at, scalar)| Some((at, source(scalar)?))).collect())
        }
        Operator::Filter { .. } | Operator::Window(_) | Operator::Union(_) => {
            operator.inputs().iter().find_map(|input| lineages.get(input).cloned())
        }
        Operator::Join(join) => lineages.get(&join.left).cloned().or_else(|| {
            let right = lineages.get(&join.right).filter(|_| matches!(join.kind, JoinKind::Inner | JoinKind::Left))?;
            Some(right.iter().map(|(column, group)| (column + tree.width(join.left), *group)).collect())
        }),
        _ => None,
    }
}
