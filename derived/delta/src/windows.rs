//! Windowed plans: delta plans of a table whose windows are computed separately, each at its own time.
//!
//! A run plans the SQL of its own windows, so plans differ between runs. They share one state nevertheless:
//!
//! - An aggregate keeps state only if each of its groups belongs to one window. All other nodes are recomputed from their inputs.
//! - The key of an entry begins with the start of its window, so the state of some windows is a key range.
//! - Keys and the stamp number those aggregates, and depend on no other node.

use crate::plan::{DeltaPlan, RULES_VERSION};
use crate::provenance::Provenance;
use crate::state::{FORMAT_VERSION, key_prefix};
use crate::tree::{Join, JoinKind, NodeId, Operator, Tree};
use crate::window_scope::{WindowScope, WindowTime, WindowedGroups};
use datafusion::arrow::datatypes::DataType;
use std::fmt::Write;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

impl DeltaPlan {
    /// The same plan for the windows of `scope`. Its steps leave the state of other windows alone, and their result rows are arbitrary.
    ///
    /// Its layout must not be [`crate::Layout::Full`].
    /// `definition` identifies the SQL. `is_traced` tells the tables whose changes cause a run only where they can alter the result.
    #[must_use]
    pub fn in_windows(
        mut self,
        time: WindowTime,
        scope: &Arc<dyn WindowScope>,
        definition: &str,
        is_traced: &dyn Fn(&str) -> bool,
    ) -> Self {
        let times = match time {
            WindowTime::Column(column) => group_times(&self.tree, column, is_traced),
            WindowTime::Fixed(_) => vec![Some(time); self.tree.nodes.len()],
        };
        let mut stamped = format!("{RULES_VERSION} {FORMAT_VERSION} {} {definition}", datafusion::DATAFUSION_VERSION);
        for (id, time) in times.into_iter().enumerate() {
            let node = &mut self.tree.nodes[id];
            node.is_stateful &= time.is_some() && matches!(node.operator, Operator::Aggregate(_));
            let node = &self.tree.nodes[id];
            let (Operator::Aggregate(aggregate), Some(time), true) = (&node.operator, time, node.is_stateful) else { continue };
            let ty = if let WindowTime::Column(column) = time { node.schema.field(column).data_type().clone() } else { DataType::Null };
            self.tree.windowed.insert(id, WindowedGroups { number: self.tree.windowed.len(), time, ty, scope: scope.clone() });
            // The names of columns depend on the windows that were planned.
            let calls: Vec<_> = aggregate.calls.iter().map(|call| (call.function.fun().name(), call.function.is_distinct())).collect();
            let types: Vec<_> = node.schema.fields().iter().map(|field| field.data_type().to_string()).collect();
            let order = key_prefix(&self.tree, id, &(0..aggregate.groups.len()).collect::<Vec<_>>());
            // Writing to a string cannot fail.
            let _ = write!(stamped, "\n{calls:?} {types:?} {order:?}");
        }
        self.stamp = xxh3_64(stamped.as_bytes());
        self
    }
}

/// The way from a node's rows to the result.
#[derive(Clone, Copy)]
struct Route {
    /// A row can only affect result rows that have the value of this column as their time.
    column: Option<usize>,
    /// A change of a row can be shown to affect no result row, as when it has no match in a join.
    can_vanish: bool,
}

/// For each aggregate that can keep state, the group column that has the time of the result column `time`.
///
/// Every change of its groups must cause a run of their window. Otherwise the cursors would pass a change that the state lacks.
fn group_times(tree: &Tree, time: usize, is_traced: &dyn Fn(&str) -> bool) -> Vec<Option<WindowTime>> {
    let mut routes: Vec<Option<Route>> = vec![None; tree.nodes.len()];
    routes[tree.root] = Some(Route { column: Some(time), can_vanish: false });
    for (id, node) in tree.nodes.iter().enumerate().rev() {
        let Some(route) = routes[id] else { continue };
        let can_vanish = route.can_vanish || matches!(node.operator, Operator::Join(_) | Operator::Window(_) | Operator::Unnest { .. });
        for (side, input) in node.operator.inputs().into_iter().enumerate() {
            let column = route.column.and_then(|column| input_column(tree, id, side, column));
            let other = routes[input].unwrap_or(Route { column, can_vanish });
            routes[input] = Some(Route { column: column.filter(|_| other.column == column), can_vanish: can_vanish || other.can_vanish });
        }
    }
    let mut reads_traced: Vec<bool> = Vec::new();
    for node in &tree.nodes {
        let is_traced_scan = matches!(&node.operator, Operator::Scan(scan) if is_traced(&scan.table));
        reads_traced.push(is_traced_scan || node.operator.inputs().iter().any(|input| reads_traced[*input]));
    }
    let time_of = |(id, route): (NodeId, Option<Route>)| {
        let (node, route) = (&tree.nodes[id], route.filter(|route| !(route.can_vanish && reads_traced[id]))?);
        let Operator::Aggregate(aggregate) = &node.operator else { return None };
        let column = route.column.filter(|column| *column < aggregate.groups.len())?;
        matches!(node.schema.field(column).data_type(), DataType::Date32 | DataType::Timestamp(_, None))
            .then_some(WindowTime::Column(column))
    };
    routes.into_iter().enumerate().map(time_of).collect()
}

/// The column of a node's input with this number whose value all rows that an input row affects have in `column`.
fn input_column(tree: &Tree, node: NodeId, side: usize, column: usize) -> Option<usize> {
    match &tree.nodes[node].operator {
        Operator::Filter { .. } | Operator::Union(_) => Some(column),
        Operator::Project { input, columns } => Provenance::of(&columns[column], &tree.nodes[*input].schema)?.only_column(),
        Operator::Unnest { .. } => tree.copied_column(node, column),
        Operator::Aggregate(aggregate) => aggregate.groups.get(column).copied(),
        Operator::Window(window) => window.partition.contains(&column).then_some(column),
        Operator::Join(join) => join_column(join, tree.width(join.left), side == 0, column),
        Operator::Scan(_) | Operator::Constant(_) | Operator::TopK(_) | Operator::Offset { .. } | Operator::SingleRow(_) => None,
    }
}

fn join_column(join: &Join, left_width: usize, is_left: bool, column: usize) -> Option<usize> {
    let equal = |own: &[usize], other: &[usize], column| own.iter().position(|key| *key == column).map(|at| other[at]);
    match column.checked_sub(left_width) {
        None if is_left => Some(column),
        None => equal(&join.left_keys, &join.right_keys, column),
        Some(_) if join.kind != JoinKind::Inner => None,
        Some(column) if is_left => equal(&join.right_keys, &join.left_keys, column),
        Some(column) => Some(column),
    }
}
