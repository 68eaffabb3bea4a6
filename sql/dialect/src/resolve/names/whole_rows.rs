//! Whole-row references, as in `count(t.*)`, `t IS NULL` and `to_json(t)`.
//!
//! The row of a table that an outer join did not match is null. That differs from a row of nulls, so such a table gets one more column,
//! [`PRESENCE`], which is null only then.

use super::references::Found;
use crate::resolve::binder::Binder;
use crate::resolve::nodes::{call, combine, expand, field, is_call_of, literal, normalized, reference, row_fields, string, unnested};
use crate::resolve::scope::PRESENCE;
use crate::resolve::value_type::Type;
use common::{Reason, Result};
use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Function, FunctionArguments, Value};

impl Binder<'_> {
    /// The relation that an unbound expression names, if it is `t` or `t.*`.
    pub(super) fn whole_row(&self, expr: &Expr) -> Result<Option<Found>> {
        let found = match unnested(expr) {
            Expr::Identifier(name) => self.bare_relation(&normalized(name))?,
            Expr::QualifiedWildcard(name, _) => Some(self.expect_relation(name)?),
            _ => None,
        };
        Ok(found.filter(|found| !self.relation(*found).is_scalar))
    }

    pub(super) fn fields(&mut self, found: Found) -> Vec<Expr> {
        self.relation(found).columns.clone().iter().map(|column| self.read(found.origin, column)).collect()
    }

    /// A value that is null exactly if the row is.
    pub(super) fn presence(&mut self, found: Found) -> Expr {
        self.references.push(found.origin);
        self.has_renamed = true;
        let relation = &mut self.levels[found.origin.level].relations[found.index];
        relation.needs_presence = true;
        let value = reference(&relation.planned, PRESENCE);
        self.note_shadowed(found.origin, &value);
        value
    }

    /// The row as one value. `constructor` takes names and values in turn.
    pub(super) fn record(&mut self, found: Found, constructor: &str) -> Result<Expr> {
        let mut values = self.fields(found);
        let relation = self.relation(found);
        if let Some(value) = values.pop_if(|_| relation.is_scalar) {
            return Ok(value);
        }
        // A JSON object may repeat a name. A struct may not.
        let is_repeated = |name: &str| relation.columns.iter().filter(|column| column.output.name == name).count() > 1;
        let names = relation.columns.iter().map(|column| &column.output).map(|output| {
            if output.name != output.planned && constructor != "json_row" && is_repeated(&output.name) {
                &output.planned
            } else {
                &output.name
            }
        });
        let names = names.enumerate().map(|(at, name)| relation.stored_names.get(at).unwrap_or(name));
        let mut row = call(constructor, names.clone().zip(values).flat_map(|(name, value)| [string(name), value]).collect());
        let documents: Vec<Expr> =
            names.zip(&relation.columns).filter(|(_, column)| column.output.ty == Type::Json).map(|(name, _)| string(name)).collect();
        if constructor != "json_row" && !documents.is_empty() {
            row = call("with_json_fields", std::iter::once(row).chain(documents).collect());
        }
        let is_padded = relation.is_padded;
        let row = if is_padded { expand("case when $1 is not null then $2 end", &[&self.presence(found), &row])? } else { row };
        self.records.extend((constructor != "json_row").then(|| row.clone()));
        Ok(row)
    }

    /// Whether a bound expression gives whole rows or row constructors, or lists of them.
    pub(in crate::resolve) fn is_record(&self, expr: &Expr) -> bool {
        match unnested(expr) {
            Expr::Tuple(_) => true,
            Expr::Array(list) => list.elem.iter().any(|element| self.is_record(element)),
            Expr::Subquery(query) | Expr::Function(Function { args: FunctionArguments::Subquery(query), .. }) => {
                self.subqueries.get(query).is_some_and(|columns| columns.iter().any(|column| column.is_record))
            }
            Expr::Function(function)
                if is_call_of(expr, &["array_agg", "coalesce", "first_value", "lag", "lead", "max", "min", "unnest"]) =>
            {
                crate::functions::arguments(function).is_some_and(|args| args.first().is_some_and(|value| self.is_record(value)))
            }
            expr => {
                is_call_of(expr, &["row"])
                    || self.records.contains(expr)
                    || self.bound_column(expr).is_some_and(|(_, column)| column.output.is_record)
            }
        }
    }

    /// Binds a null test or a comparison of whole rows. Returns `None` for any other expression.
    pub(super) fn whole_row_test(&mut self, expr: &mut Expr) -> Result<Option<Expr>> {
        use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        let (left, right, op, is_null_safe) = match expr {
            Expr::IsNull(row) => return self.null_test(row, Expr::IsNull),
            Expr::IsNotNull(row) => return self.null_test(row, Expr::IsNotNull),
            Expr::IsDistinctFrom(left, right) => (left, right, NotEq, true),
            Expr::IsNotDistinctFrom(left, right) => (left, right, Eq, true),
            Expr::BinaryOp { left, op: op @ (Eq | NotEq | Lt | LtEq | Gt | GtEq), right } => (left, right, op.clone(), false),
            _ => return Ok(None),
        };
        let has_null = [&left, &right].iter().any(|operand| literal(operand) == Some(&Value::Null));
        let Some(found) = self.whole_row(left)?.or(self.whole_row(right)?) else {
            return Ok(None);
        };
        if has_null {
            return expand(&format!("($1 is null) {op} {}", if is_null_safe { "true" } else { "null" }), &[&self.presence(found)])
                .map(Some);
        }
        let ((left, has_left), (right, has_right)) = (self.compared_row(left)?, self.compared_row(right)?);
        if left.len() != right.len() {
            let message = format!("cannot compare rows of {} and {} fields: give both the same number", left.len(), right.len());
            return Err(Reason::DatatypeMismatch.error(message));
        }
        let otherwise = if is_null_safe { format!("$1 {op} $2") } else { "null".to_owned() };
        let compared = compare_records(&left, &op, &right)?;
        expand(&format!("case when $1 and $2 then $3 else {otherwise} end"), &[&has_left, &has_right, &compared]).map(Some)
    }

    /// A row is null if all its fields are, and not null if none is.
    fn null_test(&mut self, row: &Expr, test: fn(Box<Expr>) -> Expr) -> Result<Option<Expr>> {
        let Some(found) = self.whole_row(row)? else { return Ok(None) };
        Ok(Some(combine(self.fields(found).into_iter().map(|value| test(Box::new(value))).collect(), &BinaryOperator::And)))
    }

    /// The fields of an operand, and the condition under which it is not null.
    fn compared_row(&mut self, row: &mut Expr) -> Result<(Vec<Expr>, Expr)> {
        if let Some(found) = self.whole_row(row)? {
            let witness = if self.relation(found).is_padded { self.presence(found) } else { expand("true", &[])? };
            return Ok((self.fields(found), Expr::IsNotNull(Box::new(witness))));
        }
        self.expr(row)?;
        if let Some(fields) = row_fields(row) {
            return Ok((fields.into_iter().map(|value| value.clone()).collect(), expand("true", &[])?));
        }
        let other = || Reason::UndefinedFunction.error("a whole row can only be compared with another row: compare its columns");
        Ok((self.struct_fields(row).ok_or_else(other)?, Expr::IsNotNull(Box::new(row.clone()))))
    }

    /// The fields of a bound expression, if it is a struct.
    pub(super) fn struct_fields(&self, value: &Expr) -> Option<Vec<Expr>> {
        let Type::Other(DataType::Struct(fields)) = self.type_of(value) else {
            return None;
        };
        Some(fields.iter().map(|member| field(value.clone(), std::slice::from_ref(member.name()))).collect())
    }
}

/// Unlike in a comparison of row constructors, two null fields are equal here, and null is greater than any value.
fn compare_records(left: &[Expr], op: &BinaryOperator, right: &[Expr]) -> Result<Expr> {
    let fields = |template: &str| left.iter().zip(right).map(|(a, b)| expand(template, &[a, b])).collect::<Result<Vec<_>>>();
    match op {
        BinaryOperator::Eq => Ok(combine(fields("$1 is not distinct from $2")?, &BinaryOperator::And)),
        BinaryOperator::NotEq => Ok(combine(fields("$1 is distinct from $2")?, &BinaryOperator::Or)),
        _ => {
            let mut verdicts =
                fields(&format!("case when $1 is distinct from $2 then coalesce($1 {op} $2, ($1 is null) {op} ($2 is null)) end"))?;
            verdicts.push(expand(&format!("0 {op} 0"), &[])?);
            Ok(call("coalesce", verdicts))
        }
    }
}
