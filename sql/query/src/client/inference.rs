//! Parameter type inference. The syntax decides first, as in `$1::date` and `LIMIT $1`. Then the plan does: the binder casts most
//! parameters to the type of their context, and leaves those beside times, decimals and text to the rules here.

use super::binding::{parameter, position, query_of};
use super::types::{PgType, Scalar};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, lit};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, LimitClause, VisitorMut};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use sql_dialect::traversal::VisitMut;
use std::collections::HashSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

/// Functions whose arguments have one type.
const UNIFORM_FUNCTIONS: [&str; 8] = ["coalesce", "nvl", "nullif", "greatest", "least", "make_array", "array_has_all", "array_has_any"];

/// The types of a statement's parameters, as far as they are known. The first type that is found for a parameter stays.
#[derive(Debug, Default)]
pub(super) struct Inference {
    pub types: Vec<Option<PgType>>,
    /// The parameters of `ANY` and `ALL`. The plan shows the type of their elements.
    arrays: HashSet<usize>,
}

/// A plan node, with the columns of its inputs.
struct Scope<'a> {
    node: &'a LogicalPlan,
    schema: DFSchema,
}

impl Inference {
    pub(super) fn new(declared: Vec<Option<PgType>>) -> Self {
        Self { types: declared, arrays: HashSet::new() }
    }

    /// The types, with text for those that are unknown.
    pub(super) fn resolved(&self) -> Vec<PgType> {
        let text = |at: usize| PgType { scalar: Scalar::Text, is_array: self.arrays.contains(&at) };
        self.types.iter().enumerate().map(|(at, ty)| ty.unwrap_or_else(|| text(at))).collect()
    }

    fn note(&mut self, parameter: Option<usize>, ty: Option<PgType>) {
        let Some(at) = parameter else { return };
        if self.types.len() <= at {
            self.types.resize(at + 1, None);
        }
        let ty = ty.map(|ty| PgType { is_array: ty.is_array || self.arrays.contains(&at), ..ty });
        self.types[at] = self.types[at].or(ty);
    }

    /// Counts the parameters and reads the types that the syntax shows. The statement then serves only for [`Self::read_plan`].
    pub(super) fn read_syntax(&mut self, statement: &mut Statement) {
        if let Some(query) = query_of(statement) {
            let ControlFlow::Continue(()) = query.visit(self);
        }
    }

    /// Reads the types that the operands around each placeholder imply.
    pub(super) fn read_plan(&mut self, plan: &LogicalPlan) -> Result<()> {
        plan.apply_plans(|node| {
            let scope = Scope { node, schema: merge_schema(&node.inputs()) };
            node.apply_exprs(|expr| {
                expr.apply(|part| {
                    self.read_expr(part, &scope);
                    Ok(TreeNodeRecursion::Continue)
                })
            })
        })?;
        Ok(())
    }

    fn assign(&mut self, expr: &Expr, ty: Option<PgType>) {
        if let Expr::Placeholder(placeholder) = expr {
            self.note(position(&placeholder.id), ty);
        }
    }

    fn unify<'e>(&mut self, operands: impl IntoIterator<Item = &'e Expr>, scope: &Scope<'_>) {
        let (placeholders, others): (Vec<_>, Vec<_>) = operands.into_iter().partition(|operand| is_placeholder(operand));
        for placeholder in placeholders {
            self.assign(placeholder, others.iter().find_map(|other| type_of(other, scope)));
        }
    }

    fn read_expr(&mut self, expr: &Expr, scope: &Scope<'_>) {
        match expr {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                for (operand, other) in [(left, right), (right, left)].into_iter().filter(|(operand, _)| is_placeholder(operand)) {
                    self.assign(operand, operand_type(*op, type_of(other, scope)));
                }
            }
            Expr::Cast(cast) => self.assign(&cast.expr, Some(PgType::of_field(&cast.field))),
            Expr::Between(range) => self.unify([&*range.expr, &*range.low, &*range.high], scope),
            Expr::InList(list) => self.unify([&*list.expr].into_iter().chain(&list.list), scope),
            Expr::Case(case) => {
                let (whens, thens): (Vec<_>, Vec<_>) = case.when_then_expr.iter().map(|(when, then)| (&**when, &**then)).unzip();
                self.unify(whens.into_iter().chain([case.expr.as_deref().unwrap_or(&lit(true))]), scope);
                self.unify(thens.into_iter().chain(case.else_expr.as_deref()), scope);
            }
            Expr::ScalarFunction(call) if call.args.iter().any(is_placeholder) => self.read_call(call, scope),
            _ => {}
        }
    }

    fn read_call(&mut self, call: &ScalarFunction, scope: &Scope<'_>) {
        match (call.name(), call.args.as_slice()) {
            (name, args) if UNIFORM_FUNCTIONS.contains(&name) => self.unify(args, scope),
            ("array_has" | "array_position" | "array_append" | "array_remove", [list, element]) => {
                self.assign(element, type_of(list, scope).map(|ty| ty.scalar.into()));
            }
            ("uuid_in", [text]) => self.assign(text, Some(Scalar::Uuid.into())),
            ("numeric", [number]) => self.assign(number, Some(Scalar::Numeric.into())),
            ("jsonb_contains" | "json_in", documents) => {
                documents.iter().for_each(|document| self.assign(document, Some(Scalar::Jsonb.into())))
            }
            ("json_get_path" | "json_get_path_text" | "jsonb_exists_any" | "jsonb_exists_all" | "jsonb_delete_path", [_, names]) => {
                self.assign(names, Some(PgType { scalar: Scalar::Text, is_array: true }));
            }
            ("date_bin" | "time_bucket", [width, times @ ..]) => {
                self.assign(width, Some(Scalar::Interval.into()));
                self.unify(times, scope);
            }
            (_, args) => {
                for (at, arg) in args.iter().enumerate().filter(|(_, arg)| is_placeholder(arg)) {
                    self.assign(arg, accepted_type(call, at, scope));
                }
            }
        }
    }
}

impl VisitorMut for Inference {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<Infallible> {
        let mut counts = vec![query.fetch.as_ref().and_then(|fetch| fetch.quantity.as_ref())];
        if let Some(LimitClause::LimitOffset { limit, offset, .. }) = &query.limit_clause {
            counts.extend([limit.as_ref(), offset.as_ref().map(|offset| &offset.value)]);
        }
        for count in counts.into_iter().flatten() {
            self.note(parameter(count), Some(Scalar::Int8.into()));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Infallible> {
        use ast::Expr as Sql;
        match &*expr {
            Sql::Cast { expr, data_type, .. } => self.note(parameter(expr), PgType::named(&without_modifier(&data_type.to_string()))),
            Sql::Like { pattern: text, .. } | Sql::ILike { pattern: text, .. } | Sql::AtTimeZone { time_zone: text, .. } => {
                self.note(parameter(text), Some(Scalar::Text.into()));
            }
            Sql::BinaryOp { left, op: BinaryOperator::Multiply, right } => {
                for (factor, other) in [(left, right), (right, left)] {
                    self.note(parameter(factor), matches!(**other, Sql::Interval(_)).then_some(Scalar::Float8.into()));
                }
            }
            Sql::AnyOp { left, compare_op, right, .. } | Sql::AllOp { left, compare_op, right } => {
                if let Some(at) = parameter(right).filter(|at| self.types.get(*at).is_none_or(Option::is_none)) {
                    self.arrays.insert(at);
                    *expr = Sql::BinaryOp { left: left.clone(), op: compare_op.clone(), right: right.clone() };
                }
            }
            other => self.note(parameter(other), None),
        }
        ControlFlow::Continue(())
    }
}

/// `numeric(5,2)[]` gives `numeric[]`.
fn without_modifier(name: &str) -> String {
    name.split(['(', ')']).step_by(2).collect()
}

fn is_placeholder(expr: &Expr) -> bool {
    matches!(expr, Expr::Placeholder(_))
}

fn type_of(expr: &Expr, scope: &Scope<'_>) -> Option<PgType> {
    let (_, field) =
        expr.to_field(&scope.schema).ok().filter(|(_, field)| !is_placeholder(expr) && *field.data_type() != DataType::Null)?;
    let is_wall_clock = sql_dialect::client::is_local_time(expr, scope.node, &scope.schema);
    Some(if is_wall_clock { Scalar::Timestamp.into() } else { PgType::of_field(&field) })
}

/// The type of an operand beside one of the type `other`.
fn operand_type(op: Operator, other: Option<PgType>) -> Option<PgType> {
    let scalar = match (op, other.map(|other| other.scalar)) {
        (Operator::And | Operator::Or, _) => Scalar::Bool,
        (Operator::StringConcat, _) => Scalar::Text,
        (Operator::Multiply | Operator::Divide, Some(Scalar::Interval)) => Scalar::Float8,
        _ => return other,
    };
    Some(scalar.into())
}

/// The first common type that a function accepts at a position. A later numeric argument is usually a count or an index.
fn accepted_type(call: &ScalarFunction, at: usize, scope: &Scope<'_>) -> Option<PgType> {
    let accepts = |ty: &PgType| {
        let mut args = call.args.clone();
        args[at] = lit(ScalarValue::try_from(ty.field("").data_type()).unwrap_or(ScalarValue::Null));
        call.func.call(args).to_field(&scope.schema).is_ok()
    };
    let is_fractional = at == 0 || ["power", "log", "atan2"].contains(&call.name());
    let numbers = if is_fractional { [Scalar::Float8, Scalar::Int4] } else { [Scalar::Int4, Scalar::Float8] };
    let others = [Scalar::Timestamptz, Scalar::Interval, Scalar::Bool];
    [Scalar::Text].into_iter().chain(numbers).chain(others).map(PgType::from).find(accepts)
}
