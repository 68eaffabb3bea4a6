//! Traversal of plans and expressions with dynamic dispatch. Use these traits in place of DataFusion's methods.
//!
//! DataFusion's traversals are generic over their closure, so each call would compile another copy of the code for every kind of node.
//! Here, each generic method only erases its closure, and calls a function that is compiled once.

#![expect(clippy::disallowed_methods, reason = "these are the shared traversals")]

use datafusion::common::Result;
use datafusion::common::tree_node::{self, Transformed, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};
use std::sync::Arc;

type Visited = Result<TreeNodeRecursion>;
type Rewritten<T> = Result<Transformed<T>>;

/// A node of a plan or of an expression. The methods are those of [DataFusion's trait](tree_node::TreeNode), and do not enter subqueries.
pub trait TreeNode: Sized {
    /// Visits each node before its children.
    fn apply<'n>(&'n self, visit: impl FnMut(&'n Self) -> Visited) -> Visited;
    /// Visits only the children.
    fn apply_children<'n>(&'n self, visit: impl FnMut(&'n Self) -> Visited) -> Visited;
    /// Rewrites each node before its children.
    fn transform_down(self, rewrite: impl FnMut(Self) -> Rewritten<Self>) -> Rewritten<Self>;
    /// Rewrites each node after its children.
    fn transform_up(self, rewrite: impl FnMut(Self) -> Rewritten<Self>) -> Rewritten<Self>;
    /// Rewrites only the children.
    fn map_children(self, rewrite: impl FnMut(Self) -> Rewritten<Self>) -> Rewritten<Self>;

    /// Whether any node passes a test.
    fn exists(&self, mut test: impl FnMut(&Self) -> Result<bool>) -> Result<bool> {
        let end = self.apply(|node| Ok(if test(node)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue }))?;
        Ok(end == TreeNodeRecursion::Stop)
    }
}

/// The further traversals of a logical plan. They need names of their own, because DataFusion's are inherent methods.
pub trait PlanNode: Sized {
    /// Visits the expressions of this node, as [`LogicalPlan::apply_expressions`].
    fn apply_exprs(&self, visit: impl FnMut(&Expr) -> Visited) -> Visited;
    /// Rewrites the expressions of this node, as [`LogicalPlan::map_expressions`].
    fn map_exprs(self, rewrite: impl FnMut(Expr) -> Rewritten<Expr>) -> Rewritten<Self>;
    /// Visits the subqueries of this node, as [`LogicalPlan::apply_subqueries`].
    fn apply_subplans(&self, visit: impl FnMut(&Self) -> Visited) -> Visited;
    /// Rewrites the subqueries of this node, as [`LogicalPlan::map_subqueries`].
    fn map_subplans(self, rewrite: impl FnMut(Self) -> Rewritten<Self>) -> Rewritten<Self>;
    /// As [`TreeNode::apply`], and also in subqueries.
    fn apply_plans(&self, visit: impl FnMut(&Self) -> Visited) -> Visited;
    /// As [`TreeNode::transform_down`], and also in subqueries.
    fn transform_plans_down(self, rewrite: impl FnMut(Self) -> Rewritten<Self>) -> Rewritten<Self>;
    /// As [`TreeNode::transform_up`], and also in subqueries.
    fn transform_plans_up(self, rewrite: impl FnMut(Self) -> Rewritten<Self>) -> Rewritten<Self>;
}

/// Defines a method that reads a `$node` with DataFusion's `$walk`.
macro_rules! visiting {
    ($name:ident $(<$life:lifetime>)?, $node:ty, $item:ty, $walk:path) => {
        fn $name$(<$life>)?(&$($life)? self, mut visit: impl FnMut(&$($life)? $item) -> Visited) -> Visited {
            fn shared$(<$life>)?(node: &$($life)? $node, visit: &mut dyn FnMut(&$($life)? $item) -> Visited) -> Visited {
                $walk(node, visit)
            }
            shared(self, &mut visit)
        }
    };
}

/// Defines a method that rewrites a `$node` with DataFusion's `$walk`.
macro_rules! rewriting {
    ($name:ident, $node:ty, $item:ty, $walk:path) => {
        fn $name(self, mut rewrite: impl FnMut($item) -> Rewritten<$item>) -> Rewritten<Self> {
            fn shared(node: $node, rewrite: &mut dyn FnMut($item) -> Rewritten<$item>) -> Rewritten<$node> {
                $walk(node, rewrite)
            }
            shared(self, &mut rewrite)
        }
    };
}

macro_rules! tree_nodes {
    ($($node:ty),*) => {$(
        impl TreeNode for $node {
            visiting!(apply<'n>, $node, $node, tree_node::TreeNode::apply);
            visiting!(apply_children<'n>, $node, $node, tree_node::TreeNode::apply_children);
            rewriting!(transform_down, $node, $node, tree_node::TreeNode::transform_down);
            rewriting!(transform_up, $node, $node, tree_node::TreeNode::transform_up);
            rewriting!(map_children, $node, $node, tree_node::TreeNode::map_children);
        }
    )*};
}

tree_nodes!(Expr, LogicalPlan, Arc<dyn PhysicalExpr>, Arc<dyn ExecutionPlan>);

impl PlanNode for LogicalPlan {
    visiting!(apply_exprs, LogicalPlan, Expr, LogicalPlan::apply_expressions);
    rewriting!(map_exprs, LogicalPlan, Expr, LogicalPlan::map_expressions);
    visiting!(apply_plans, LogicalPlan, LogicalPlan, LogicalPlan::apply_with_subqueries);
    rewriting!(transform_plans_up, LogicalPlan, LogicalPlan, LogicalPlan::transform_up_with_subqueries);
    rewriting!(transform_plans_down, LogicalPlan, LogicalPlan, LogicalPlan::transform_down_with_subqueries);
    visiting!(apply_subplans, LogicalPlan, LogicalPlan, LogicalPlan::apply_subqueries);
    rewriting!(map_subplans, LogicalPlan, LogicalPlan, LogicalPlan::map_subqueries);
}
