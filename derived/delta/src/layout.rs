//! The layout of the state: chooses the nodes that store something, from the operators alone.

use crate::cost::Costs;
use crate::inputs::{Access, AccessPaths, Path};
use crate::state;
use crate::tree::{Edge, NodeId, Operator, Shape, Tree, Window, position_of};
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{self as logical, Expr};

/// The highest row number up to which the first rows of each partition are stored.
const MAX_FIRST_ROWS: i64 = 1000;

/// The kinds of state that a plan uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// Aggregates and top-k rows. It suits tables with windows, whose state must be by group.
    Groups,
    /// Also the edges of partitions, rows by computed keys, and the groups of a stream below its join.
    Full,
}

pub(crate) fn choose(tree: &mut Tree, layout: Layout) {
    for node in &mut tree.nodes {
        node.is_stateful = state::handles(node);
    }
    for id in (0..tree.nodes.len()).filter(|_| layout == Layout::Full) {
        for (input, mut keys) in lookups(tree, id) {
            keys.sort_unstable();
            keys.dedup();
            if needs_arrangement(tree, input, &keys) {
                tree.nodes[input].arranged_by = keys;
            }
        }
        let edge = if let Operator::Window(window) = &tree.nodes[id].operator { edge(tree, id, window) } else { None };
        if let Operator::Window(window) = &mut tree.nodes[id].operator {
            window.edge = edge;
        }
    }
}

/// The inputs that a node looks up, each with the columns of the keys.
fn lookups(tree: &Tree, id: NodeId) -> Vec<(NodeId, Vec<usize>)> {
    let changes = |node: NodeId| !matches!(tree.nodes[source(tree, node)].operator, Operator::Constant(_));
    match &tree.nodes[id].operator {
        Operator::Join(join) if changes(join.left) && changes(join.right) => {
            vec![(join.left, join.left_keys.clone()), (join.right, join.right_keys.clone())]
        }
        Operator::Window(window) => vec![(window.input, window.partition.clone())],
        Operator::Aggregate(aggregate) if !tree.nodes[id].is_stateful || state::rereads_groups(aggregate) => {
            vec![(aggregate.input, aggregate.groups.clone())]
        }
        _ => Vec::new(),
    }
}

/// The node below some linear operators.
fn source(tree: &Tree, mut node: NodeId) -> NodeId {
    while let Operator::Filter { input, .. } | Operator::Project { input, .. } | Operator::Unnest { input, .. } = tree.nodes[node].operator
    {
        node = input;
    }
    node
}

/// Whether a node computes these keys from one table, and no index of that table could find them.
fn needs_arrangement(tree: &Tree, node: NodeId, keys: &[usize]) -> bool {
    !keys.is_empty()
        && tree.nodes[node].arranged_by.is_empty()
        && matches!(tree.nodes[source(tree, node)].operator, Operator::Scan(_))
        && keys.iter().all(|key| tree.is_searchable(node, *key))
        && Costs::new(tree, &AnyColumn).of(node, keys).path == Path::Scan
        && state::can_store_rows(tree, node)
}

struct AnyColumn;

impl AccessPaths for AnyColumn {
    fn access(&self, _: &str, _: &[String]) -> Access {
        Access { path: Path::Key, rows_per_key: 1.0, table_rows: 1 }
    }
}

fn edge(tree: &Tree, id: NodeId, window: &Window) -> Option<Edge> {
    let (shapes, input) = (window.shapes.as_ref()?, &tree.nodes[window.input].schema);
    // Peers are found by their bytes, which equal floats need not share.
    let by_peers = shapes.iter().any(|shape| matches!(shape, Shape::Number { by_peers: true } | Shape::Running { by_peers: true, .. }));
    let is_exact = |ty: DataType| !(by_peers && (ty.is_floating() || ty.is_nested()));
    let is_possible = !window.order.is_empty()
        && window.calls[0].order_by().iter().all(|key| key.expr.data_type(input).is_ok_and(is_exact))
        && window.partition.iter().all(|key| tree.is_searchable(window.input, *key))
        && state::can_store_rows(tree, window.input);
    let looks_ahead = shapes.iter().any(|shape| matches!(shape, Shape::Local { ahead: 1.., .. }));
    let numbers = shapes.iter().enumerate().filter(|(_, shape)| matches!(shape, Shape::Number { .. }) && !looks_ahead);
    let highest = numbers.filter_map(|(at, _)| highest_kept(tree, id, input.fields().len() + at)).min();
    is_possible.then(|| highest.filter(|highest| (1..=MAX_FIRST_ROWS).contains(highest)).map_or(Edge::Last, Edge::First))
}

/// The bound that a filter puts on an integer column before any other operator sees a node's rows.
fn highest_kept(tree: &Tree, node: NodeId, column: usize) -> Option<i64> {
    let mut readers = tree.nodes.iter().enumerate().filter(|(_, reader)| reader.operator.inputs().contains(&node));
    let (id, reader) = readers.next().filter(|_| readers.next().is_none())?;
    let is_column = |expr: &Expr| match expr {
        Expr::Cast(cast) => cast.field.data_type().is_integer() && position_of(&cast.expr) == Some(column),
        other => position_of(other) == Some(column),
    };
    let bound = |condition: &Expr| {
        let Expr::BinaryExpr(test) = condition else { return None };
        let number = test.right.as_literal().filter(|number| number.data_type().is_integer() && is_column(&test.left))?;
        let number = i64::try_from(number.cast_to(&DataType::Int64).ok()?).ok()?;
        matches!(test.op, logical::Operator::Eq | logical::Operator::LtEq | logical::Operator::Lt).then_some(number)
    };
    match &reader.operator {
        Operator::Project { columns, .. } => highest_kept(tree, id, columns.iter().position(|value| is_column(&value.logical))?),
        Operator::Filter { predicate, .. } => {
            split_conjunction(&predicate.logical).into_iter().find_map(bound).or_else(|| highest_kept(tree, id, column))
        }
        _ => None,
    }
}
