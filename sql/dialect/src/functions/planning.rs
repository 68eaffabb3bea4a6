//! Rewrites that depend on types: the planner of operators and subscripts, and the analyzer rule for casts, JSON and UUIDs.

use super::document::validate;
use super::json_search;
use super::marks::Mark;
use super::propagation;
use super::row_function::{is_binary, is_list, is_text};
use super::text::uuid;
use crate::plan_traversal::{PlanNode, TreeNode};
use common::value::{is_json, is_uuid};
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue, internal_err, plan_err};
use datafusion::config::ConfigOptions;
use datafusion::functions_nested::expr_fn::{array_compact, array_has_all, array_has_any};
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, ExprSchemable, GetFieldAccess, LogicalPlan, Operator, ScalarUDF, TryCast};
use datafusion::logical_expr::{binary_expr, cast, lit};
use datafusion::optimizer::AnalyzerRule;
use datafusion::sql::sqlparser::ast::BinaryOperator;

/// The expression planner and the analyzer rule. Both call the given functions by name.
#[derive(Debug)]
pub(super) struct TypedRewrites(pub Vec<ScalarUDF>);

fn field_of(expr: &Expr, schema: &DFSchema) -> Option<FieldRef> {
    expr.to_field(schema).ok().map(|(_, field)| field)
}

fn type_of(expr: &Expr, schema: &DFSchema) -> DataType {
    expr.get_type(schema).unwrap_or(DataType::Null)
}

fn is_document(expr: &Expr, schema: &DFSchema) -> bool {
    field_of(expr, schema).is_some_and(|field| is_json(&field) && is_text(field.data_type()))
}

/// Whether this is the type of a column family, which maps binary qualifiers to values.
fn has_binary_keys(ty: &DataType) -> bool {
    let DataType::Map(entry, _) = ty else { return false };
    matches!(entry.data_type(), DataType::Struct(fields) if fields.first().is_some_and(|key| *key.data_type() == DataType::Binary))
}

fn is_composite(ty: &DataType) -> bool {
    is_list(ty) || matches!(ty, DataType::Struct(_))
}

fn has_elements(ty: &DataType, is_wanted: fn(&DataType) -> bool) -> bool {
    matches!(ty, DataType::List(element) if is_wanted(element.data_type()))
}

fn is_id(expr: &Expr, schema: &DFSchema) -> bool {
    field_of(expr, schema).is_some_and(|field| is_uuid(&field) && is_text(field.data_type()))
}

/// The text of a string literal, which takes the type of the other operand.
fn untyped(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Literal(value, _) => value.try_as_str().flatten(),
        _ => None,
    }
}

/// Whether one operand is JSON, and the other is JSON or a string literal.
fn are_documents(left: &Expr, right: &Expr, schema: &DFSchema) -> bool {
    let (left_is, right_is) = (is_document(left, schema), is_document(right, schema));
    (left_is && (right_is || untyped(right).is_some())) || (right_is && untyped(left).is_some())
}

/// A string literal in the canonical form of a UUID. Other expressions stay as they are.
fn uuid_literal(expr: &Expr) -> Result<Expr> {
    untyped(expr).map_or_else(|| Ok(expr.clone()), |text| uuid(text).map(lit))
}

impl TypedRewrites {
    fn call(&self, name: &str, args: Vec<Expr>) -> Result<Expr> {
        match self.0.iter().find(|function| function.name() == name) {
            Some(function) => Ok(function.call(args)),
            None => internal_err!("the function {name} is not defined"),
        }
    }

    /// DataFusion counts a negative subscript from the end of the list. In PostgreSQL it lies before the start.
    fn subscript(&self, index: Expr, least: i64) -> Result<Expr> {
        match index {
            Expr::Literal(ScalarValue::Int64(Some(at)), _) if at >= 0 => Ok(lit(at.max(least))),
            Expr::Literal(ScalarValue::Int32(Some(at)), _) if at >= 0 => Ok(lit(i64::from(at).max(least))),
            Expr::Literal(ScalarValue::Int64(Some(_)) | ScalarValue::Int32(Some(_)), _) => {
                plan_err!("a negative subscript selects nothing in PostgreSQL: to count from the end, write list_extract or list_slice")
            }
            other => self.call("at_least", vec![other, lit(least)]),
        }
    }
}

impl ExprPlanner for TypedRewrites {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        let RawBinaryExpr { op, left, right } = raw;
        let has_list = || is_list(&type_of(&left, schema)) || is_list(&type_of(&right, schema));
        let name = match op {
            BinaryOperator::Arrow => "json_get",
            BinaryOperator::LongArrow => "json_get_text",
            BinaryOperator::HashArrow => "json_get_path",
            BinaryOperator::HashLongArrow => "json_get_path_text",
            BinaryOperator::Question => "jsonb_exists",
            BinaryOperator::QuestionPipe => "jsonb_exists_any",
            BinaryOperator::QuestionAnd => "jsonb_exists_all",
            BinaryOperator::HashMinus => "jsonb_delete_path",
            BinaryOperator::Minus if is_document(&left, schema) && has_list() => "jsonb_delete_all",
            BinaryOperator::Minus if is_document(&left, schema) => "jsonb_delete",
            // A null element equals no other element.
            BinaryOperator::PGOverlap if has_list() => return Ok(PlannerResult::Planned(array_has_any(array_compact(left), right))),
            BinaryOperator::AtArrow | BinaryOperator::ArrowAt => {
                let lists = has_list();
                let (whole, part) = if op == BinaryOperator::AtArrow { (left, right) } else { (right, left) };
                let contains =
                    if lists { array_has_all(array_compact(whole), part) } else { self.call("jsonb_contains", vec![whole, part])? };
                return Ok(PlannerResult::Planned(contains));
            }
            BinaryOperator::StringConcat if !has_list() => {
                let (left, right) = (concat_operand(left, schema), concat_operand(right, schema));
                return Ok(PlannerResult::Original(RawBinaryExpr { op, left, right }));
            }
            // Beside a list, an untyped null is a list and not an element.
            BinaryOperator::StringConcat => {
                let typed = |value: Expr, list: &Expr| match value {
                    Expr::Literal(ScalarValue::Null, _) => cast(value, type_of(list, schema)),
                    other => other,
                };
                let left = typed(left, &right);
                let right = typed(right, &left);
                return Ok(PlannerResult::Original(RawBinaryExpr { op, left, right }));
            }
            _ => return Ok(PlannerResult::Original(RawBinaryExpr { op, left, right })),
        };
        Ok(PlannerResult::Planned(self.call(name, vec![left.unalias(), right.unalias()])?))
    }

    fn plan_field_access(&self, raw: RawFieldAccessExpr, schema: &DFSchema) -> Result<PlannerResult<RawFieldAccessExpr>> {
        let RawFieldAccessExpr { expr, field_access } = raw;
        let (list, document) = (is_list(&type_of(&expr, schema)), is_document(&expr, schema));
        let field_access = match field_access {
            GetFieldAccess::NamedStructField { name } if document => {
                return Ok(PlannerResult::Planned(self.call("json_get", vec![expr, lit(name)])?));
            }
            GetFieldAccess::NamedStructField { name } if has_binary_keys(&type_of(&expr, schema)) => {
                GetFieldAccess::NamedStructField { name: name.cast_to(&DataType::Binary)? }
            }
            GetFieldAccess::ListIndex { key } if document => return Ok(PlannerResult::Planned(self.call("json_get", vec![expr, *key])?)),
            GetFieldAccess::ListIndex { key } if list => GetFieldAccess::ListIndex { key: Box::new(self.subscript(*key, 0)?) },
            GetFieldAccess::ListRange { start, stop, stride } if list => {
                GetFieldAccess::ListRange { start: Box::new(self.subscript(*start, 1)?), stop: Box::new(self.subscript(*stop, 0)?), stride }
            }
            other => other,
        };
        Ok(PlannerResult::Original(RawFieldAccessExpr { expr, field_access }))
    }
}

/// An explicit cast gives numbers and times PostgreSQL's text.
fn concat_operand(expr: Expr, schema: &DFSchema) -> Expr {
    let ty = type_of(&expr, schema);
    if ty.is_numeric() || ty.is_temporal() || ty == DataType::Boolean { cast(expr, DataType::Utf8) } else { expr }
}

impl AnalyzerRule for TypedRewrites {
    fn name(&self) -> &str {
        "text_and_json_types"
    }

    fn analyze(&self, plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        // A rewrite can change the metadata of a field, so all later nodes recompute their schemas.
        let mut changed = false;
        let rewritten = plan.transform_plans_up(|node| {
            let node = if changed { self.with_dependent_marks(node, config)? } else { node };
            let (schema, names) = (merge_schema(&node.inputs()), NamePreserver::new(&node));
            let passes_marks = |input: &&LogicalPlan| !matches!(input, LogicalPlan::Projection(_));
            let inputs: Vec<LogicalPlan> = node.inputs().into_iter().filter(passes_marks).cloned().collect();
            let node = node.map_exprs(|expr| {
                let name = names.save(&expr);
                let expr = expr.transform_up(|part| {
                    let Transformed { data: part, transformed, .. } =
                        json_search::by_value(part, &schema, &|name: &str, operand: Expr| self.call(name, vec![operand]))?;
                    let new = self.rewritten(&part, &schema).transpose().or_else(|| self.with_lost_mark(&part, &inputs, &schema));
                    Ok(new.transpose()?.map_or(Transformed::new_transformed(part, transformed), Transformed::yes))
                })?;
                Ok(expr.update_data(|expr| name.restore(expr)))
            })?;
            changed |= node.transformed;
            if changed { propagation::with_new_schema(node.data).map(Transformed::yes) } else { Ok(node) }
        })?;
        Ok(rewritten.data)
    }
}

impl TypedRewrites {
    /// Passes the marks that a node's inputs have gained to its correlated subqueries, or to its recursive term.
    fn with_dependent_marks(&self, mut node: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        let call = |name: &str, expr: Expr| self.call(name, vec![expr]);
        let correlated = |query: LogicalPlan, outer: &DFSchema| {
            let query = propagation::mark_outer_references(query, outer, &call)?;
            if query.transformed { self.analyze(query.data, config).map(Transformed::yes) } else { Ok(query) }
        };
        match &mut node {
            LogicalPlan::Join(join) => join.right = correlated(join.right.as_ref().clone(), join.left.schema())?.data.into(),
            LogicalPlan::RecursiveQuery(query) => {
                query.recursive_term = propagation::with_marks_of(query.static_term.schema(), &query.recursive_term, &call)?;
            }
            _ => {}
        }
        let outer = merge_schema(&node.inputs());
        Ok(node.map_subplans(|query| correlated(query, &outer))?.data)
    }

    fn with_lost_mark(&self, expr: &Expr, inputs: &[LogicalPlan], schema: &DFSchema) -> Option<Result<Expr>> {
        let (mark, expr) = propagation::lost(expr, inputs, schema)?;
        Some(self.call(mark.marker(is_list(&type_of(&expr, schema))), vec![expr]))
    }

    fn rewritten(&self, expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
        match expr {
            Expr::Cast(Cast { expr: value, field }) => self.conversion(value, field.data_type(), schema),
            Expr::TryCast(TryCast { expr: value, field }) if is_text(field.data_type()) => {
                self.conversion(value, field.data_type(), schema)
            }
            Expr::BinaryExpr(binary) => self.operation(binary, schema),
            Expr::InList(InList { expr: value, list, negated }) if is_id(value, schema) => {
                Ok(Some(value.as_ref().clone().in_list(list.iter().map(uuid_literal).collect::<Result<_>>()?, *negated)))
            }
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|(_, result)| result).chain(&case.else_expr);
                self.marked(expr, &results.map(|result| result.as_ref()).collect::<Vec<&Expr>>(), schema)
            }
            Expr::ScalarFunction(call) => match (call.name(), call.args.as_slice()) {
                ("coalesce" | "nvl", args) => self.marked(expr, &args.iter().collect::<Vec<_>>(), schema),
                ("nullif", [left, right])
                    if are_documents(left, right, schema) && untyped(right).is_none_or(|text| validate(text).is_ok()) =>
                {
                    self.call("jsonb_nullif", call.args.clone()).map(Some)
                }
                // The planner looks for nulls like this in `ALL(list)`, but its function cannot compare rows.
                ("array_position", [list, Expr::Literal(ScalarValue::Null, _), start])
                    if *start == lit(1_i64) && has_elements(&type_of(list, schema), is_composite) =>
                {
                    Ok(Some(cast(self.call("null_position", vec![list.clone()])?, DataType::UInt64)))
                }
                // These functions need no mark on their operand.
                ("as_json" | "json_from_elements", [Expr::ScalarFunction(marker)]) if marker.name().starts_with("as_json") => {
                    Ok(Some(call.func.call(marker.args.clone())))
                }
                ("character_length", [value]) if is_binary(&type_of(value, schema)) => {
                    Ok(Some(cast(self.call("value_length", vec![value.clone()])?, type_of(expr, schema))))
                }
                ("concat" | "concat_ws" | "format", args) if !is_list(&type_of(expr, schema)) => {
                    let shown = args.iter().map(|arg| self.output_text(call.name(), arg, schema)).collect::<Result<Vec<_>>>()?;
                    Ok((shown != args).then(|| call.func.call(shown)))
                }
                _ => Ok(None),
            },
            _ => Ok(None),
        }
    }

    /// An argument of `concat` or `format` as text. A boolean is `t` or `f` there, unlike in a cast.
    fn output_text(&self, function: &str, arg: &Expr, schema: &DFSchema) -> Result<Expr> {
        let ty = type_of(arg, schema);
        if ty == DataType::Boolean || is_composite(&ty) || (function == "format" && is_binary(&ty)) {
            return self.call("text_out", vec![arg.clone()]);
        }
        Ok(concat_operand(arg.clone(), schema))
    }

    fn conversion(&self, value: &Expr, to: &DataType, schema: &DFSchema) -> Result<Option<Expr>> {
        let from = type_of(value, schema);
        let is_marked_list = || {
            has_elements(&from, is_text)
                && field_of(value, schema)
                    .is_some_and(|field| Mark::of_computed_list(&field).is_some_and(|mark| mark.stored_type(to) != *to))
        };
        let name = if is_text(&from) && is_binary(to) {
            "bytea_in"
        } else if is_list(to) && (is_text(&from) || is_marked_list()) {
            "array_in"
        } else if has_elements(&from, |ty| ty.is_floating() || ty.is_decimal()) && has_elements(to, DataType::is_integer) {
            "rounded_elements"
        } else if to.is_numeric() && is_document(value, schema) {
            if to.is_integer() { "json_integer_text" } else { "json_number_text" }
        } else if is_document(value, schema) || is_id(value, schema) || (is_text(to) && (is_composite(&from) || is_binary(&from))) {
            // A plain cast would keep the metadata that marks JSON and UUIDs.
            "text_out"
        } else {
            return Ok(None);
        };
        self.call(name, vec![value.clone()])?.cast_to(to, schema).map(Some)
    }

    fn operation(&self, binary: &BinaryExpr, schema: &DFSchema) -> Result<Option<Expr>> {
        let (left, op, right) = (binary.left.as_ref(), binary.op, binary.right.as_ref());
        let equality = matches!(op, Operator::Eq | Operator::NotEq | Operator::IsDistinctFrom | Operator::IsNotDistinctFrom);
        let ordering = matches!(op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq);
        if !equality && !ordering && op != Operator::StringConcat {
            return Ok(None);
        }
        if are_documents(left, right, schema) {
            let canonical = |side: &Expr| self.call("jsonb_canonical", vec![side.clone()]);
            return match op {
                Operator::StringConcat => self.call("jsonb_concat", vec![left.clone(), right.clone()]).map(Some),
                _ if equality => Ok(Some(binary_expr(canonical(left)?, op, canonical(right)?))),
                _ => Ok(Some(binary_expr(self.call("jsonb_cmp", vec![left.clone(), right.clone()])?, op, lit(0_i64)))),
            };
        }
        if op != Operator::StringConcat && (is_id(left, schema) || is_id(right, schema)) {
            return Ok(Some(binary_expr(uuid_literal(left)?, op, uuid_literal(right)?)));
        }
        Ok(None)
    }

    /// Marks a choice among JSON values or among UUIDs as having that type. String literals among them must be valid.
    fn marked(&self, choice: &Expr, results: &[&Expr], schema: &DFSchema) -> Result<Option<Expr>> {
        let all = |is: fn(&Expr, &DFSchema) -> bool| {
            results.iter().any(|result| is(result, schema))
                && results.iter().all(|result| is(result, schema) || matches!(result, Expr::Literal(..)))
        };
        let has_literal = results.iter().any(|result| untyped(result).is_some());
        let name = if all(is_document) {
            if has_literal { "json_in" } else { "as_json" }
        } else if all(is_id) {
            if has_literal { "uuid_in" } else { "as_uuid" }
        } else {
            return Ok(None);
        };
        self.call(name, vec![choice.clone()]).map(Some)
    }
}
