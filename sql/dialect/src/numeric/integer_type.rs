//! The type that PostgreSQL gives to an expression that is an integer here.
//!
//! PostgreSQL's `sum(bigint)` is a `numeric`, so dividing it keeps the fraction. Its `sum(integer)` is a `bigint`, and small literals
//! are integers. Here all of these are bigints, so the difference is found by tracing columns back through the plan.

use super::arithmetic::is_arithmetic;
use super::series;
use crate::plan_traversal::{PlanNode, TreeNode};
use crate::trace::{call, declared_type};
use common::schema::SqlType;
use datafusion::arrow::datatypes::DataType;
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::logical_expr::{Distinct, Expr, ExprSchemable, LogicalPlan, Operator};
use std::collections::HashMap;
use std::sync::Arc;

/// Scalar functions whose result has the widest type of their arguments.
const WIDEST_ARGUMENT: [&str; 7] = ["abs", "coalesce", "greatest", "least", "mod", "nullif", "nvl"];
/// Aggregate and window functions whose result has the type of their first argument.
const FIRST_ARGUMENT: [&str; 8] = ["any_value", "first_value", "lag", "last_value", "lead", "max", "min", "nth_value"];
/// Scalar functions whose elements have the widest type of their arguments, or of the elements of these.
const LIST_BUILDERS: [&str; 6] = ["array_append", "array_concat", "array_prepend", "array_replace_all", "generate_series", "make_array"];
/// Scalar functions that return an `integer` in PostgreSQL, and 64 bits here.
const INTEGER_RESULT: [&str; 10] = [
    "array_ndims",
    "array_position",
    "cardinality",
    "get_byte",
    "json_array_length",
    "jsonb_array_length",
    "num_nonnulls",
    "num_nulls",
    "regexp_count",
    "regexp_instr",
];

/// The type of an integer expression in PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IntegerType {
    /// 32 bits.
    Integer,
    /// 64 bits.
    Bigint,
    /// A sum of bigints.
    Numeric,
}

/// The type whose range holds an integer column of a plan that has not been analyzed. A stored `integer` has that of a bigint.
#[must_use]
pub fn integer_type(plan: &LogicalPlan, column: usize) -> IntegerType {
    match (declared_integer_type(plan, column, false), Tracer { widens: true, ..Tracer::default() }.column(plan, column)) {
        (IntegerType::Integer, IntegerType::Bigint) => IntegerType::Bigint,
        (declared, _) => declared,
    }
}

pub(crate) fn declared_integer_type(plan: &LogicalPlan, column: usize, narrows: bool) -> IntegerType {
    Tracer { narrows, root: narrows.then_some(plan), ..Tracer::default() }.column(plan, column)
}

/// The rows of a table function, with the width that PostgreSQL would choose for these arguments.
pub(crate) fn typed_series(name: &str, args: &[Expr], rows: Arc<dyn TableProvider>) -> Arc<dyn TableProvider> {
    let is_wide = name.eq_ignore_ascii_case("generate_series") && Tracer::default().widest(args.iter(), &[]) != IntegerType::Integer;
    if is_wide { series::wide(rows) } else { rows }
}

/// Whether analysis takes an integer expression over these inputs for a `numeric` of PostgreSQL. Deployed plans depend on the answer.
pub(crate) fn is_numeric(expr: &Expr, inputs: &[&LogicalPlan]) -> bool {
    Tracer { narrows: true, ..Tracer::default() }.expr(expr, inputs) == IntegerType::Numeric
}

/// As [`is_numeric`], but it also follows elements, and references to the outer queries in `root`. `None` unless it is an integer.
pub(super) fn is_exactly_numeric(expr: &Expr, inputs: &[&LogicalPlan], root: &LogicalPlan) -> Option<bool> {
    let mut tracer = Tracer { narrows: true, root: Some(root), ..Tracer::default() };
    let ty = tracer.expr(expr, inputs);
    (!tracer.has_other_types).then_some(ty == IntegerType::Numeric)
}

fn type_of(expr: &Expr, inputs: &[&LogicalPlan]) -> Option<DataType> {
    inputs.iter().find_map(|input| expr.get_type(input.schema().as_ref()).ok()).or_else(|| expr.get_type(&DFSchema::empty()).ok())
}

fn declared(ty: &DataType) -> IntegerType {
    match ty {
        DataType::Null | DataType::Int8 | DataType::Int16 | DataType::Int32 => IntegerType::Integer,
        _ => IntegerType::Bigint,
    }
}

/// The type of the innermost elements of a list, or any other type itself.
fn element(ty: &DataType) -> &DataType {
    if let DataType::List(field) = ty { element(field.data_type()) } else { ty }
}

#[derive(Default)]
struct Tracer<'a> {
    /// Whether [`Self::narrowed`] applies. Clients get those values as bigints, because programs depend on the type of a column.
    narrows: bool,
    /// Whether a stored `integer` counts as a bigint.
    widens: bool,
    /// The whole plan, if [`Self::elements`] applies. A list then stands for its elements.
    root: Option<&'a LogicalPlan>,
    /// Whether the trace has met a value that is no integer. Before analysis, a `CASE` or a union has the type of its first branch.
    has_other_types: bool,
    /// By plan node and column index. Without it, each `a + a` in a chain of subqueries would double the work.
    traced: HashMap<(*const LogicalPlan, usize), IntegerType>,
}

impl Tracer<'_> {
    /// A trace is as deep as all expressions along a column's lineage together. `apply` grows the stack when little of it is left.
    fn expr(&mut self, expr: &Expr, inputs: &[&LogicalPlan]) -> IntegerType {
        let mut ty = IntegerType::Bigint;
        // The closure never fails.
        let _ = expr.apply(|root| {
            ty = self.elements(root, inputs).or_else(|| self.narrowed(root, inputs)).unwrap_or_else(|| self.root(root, inputs));
            Ok(TreeNodeRecursion::Stop)
        });
        ty
    }

    fn root(&mut self, expr: &Expr, inputs: &[&LogicalPlan]) -> IntegerType {
        match expr {
            Expr::Alias(alias) => self.expr(&alias.expr, inputs),
            Expr::Negative(operand) => self.expr(operand, inputs),
            Expr::Literal(ScalarValue::Int64(value), _) if value.is_none_or(|value| i32::try_from(value).is_ok()) => IntegerType::Integer,
            Expr::Column(column) => self.named(column, inputs),
            Expr::BinaryExpr(binary) if is_arithmetic(binary.op) => self.expr(&binary.left, inputs).max(self.expr(&binary.right, inputs)),
            Expr::Case(case) => self.widest(case.when_then_expr.iter().map(|(_, then)| &**then).chain(case.else_expr.as_deref()), inputs),
            Expr::ScalarFunction(call) if WIDEST_ARGUMENT.contains(&call.name()) => self.widest(call.args.iter(), inputs),
            Expr::AggregateFunction(call) => self.aggregate(call.func.name(), &call.params.args, inputs),
            Expr::WindowFunction(call) => self.aggregate(call.fun.name(), &call.params.args, inputs),
            Expr::ScalarSubquery(subquery) => self.column(&subquery.subquery, 0),
            _ => type_of(expr, inputs).map_or(IntegerType::Bigint, |ty| self.declared(&ty)),
        }
    }

    fn declared(&self, ty: &DataType) -> IntegerType {
        declared(if self.root.is_some() { element(ty) } else { ty })
    }

    /// The type of an expression that builds or reads a list, or that refers to an outer query.
    fn elements(&mut self, expr: &Expr, inputs: &[&LogicalPlan]) -> Option<IntegerType> {
        let root = self.root?;
        let ty = type_of(expr, inputs).unwrap_or(DataType::Null);
        self.has_other_types |= !element(&ty).is_integer() && !element(&ty).is_null();
        if let Expr::OuterReferenceColumn(_, column) = expr {
            return self.outer(column, root);
        }
        let is_ordinality = |end: &Expr| end.exists(|part| Ok(matches!(call(part), Some(("array_length", [_]))))).unwrap_or(false);
        match call(expr)? {
            ("generate_series", [_, end]) if is_ordinality(end) => Some(IntegerType::Bigint),
            (name, args) if LIST_BUILDERS.contains(&name) || (WIDEST_ARGUMENT.contains(&name) && ty.is_nested()) => {
                Some(self.widest(args.iter(), inputs))
            }
            ("array_positions", _) => Some(IntegerType::Integer),
            ("array_agg" | "array_element" | "array_repeat", [first, ..]) => Some(self.expr(first, inputs)),
            (_, [first, ..]) if ty.is_nested() && type_of(first, inputs).as_ref() == Some(&ty) => Some(self.expr(first, inputs)),
            _ => None,
        }
    }

    /// The widest type of the columns with this name. The binder gives no relation the name of one that encloses it.
    fn outer(&mut self, column: &Column, root: &LogicalPlan) -> Option<IntegerType> {
        let mut widest = None;
        // The closure never fails.
        let _ = root.apply_plans(|node| {
            let index = node.schema().maybe_index_of_column(column);
            let Some(index) = index.filter(|_| matches!(node, LogicalPlan::SubqueryAlias(_) | LogicalPlan::TableScan(_))) else {
                return Ok(TreeNodeRecursion::Continue);
            };
            widest = widest.max(Some(self.column(node, index)));
            Ok(TreeNodeRecursion::Jump)
        });
        widest
    }

    /// The type of an operator or a function that has 64 bits here, and can have 32 in PostgreSQL.
    fn narrowed(&mut self, expr: &Expr, inputs: &[&LogicalPlan]) -> Option<IntegerType> {
        match expr {
            _ if !self.narrows => None,
            Expr::BinaryExpr(binary) => match binary.op {
                Operator::Minus => (type_of(&binary.right, inputs)? == DataType::Date32).then_some(IntegerType::Integer),
                Operator::BitwiseAnd | Operator::BitwiseOr | Operator::BitwiseXor => {
                    Some(self.expr(&binary.left, inputs).max(self.expr(&binary.right, inputs)))
                }
                Operator::BitwiseShiftLeft | Operator::BitwiseShiftRight => Some(self.expr(&binary.left, inputs)),
                _ => None,
            },
            Expr::ScalarFunction(call) => match (call.name(), call.args.as_slice()) {
                ("exact_name" | "gcd" | "lcm", args) => Some(self.widest(args.iter(), inputs)),
                ("nullif", [value, other]) => Some(match self.expr(other, inputs) {
                    IntegerType::Numeric => IntegerType::Numeric,
                    _ => self.expr(value, inputs),
                }),
                (name, _) => INTEGER_RESULT.contains(&name).then_some(IntegerType::Integer),
            },
            Expr::AggregateFunction(call) => match call.func.name() {
                "grouping" => Some(IntegerType::Integer),
                "bit_and" | "bit_or" | "bit_xor" => Some(self.widest(call.params.args.iter(), inputs)),
                _ => None,
            },
            // The planner casts these unsigned results. A cast that the query has lies further out.
            Expr::Cast(cast) => match &*cast.expr {
                Expr::ScalarFunction(call) => (call.name() == "array_length").then_some(IntegerType::Integer),
                Expr::Column(column) => column.name.starts_with("ntile(").then_some(IntegerType::Integer),
                _ => None,
            },
            _ => None,
        }
    }

    fn widest<'a>(&mut self, exprs: impl Iterator<Item = &'a Expr>, inputs: &[&LogicalPlan]) -> IntegerType {
        exprs.map(|expr| self.expr(expr, inputs)).max().unwrap_or(IntegerType::Integer)
    }

    fn aggregate(&mut self, name: &str, args: &[Expr], inputs: &[&LogicalPlan]) -> IntegerType {
        match args.first() {
            Some(arg) if name == "sum" && self.expr(arg, inputs) >= IntegerType::Bigint => IntegerType::Numeric,
            Some(arg) if FIRST_ARGUMENT.contains(&name) => self.expr(arg, inputs),
            _ => IntegerType::Bigint,
        }
    }

    fn named(&mut self, column: &Column, inputs: &[&LogicalPlan]) -> IntegerType {
        let found = inputs.iter().find_map(|input| Some((*input, input.schema().maybe_index_of_column(column)?)));
        found.map_or(IntegerType::Bigint, |(input, index)| self.column(input, index))
    }

    fn column(&mut self, plan: &LogicalPlan, index: usize) -> IntegerType {
        let key = (std::ptr::from_ref(plan), index);
        if let Some(ty) = self.traced.get(&key) {
            return *ty;
        }
        // An inlined view can repeat the name of an outer relation, which closes a cycle.
        self.traced.insert(key, IntegerType::Integer);
        let ty = self.trace(plan, index);
        self.traced.insert(key, ty);
        ty
    }

    fn trace(&mut self, plan: &LogicalPlan, index: usize) -> IntegerType {
        let (inputs, width) = (plan.inputs(), plan.schema().fields().len());
        // The results of aggregate and window functions are the last columns.
        let among = |calls: &[Expr]| (index + calls.len()).checked_sub(width);
        let source = match plan {
            LogicalPlan::Projection(projection) => projection.expr.get(index),
            LogicalPlan::Distinct(Distinct::On(distinct)) => distinct.select_expr.get(index),
            LogicalPlan::Window(window) => among(&window.window_expr).map(|at| &window.window_expr[at]),
            LogicalPlan::Aggregate(aggregate) => match among(&aggregate.aggr_expr) {
                Some(at) => aggregate.aggr_expr.get(at),
                None if aggregate.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_))) => None,
                None => aggregate.group_expr.get(index),
            },
            LogicalPlan::Values(values) => return self.widest(values.values.iter().map(|row| before_widening(&row[index])), &[]),
            LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) => {
                return inputs.iter().map(|input| self.column(input, index)).max().unwrap_or(IntegerType::Bigint);
            }
            LogicalPlan::Unnest(unnest) if self.root.is_some() => {
                return unnest.dependency_indices.get(index).map_or(IntegerType::Bigint, |from| self.column(&unnest.input, *from));
            }
            LogicalPlan::TableScan(scan) if self.root.is_some() && series::is_narrow(scan) => return IntegerType::Integer,
            _ if inputs.is_empty() => {
                return match declared_type(plan, index) {
                    Some(SqlType::Smallint | SqlType::Integer) if !self.widens => IntegerType::Integer,
                    Some(SqlType::SmallintArray | SqlType::IntegerArray) if self.root.is_some() => IntegerType::Integer,
                    Some(SqlType::Numeric(_)) => IntegerType::Numeric,
                    _ => self.declared(plan.schema().field(index).data_type()),
                };
            }
            _ => None,
        };
        match source {
            Some(expr) => self.expr(expr, &inputs),
            None => self.named(&Column::from(plan.schema().qualified_field(index)), &inputs),
        }
    }
}

/// Removes the cast that DataFusion adds to `1::int` in a column of `VALUES` that also has plain literals.
fn before_widening(cell: &Expr) -> &Expr {
    match cell {
        Expr::Cast(cast) if matches!(*cast.expr, Expr::Cast(_)) => cast.expr.as_ref(),
        _ => cell,
    }
}
