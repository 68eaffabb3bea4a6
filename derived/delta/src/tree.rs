//! The operator tree of a delta plan. Columns are identified by position, and equal subplans share one node.

use crate::clock::Binding;
use crate::threshold::Threshold;
use crate::window_scope::WindowedGroups;
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{self as logical, Expr, LogicalPlan, ident};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::window::WindowExpr;
use sql_dialect::plan_traversal::PlanNode;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// The position of a node in [`Tree::nodes`]. Two plans with the same stamp have the same ids.
pub(crate) type NodeId = usize;

#[derive(Debug)]
pub(crate) struct Tree {
    /// Each node comes after its inputs.
    pub nodes: Vec<Node>,
    pub root: NodeId,
    /// The optimized plan that gives the same rows as the root: ties are broken, and float sums are exact.
    pub logical: LogicalPlan,
    /// The node of each aggregate, and of each sort with a limit, in `logical`. Both have the same columns.
    pub origins: HashMap<LogicalPlan, NodeId>,
    /// The aggregates that keep their state by window.
    pub windowed: HashMap<NodeId, WindowedGroups>,
    /// The part of `logical` that has the columns of a node, where there is one.
    pub subplans: HashMap<NodeId, LogicalPlan>,
    /// The time of a rebuild, if the plan uses the clock.
    pub binding: Option<Binding>,
}

#[derive(Debug)]
pub(crate) struct Node {
    pub operator: Operator,
    /// All fields are nullable, and are named after their positions.
    pub schema: SchemaRef,
    /// The operator and its expressions, without any name that the optimizer has generated.
    pub description: String,
    /// Whether `state` evaluates the node. Other aggregates and top-k nodes are recomputed from their inputs.
    pub is_stateful: bool,
    /// Only filters and projections have any. Their expressions then take the clock as a last column.
    pub clock_uses: Vec<ClockUse>,
    /// The computed columns of a projection that a range of an input column decides.
    pub inverses: BTreeMap<usize, Threshold>,
    /// The computed columns by which the state holds a copy of the node's rows.
    pub arranged_by: Vec<usize>,
}

/// One place at which an expression reads the clock.
#[derive(Debug)]
pub(crate) struct ClockUse {
    /// The clock is their only column. While they keep their values, so does the expression.
    pub terms: Vec<Arc<dyn PhysicalExpr>>,
    /// With it, only the rows that the threshold passes are affected. Without, all are.
    pub threshold: Option<Threshold>,
}

#[derive(Debug)]
pub(crate) enum Operator {
    Scan(Scan),
    /// A plan that reads no table, such as `VALUES` or `generate_series`.
    Constant(Box<LogicalPlan>),
    Filter {
        input: NodeId,
        predicate: Scalar,
    },
    Project {
        input: NodeId,
        columns: Vec<Scalar>,
    },
    Unnest {
        input: NodeId,
        logical: Box<logical::Unnest>,
    },
    /// `UNION ALL`.
    Union(Vec<NodeId>),
    Join(Join),
    Aggregate(Aggregate),
    Window(Window),
    TopK(TopK),
    /// All rows but the first `skip`, in a total order.
    Offset {
        input: NodeId,
        order: Vec<SortKey>,
        skip: usize,
    },
    /// The value of a scalar subquery: its only row, or a null if it has none.
    SingleRow(NodeId),
}

/// An expression on the columns of a node's input.
#[derive(Clone, Debug)]
pub(crate) struct Scalar {
    /// Its columns are named after their positions.
    pub logical: Expr,
    pub physical: Arc<dyn PhysicalExpr>,
}

#[derive(Debug)]
pub(crate) struct Scan {
    /// `dataset.name`.
    pub table: String,
    pub columns: Vec<String>,
    /// Conditions that a reader may apply. A filter above the scan applies them again.
    pub filters: Vec<Expr>,
}

/// Right joins are mirrored, and a full join is the union of a left join and an anti join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinKind {
    Inner,
    Left,
    Semi,
    Anti,
    /// The left rows, with one more column that tells whether they have a match.
    Mark,
}

#[derive(Debug)]
pub(crate) struct Join {
    pub kind: JoinKind,
    pub left: NodeId,
    pub right: NodeId,
    /// The columns that must be equal, in pairs of one type.
    pub left_keys: Vec<usize>,
    pub right_keys: Vec<usize>,
    /// Whether null keys are equal.
    pub null_safe: bool,
    /// The rest of the condition, on the columns of `pair_schema`.
    pub filter: Option<Scalar>,
    /// The left columns, followed by the right ones.
    pub pair_schema: SchemaRef,
}

/// Its columns are the groups, followed by the calls. It has no grouping sets and no subqueries.
#[derive(Debug)]
pub(crate) struct Aggregate {
    /// Has the columns of `logical.input`, followed by the computed group keys.
    pub input: NodeId,
    /// The column of `input` for each group key.
    pub groups: Vec<usize>,
    pub calls: Vec<Call>,
    pub logical: logical::Aggregate,
}

/// An aggregate function call on the columns of the aggregate's input.
#[derive(Debug)]
pub(crate) struct Call {
    pub function: Arc<AggregateFunctionExpr>,
    pub filter: Option<Arc<dyn PhysicalExpr>>,
}

/// Its columns are those of its input, followed by the calls. All calls have the same partitions and order.
#[derive(Debug)]
pub(crate) struct Window {
    pub input: NodeId,
    pub partition: Vec<usize>,
    pub calls: Vec<Arc<dyn WindowExpr>>,
    /// On the columns of `input`.
    pub order: Vec<logical::SortExpr>,
    /// One for each call. `None` if one of them may read its whole partition.
    pub shapes: Option<Vec<Shape>>,
    /// The rows of each large partition that the state holds.
    pub edge: Option<Edge>,
}

/// The rows that a window function call reads.
#[derive(Debug)]
pub(crate) enum Shape {
    /// `row_number` or `rank`: only the number of earlier rows.
    Number { by_peers: bool },
    /// So many rows on each side. A shift returns the argument of the farthest one, or null.
    Local { back: i64, ahead: i64, is_shift: bool },
    /// All earlier rows, through the state of an aggregate.
    Running { function: Arc<AggregateFunctionExpr>, by_peers: bool },
}

/// One end of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Edge {
    /// The first rows, because a filter drops all with a higher number than this.
    First(i64),
    /// The last rows, where new ones usually arrive.
    Last,
}

/// The first `fetch` rows of its input. The order has every column, so only identical rows tie.
#[derive(Debug)]
pub(crate) struct TopK {
    pub input: NodeId,
    pub order: Vec<SortKey>,
    pub fetch: usize,
    /// Its keys are columns, and its input has the columns of `input`.
    pub logical: logical::Sort,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SortKey {
    pub column: usize,
    pub options: SortOptions,
}

pub(crate) fn column_name(position: usize) -> String {
    format!("c{position}")
}

/// A reference to the column at a position.
pub(crate) fn column(position: usize) -> Expr {
    ident(column_name(position))
}

/// The position that an expression refers to, if it is a [`column`].
pub(crate) fn position_of(expr: &Expr) -> Option<usize> {
    expr.try_as_col()?.name.strip_prefix('c')?.parse().ok()
}

impl Join {
    /// The left column that equals a column of the result in each matched row. The left input has `width` columns.
    pub fn left_column(&self, column: usize, width: usize) -> Option<usize> {
        let Some(right) = column.checked_sub(width) else { return Some(column) };
        let key = self.right_keys.iter().position(|&key| key == right).filter(|_| self.kind != JoinKind::Mark)?;
        Some(self.left_keys[key])
    }

    /// As [`Self::left_column`], for the right input of an inner or left join.
    pub fn right_column(&self, column: usize, width: usize) -> Option<usize> {
        column.checked_sub(width).or_else(|| Some(self.right_keys[self.left_keys.iter().position(|&key| key == column)?]))
    }
}

impl Operator {
    pub fn inputs(&self) -> Vec<NodeId> {
        match self {
            Self::Scan(_) | Self::Constant(_) => Vec::new(),
            Self::Union(inputs) => inputs.clone(),
            Self::Join(join) => vec![join.left, join.right],
            Self::Filter { input, .. }
            | Self::Project { input, .. }
            | Self::Unnest { input, .. }
            | Self::Offset { input, .. }
            | Self::SingleRow(input)
            | Self::Aggregate(Aggregate { input, .. })
            | Self::Window(Window { input, .. })
            | Self::TopK(TopK { input, .. }) => vec![*input],
        }
    }
}

impl Node {
    /// Whether a rebuild stores anything for it.
    pub fn has_state(&self) -> bool {
        self.is_stateful || !self.arranged_by.is_empty() || matches!(&self.operator, Operator::Window(window) if window.edge.is_some())
    }
}

impl Tree {
    /// The number of a node's columns.
    pub fn width(&self, node: NodeId) -> usize {
        self.nodes[node].schema.fields().len()
    }

    /// The columns that the scans read, by table.
    pub fn tables(&self) -> BTreeMap<String, Vec<String>> {
        let mut tables = BTreeMap::<String, Vec<String>>::new();
        for node in &self.nodes {
            let Operator::Scan(scan) = &node.operator else { continue };
            let columns = tables.entry(scan.table.clone()).or_default();
            columns.extend(scan.columns.iter().filter(|column| !columns.contains(column)).cloned().collect::<Vec<_>>());
        }
        tables
    }

    /// Whether a table can be searched by a column of a scan. Values of the other types can be equal although their bytes differ.
    pub fn is_searchable(&self, scan: NodeId, column: usize) -> bool {
        let ty = self.nodes[scan].schema.field(column).data_type();
        !(ty.is_floating() || ty.is_nested() || matches!(ty, DataType::Interval(_) | DataType::Null))
    }

    /// The input column that a column of an `unnest` repeats unchanged.
    pub fn copied_column(&self, unnest: NodeId, column: usize) -> Option<usize> {
        let Operator::Unnest { logical, .. } = &self.nodes[unnest].operator else { return None };
        let source = *logical.dependency_indices.get(column)?;
        let is_list = logical.list_type_columns.iter().any(|(list, _)| *list == source);
        (!is_list && !logical.struct_type_columns.contains(&source)).then_some(source)
    }

    /// Replaces the outermost aggregates and top-k sorts for which `replace` gives a plan. `plan` is a part of [`Self::logical`].
    ///
    /// `replace` gets the node and its subplan, and must keep the subplan's schema. The result has the time of the rebuild.
    pub fn substitute(
        &self,
        plan: LogicalPlan,
        mut replace: impl FnMut(NodeId, &LogicalPlan) -> Result<Option<LogicalPlan>>,
    ) -> Result<LogicalPlan> {
        let replaced = plan.transform_plans_down(|part| {
            let node = if matches!(part, LogicalPlan::Aggregate(_) | LogicalPlan::Sort(_)) { self.origins.get(&part) } else { None };
            Ok(match node.map(|&node| replace(node, &part)).transpose()?.flatten() {
                Some(replacement) => Transformed::yes(replacement),
                None => Transformed::no(part),
            })
        });
        let replaced = replaced?.data;
        if let Some(binding) = &self.binding { binding.apply(replaced) } else { Ok(replaced) }
    }

    /// Whether any node reads the clock.
    pub fn has_clock(&self) -> bool {
        self.nodes.iter().any(|node| !node.clock_uses.is_empty())
    }

    /// The filters and projections from the root down, and the node below them.
    pub fn output_chain(&self) -> (Vec<NodeId>, NodeId) {
        let (mut chain, mut node) = (Vec::new(), self.root);
        while let Operator::Filter { input, .. } | Operator::Project { input, .. } = self.nodes[node].operator {
            chain.push(std::mem::replace(&mut node, input));
        }
        (chain, node)
    }

    /// A plan with the rows of a node, under its positional names. `None` if `logical` has no such part.
    pub fn plan_of(&self, node: NodeId) -> Option<LogicalPlan> {
        let (input, values) = match (self.subplans.get(&node), &self.nodes[node].operator) {
            (Some(plan), _) => (plan.clone(), plan.schema().columns().into_iter().map(Expr::Column).collect::<Vec<_>>()),
            (None, Operator::Project { input, columns }) => {
                (self.plan_of(*input)?, columns.iter().map(|value| value.logical.clone()).collect())
            }
            (None, _) => return None,
        };
        let named = values.into_iter().enumerate().map(|(at, value)| value.alias(column_name(at))).collect();
        logical::Projection::try_new(named, Arc::new(input)).ok().map(LogicalPlan::Projection)
    }
}
