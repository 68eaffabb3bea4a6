//! The condition of an `ASOF JOIN`: any number of equal keys, and one inequality.

use crate::error::{sql_err, sql_error};
use crate::plan_traversal::{PlanNode, TreeNode};
use crate::relational::subqueries::free_columns;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Join, JoinType, LogicalPlan, Operator};
use datafusion::optimizer::AnalyzerRule;

/// The binder adds `asof_join(true) IS NULL` to the condition. It is never evaluated.
pub(crate) const MARKER: &str = "asof_join";

fn is_marker(term: &Expr) -> bool {
    matches!(term, Expr::IsNull(call) if matches!(call.as_ref(), Expr::ScalarFunction(call) if call.name() == MARKER))
}

/// Whether a join of a plan that is not yet optimized is an `ASOF JOIN`.
#[must_use]
pub fn is_asof_join(join: &Join) -> bool {
    matches!(join.join_type, JoinType::Inner | JoinType::Left) && join.filter.iter().flat_map(split_conjunction).any(is_marker)
}

/// In each comparison, the left operand reads the left side of the join.
pub(super) struct Condition {
    pub keys: Vec<BinaryExpr>,
    pub inequality: BinaryExpr,
}

impl Condition {
    pub(super) fn of(join: &Join) -> Result<Self> {
        let terms = join.filter.iter().flat_map(split_conjunction).filter(|term| !is_marker(term));
        let comparisons = terms.map(|term| {
            comparison(term, join).ok_or_else(|| {
                let advice = "compare a left value with a right value, and put other conditions into WHERE or a subquery";
                sql_error!(FeatureNotSupported, "ASOF JOIN cannot use the condition {}: {advice}", term.human_display())
            })
        });
        let is_key = |term: &BinaryExpr| matches!(term.op, Operator::Eq | Operator::IsNotDistinctFrom);
        let (keys, inequalities): (Vec<_>, Vec<_>) = comparisons.collect::<Result<Vec<_>>>()?.into_iter().partition(is_key);
        let [inequality] = <[BinaryExpr; 1]>::try_from(inequalities).map_err(|all| {
            sql_error!(SyntaxError, "ASOF JOIN has {} inequalities: write exactly one, such as a.time >= b.time", all.len())
        })?;
        let time = inequality.left.get_type(join.left.schema())?;
        if time.is_nested() || matches!(time, DataType::Interval(_)) {
            return sql_err!(FeatureNotSupported, "ASOF JOIN cannot order intervals, lists or structs: compare times, numbers or text");
        }
        Ok(Self { keys, inequality })
    }
}

fn comparison(term: &Expr, join: &Join) -> Option<BinaryExpr> {
    use Operator::{Eq, Gt, GtEq, IsNotDistinctFrom, Lt, LtEq};
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Eq | IsNotDistinctFrom | Gt | GtEq | Lt | LtEq), right }) = term else { return None };
    let swapped = op.swap().unwrap_or(*op);
    let mut orders = [(left, *op, right), (right, swapped, left)].into_iter();
    let (left, op, right) = orders.find(|(left, _, right)| reads_only(left, &join.left) && reads_only(right, &join.right))?;
    Some(BinaryExpr::new(left.clone(), op, right.clone()))
}

/// Whether an expression is a function of some columns of `plan`, and of nothing else.
pub(super) fn reads_only(expr: &Expr, plan: &LogicalPlan) -> bool {
    let is_foreign = |part: &Expr| {
        Ok(match part {
            Expr::Column(column) => !plan.schema().has_column(column),
            Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_) | Expr::OuterReferenceColumn(..) => {
                true
            }
            _ => part.is_volatile_node(),
        })
    };
    expr.any_column_refs() && matches!(expr.exists(is_foreign), Ok(false))
}

/// Analyzer rule that rejects the joins that cannot be lowered. Decorrelation would move a correlated filter above the match.
#[derive(Debug)]
pub(super) struct CheckAsofJoins;

impl AnalyzerRule for CheckAsofJoins {
    fn name(&self) -> &str {
        "check_asof_joins"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        plan.apply_plans(|node| match node {
            LogicalPlan::Join(join) if is_asof_join(join) => {
                if node.inputs().into_iter().any(|side| !free_columns(side).is_empty()) {
                    return sql_err!(
                        FeatureNotSupported,
                        "a side of ASOF JOIN cannot refer to columns outside it: compare them in ON or WHERE"
                    );
                }
                Condition::of(join).map(|_| TreeNodeRecursion::Continue)
            }
            _ => Ok(TreeNodeRecursion::Continue),
        })?;
        Ok(plan)
    }
}
