//! The walk over an expression. Operands are bound first, and then converted to the types that their operator needs.

use crate::grammar::template::{check_repeatable, string_of};
use crate::resolve::binder::Binder;
use crate::resolve::nodes::{
    self, call, combine, derived, each_expr, each_operand, expand, normalized, row_fields, table_alias, take, unnested, unnested_mut,
    wildcard,
};
use crate::resolve::scope::Output;
use crate::resolve::types::Context;
use crate::resolve::value_type::{BIGINT, Type};
use common::value::pg_array;
use common::{Reason, Result};
use datafusion::sql::sqlparser::ast::{AccessExpr, BinaryOperator, Expr, Query, SetExpr, Subscript, TableFactor, Value};

impl Binder<'_> {
    pub(in crate::resolve) fn expr_of_type(&mut self, expr: &mut Expr, ty: &Type) -> Result<()> {
        self.expr(expr)?;
        self.convert(&mut [expr], ty, Context::Cast).map(drop)
    }

    pub(in crate::resolve) fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let Some(test) = self.whole_row_test(expr)? {
            *expr = test;
            return Ok(());
        }
        compare_rows_in_subquery(expr);
        search_array_literal(expr);
        match expr {
            Expr::Value(_) | Expr::TypedString(_) => {}
            Expr::Identifier(name) => *expr = self.reference(std::slice::from_ref(name))?,
            Expr::CompoundIdentifier(parts) => *expr = self.reference(parts)?,
            Expr::QualifiedWildcard(name, _) => *expr = self.record(self.expect_relation(name)?, "named_struct")?,
            Expr::Wildcard(_) => return Err(Reason::SyntaxError.error("* is not a value: name a column, or a table for its whole row")),
            Expr::CompoundFieldAccess { root, access_chain } => *expr = self.access(take(root), std::mem::take(access_chain))?,
            Expr::Tuple(fields) => self.row(fields)?,
            Expr::Function(_) => self.call(expr)?,
            Expr::Exists { subquery, .. } => drop(self.subquery(subquery)?),
            Expr::Subquery(query) => {
                // The executor drops the field metadata that marks these types.
                let ty = self.value_subquery(query, 1)?.remove(0).ty;
                if matches!(ty, Type::Json | Type::Uuid) {
                    *expr = call(if ty == Type::Json { "as_json" } else { "as_uuid" }, vec![take(expr)]);
                    self.has_renamed = true;
                }
            }
            Expr::InSubquery { expr: value, subquery, .. } => {
                let windows = self.level().window_calls;
                self.search(value, subquery)?;
                if is_row(value) && self.level().window_calls > windows {
                    return Err(Reason::FeatureNotSupported
                        .error("a window function in a row before IN (SELECT …) is not supported: compute it in a subquery in FROM"));
                }
                if is_row(value) && self.level().clause.follows_grouping() {
                    self.level_mut().searched_rows.push(nodes::canonical(value));
                }
            }
            Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. } if matches!(**right, Expr::Subquery(_)) => {
                if let Expr::Subquery(query) = right.as_mut() {
                    self.search(left, query)?;
                }
                if is_row(left) {
                    return Err(Reason::FeatureNotSupported.error(
                        "a row is compared with a subquery only by = ANY and <> ALL: write EXISTS, and compare the rows in its WHERE",
                    ));
                }
            }
            Expr::BinaryOp { left, op, right } if is_row(left) && matches!(unnested(right), Expr::Subquery(_)) => {
                *expr = self.compare_with_row_subquery(take(left), op, take(unnested_mut(right)))?;
            }
            Expr::IsNull(value) => *expr = self.null_test_of_value(take(value), Expr::IsNull)?,
            Expr::IsNotNull(value) => *expr = self.null_test_of_value(take(value), Expr::IsNotNull)?,
            _ => {
                each_operand(expr, &mut |operand| self.expr(operand))?;
                self.convert_operands(expr)?;
            }
        }
        Ok(())
    }

    /// Binds the fields of a row constructor or of a row of `VALUES`, where `t.*` stands for the columns of `t`.
    pub(in crate::resolve) fn row(&mut self, fields: &mut Vec<Expr>) -> Result<()> {
        for mut value in std::mem::take(fields) {
            if let Expr::QualifiedWildcard(name, _) = &value {
                fields.extend(self.fields(self.expect_relation(name)?));
            } else {
                self.expr(&mut value)?;
                fields.push(value);
            }
        }
        Ok(())
    }

    /// A column that holds rows is tested field by field, like the rows themselves.
    fn null_test_of_value(&mut self, mut value: Expr, test: fn(Box<Expr>) -> Expr) -> Result<Expr> {
        each_expr(&mut value, &mut |value| self.expr(value))?;
        let fields = if !is_row(&value) && self.is_record(&value) { self.struct_fields(&value) } else { None };
        let tests = fields.unwrap_or_else(|| vec![value]).into_iter().map(|value| test(Box::new(value)));
        Ok(combine(tests.collect(), &BinaryOperator::And))
    }

    /// Binds fields and subscripts. The leading names of `t.tags[1]` and of `(t).tags` are a column reference.
    fn access(&mut self, mut root: Expr, chain: Vec<AccessExpr>) -> Result<Expr> {
        let name = |step: &AccessExpr| if let AccessExpr::Dot(Expr::Identifier(name)) = step { Some(name.clone()) } else { None };
        let names: Vec<_> = chain.iter().map_while(name).collect();
        let mut consumed = 0;
        if let Expr::Identifier(first) = &root {
            consumed = names.len();
            root = self.reference(&[std::slice::from_ref(first), &names].concat())?;
        } else if let (Some(found), Some(column)) = (self.whole_row(&root)?, names.first().map(normalized)) {
            consumed = 1;
            root = self.column_of(found, &column)?.ok_or_else(|| self.undefined_column(&[column]))?;
        } else {
            self.expr(&mut root)?;
            // The fields of a row constructor are `f1`, `f2` and so on. The planner counts from `c0`.
            let number = names.first().and_then(|name| normalized(name).strip_prefix('f')?.parse::<usize>().ok()?.checked_sub(1));
            if let Some(member) = number.filter(|_| self.is_record(&root)).map(|at| nodes::field(root.clone(), &[format!("c{at}")]))
                && self.struct_fields(&root).is_some_and(|fields| fields.contains(&member))
            {
                (root, consumed) = (member, 1);
            }
        }
        let mut access_chain: Vec<AccessExpr> = chain.into_iter().skip(consumed).collect();
        for (at, step) in access_chain.iter_mut().enumerate() {
            let AccessExpr::Subscript(subscript) = step else { continue };
            // Alone, a series has the type of its elements. Under a subscript it is a list.
            if at == 0 && !nodes::contains(&root, |part| nodes::is_call_of(part, &["generate_series"])) {
                check_subscript(&self.type_of(&root), subscript)?;
            }
            each_expr(subscript, &mut |index| {
                let is_position = at == 0 && self.is_unknown(index) && matches!(self.type_of(&root), Type::List(_));
                if is_position { self.expr_of_type(index, &BIGINT) } else { self.expr(index) }
            })?;
        }
        Ok(if access_chain.is_empty() { root } else { Expr::CompoundFieldAccess { root: Box::new(root), access_chain } })
    }

    /// Binds a subquery that must have `width` columns.
    pub(super) fn value_subquery(&mut self, query: &mut Query, width: usize) -> Result<Vec<Output>> {
        let columns = self.subquery(query)?;
        if columns.len() != width {
            let message = match (width, columns.len()) {
                (1, 2..) => "a subquery that is used as a value has more than one column: select one".to_owned(),
                (_, found) => format!("cannot compare rows of {width} and {found} fields: give the subquery {width} columns"),
            };
            return Err(Reason::SyntaxError.error(message));
        }
        self.subqueries.insert(query.clone(), columns.clone());
        Ok(columns)
    }

    /// Binds `value IN (query)`, and likewise `ANY` and `ALL`.
    fn search(&mut self, value: &mut Expr, query: &mut Query) -> Result<()> {
        // The optimizer joins only to a subquery that has a select list.
        if matches!(*query.body, SetExpr::Values(_)) {
            *query.body = derived(vec![wildcard()], query.body.as_ref().clone(), table_alias("searched", &[]));
        }
        let earlier = self.level().aggregates.len();
        each_expr(value, &mut |value| self.expr(value))?;
        // Lowering moves the fields of a row into the subquery.
        self.level_mut().aggregates[earlier..].iter_mut().for_each(|aggregate| aggregate.is_in_subquery |= is_row(value));
        let fields = if is_row(value) { row_fields(value).unwrap_or_default() } else { vec![value] };
        let columns = self.value_subquery(query, fields.len())?;
        fields.into_iter().zip(columns).try_for_each(|(value, column)| self.convert(&mut [value], &column.ty, Context::Cast).map(drop))
    }

    /// `(a, b) < (SELECT x, y …)` compares with `((SELECT x …), (SELECT y …))`.
    fn compare_with_row_subquery(&mut self, mut row: Expr, op: &BinaryOperator, mut right: Expr) -> Result<Expr> {
        let mut fields = Vec::new();
        if let Expr::Subquery(query) = &mut right {
            self.search(&mut row, query)?;
            let (columns, relation) = (self.subqueries.get(query).cloned().unwrap_or_default(), self.relation_name("__compared"));
            let alias = Some(nodes::table_alias(&relation, &[]));
            let rows = TableFactor::Derived { lateral: false, subquery: query.clone(), alias, sample: None };
            fields.extend(columns.iter().map(|column| {
                let item = nodes::aliased(nodes::reference(&relation, &column.planned), &column.planned);
                Expr::Subquery(nodes::query(SetExpr::Select(Box::new(nodes::select(vec![item], Some(rows.clone()))))))
            }));
        }
        check_repeatable(&right)?;
        expand(&format!("$1 {op} $2"), &[&row, &Expr::Tuple(fields)])
    }
}

fn is_row(expr: &Expr) -> bool {
    matches!(unnested(expr), Expr::Tuple(_)) || nodes::is_call_of(unnested(expr), &["row"])
}

/// `row = ANY (query)` is `IN`, and `row <> ALL (query)` is `NOT IN`. Only those forms compare field by field.
fn compare_rows_in_subquery(expr: &mut Expr) {
    let negated = matches!(expr, Expr::AllOp { .. });
    if let Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. } | Expr::AllOp { left, compare_op: BinaryOperator::NotEq, right } =
        expr
        && let Expr::Subquery(query) = right.as_ref()
        && is_row(left)
    {
        *expr = Expr::InSubquery { expr: left.clone(), subquery: query.clone(), negated };
    }
}

/// `x = ANY('{1,2}')` is an `IN` list. Each element then gets the exact type of a literal, and a key part gives row ranges.
fn search_array_literal(expr: &mut Expr) {
    let negated = matches!(expr, Expr::AllOp { .. });
    if let Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. } | Expr::AllOp { left, compare_op: BinaryOperator::NotEq, right } =
        expr
        && let Some(elements) = string_of(right).and_then(|text| pg_array::split(text, text.len())).filter(|elements| !elements.is_empty())
    {
        let list = elements.iter().map(|element| element.as_deref().map_or(Expr::value(Value::Null), nodes::string)).collect();
        *expr = Expr::InList { expr: Box::new(take(left)), list, negated };
    }
}

fn check_subscript(ty: &Type, subscript: &Subscript) -> Result<()> {
    let is_scalar = ty.numeric_rank().is_some() || matches!(ty, Type::Bool | Type::Date | Type::Time | Type::Timestamp | Type::Interval);
    let message = match subscript {
        _ if is_scalar => format!("cannot subscript a value of type {}: only lists and JSON have subscripts", ty.sql().unwrap_or_default()),
        Subscript::Slice { .. } if *ty == Type::Json => "a JSON subscript cannot be a slice: use jsonb_array_elements".to_owned(),
        _ => return Ok(()),
    };
    Err(Reason::DatatypeMismatch.error(message))
}
