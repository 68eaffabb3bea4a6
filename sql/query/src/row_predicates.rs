//! Row predicate pushdown: converts a filter into predicates that tablets evaluate on each row, so that only matching rows are
//! sent.

pub(crate) mod label_predicates;
mod text_predicates;

use common::predicate::{Comparison, Predicate, Test};
use common::schema::Table;
use common::time::Micros;
use common::value::{Value, ValueType};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};

/// The longest `IN` list that is pushed down as a row predicate.
pub(crate) const MAX_IN_LIST_VALUES: usize = 1000;

/// The longest `NOT IN` list of other values than strings. Each value becomes one predicate.
const MAX_NOT_IN_VALUES: usize = 8;

/// Conditions that all hold where a filter does, and nowhere else; `None` if it says what they cannot.
pub(super) fn conditions(table: &Table, filter: &Expr) -> Option<Vec<Predicate>> {
    // The label index has its own form for alternatives.
    let is_alternative = matches!(filter, Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }));
    let on_labels = || label_predicates::conditions(table, filter);
    let found = if is_alternative {
        on_labels().or_else(|| column_conditions(table, filter))
    } else {
        column_conditions(table, filter).or_else(on_labels)
    };
    // A metrics table tests text only through its label index.
    found.or_else(|| if table.is_metrics() { None } else { text_predicates::conditions(table, filter) })
}

fn column_conditions(table: &Table, filter: &Expr) -> Option<Vec<Predicate>> {
    let one = |column: &Expr, test: &dyn Fn(ValueType) -> Option<Test>| {
        let Expr::Column(column) = column else { return None };
        Some(vec![Predicate { column: column.name.clone(), test: test(type_of(table, &column.name)?)? }])
    };
    match filter {
        Expr::Alias(alias) => conditions(table, &alias.expr),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
            let mut both = conditions(table, left)?;
            both.extend(conditions(table, right)?);
            Some(both)
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            either(column_conditions(table, left)?, column_conditions(table, right)?)
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (left.as_ref(), right.as_ref()) {
            (column, Expr::Literal(v, _)) => one(column, &|ty| compared(*op, v, ty)),
            (Expr::Literal(v, _), column) => one(column, &|ty| compared(op.swap()?, v, ty)),
            _ => None,
        },
        Expr::Between(between) if !between.negated => {
            let (Expr::Literal(low, _), Expr::Literal(high, _)) = (between.low.as_ref(), between.high.as_ref()) else { return None };
            let mut both = one(&between.expr, &|ty| compared(Operator::GtEq, low, ty))?;
            both.extend(one(&between.expr, &|ty| compared(Operator::LtEq, high, ty))?);
            Some(both)
        }
        Expr::InList(list) if !list.negated && list.list.len() <= MAX_IN_LIST_VALUES => one(&list.expr, &|ty| {
            let values = list.list.iter().map(|e| if let Expr::Literal(v, _) = e { literal(v, ty) } else { None });
            values.collect::<Option<_>>().map(Test::In)
        }),
        Expr::InList(list) if list.negated && (1..=MAX_NOT_IN_VALUES).contains(&list.list.len()) && !is_text(table, &list.expr) => {
            let differs = |item: &Expr| one(&list.expr, &|ty| compared(Operator::NotEq, item.as_literal()?, ty));
            Some(list.list.iter().map(differs).collect::<Option<Vec<_>>>()?.concat())
        }
        Expr::IsNull(column) => one(column, &|_| Some(Test::IsNull)),
        Expr::IsNotNull(column) => one(column, &|_| Some(Test::IsNotNull)),
        Expr::Column(_) => one(filter, &|ty| is(true, ty)),
        Expr::Not(column) => one(column, &|ty| is(false, ty)),
        _ => None,
    }
}

/// `a = 1 OR a = 2` as a list of values. DataFusion rewrites short `IN` lists into that form.
fn either(left: Vec<Predicate>, right: Vec<Predicate>) -> Option<Vec<Predicate>> {
    let listed = |predicates: Vec<Predicate>| match <[Predicate; 1]>::try_from(predicates).ok()? {
        [Predicate { column, test: Test::Compare(Comparison::Eq, value) }] => Some((column, vec![value])),
        [Predicate { column, test: Test::In(values) }] => Some((column, values)),
        _ => None,
    };
    let ((column, mut values), (other, more)) = (listed(left)?, listed(right)?);
    values.extend(more);
    (column == other && values.len() <= MAX_IN_LIST_VALUES).then(|| vec![Predicate { column, test: Test::In(values) }])
}

fn is_text(table: &Table, expr: &Expr) -> bool {
    expr.try_as_col().and_then(|column| type_of(table, &column.name)) == Some(ValueType::String)
}

fn is(wanted: bool, ty: ValueType) -> Option<Test> {
    (ty == ValueType::Bool).then_some(Test::Compare(Comparison::Eq, Value::Bool(wanted)))
}

fn compared(op: Operator, with: &ScalarValue, ty: ValueType) -> Option<Test> {
    let comparison = match op {
        Operator::Eq => Comparison::Eq,
        Operator::NotEq => Comparison::NotEq,
        Operator::Lt => Comparison::Lt,
        Operator::LtEq => Comparison::LtEq,
        Operator::Gt => Comparison::Gt,
        Operator::GtEq => Comparison::GtEq,
        _ => return None,
    };
    Some(Test::Compare(comparison, literal(with, ty)?))
}

/// A JSON document compares as its text.
fn literal(literal: &ScalarValue, ty: ValueType) -> Option<Value> {
    value(literal, if ty == ValueType::Json { ValueType::String } else { ty })
}

/// The type of a column that tablets can test.
pub(super) fn type_of(table: &Table, column: &str) -> Option<ValueType> {
    if let Some((_, part)) = table.key_part(column) {
        return Some(part.codec.ty);
    }
    if table.key.is_empty() && column == Table::ROW_KEY {
        return Some(ValueType::Bytes);
    }
    table.column(column).map(|c| c.ty).filter(|ty| ty.is_comparable())
}

/// A literal as a value of exactly this type.
pub(super) fn value(literal: &ScalarValue, ty: ValueType) -> Option<Value> {
    Some(match (ty, literal) {
        (ValueType::Int64, ScalarValue::Int64(Some(n))) => Value::Int64(*n),
        (ValueType::Float64, ScalarValue::Float64(Some(f))) => Value::Float64(*f),
        (ValueType::String, ScalarValue::Utf8(Some(s)) | ScalarValue::LargeUtf8(Some(s)) | ScalarValue::Utf8View(Some(s))) => {
            Value::String(s.clone())
        }
        (ValueType::Decimal { precision, scale }, ScalarValue::Decimal128(Some(units), _, given))
            if u8::try_from(*given) == Ok(scale) && units.unsigned_abs() < 10_u128.pow(u32::from(precision)) =>
        {
            Value::Decimal { units: *units, precision, scale }
        }
        (ValueType::Uuid, ScalarValue::Utf8(Some(s)) | ScalarValue::LargeUtf8(Some(s)) | ScalarValue::Utf8View(Some(s))) => uuid(s)?,
        (ValueType::Bool, ScalarValue::Boolean(Some(b))) => Value::Bool(*b),
        (ValueType::Timestamp, ScalarValue::TimestampMicrosecond(Some(t), None)) => Value::Timestamp(Micros(*t)),
        (ValueType::Date, ScalarValue::Date32(Some(d))) => Value::Date(*d),
        (ValueType::Bytes, ScalarValue::Binary(Some(b)) | ScalarValue::LargeBinary(Some(b)) | ScalarValue::BinaryView(Some(b))) => {
            Value::Bytes(b.clone().into())
        }
        _ => return None,
    })
}

/// SQL compares UUIDs as their text. Only for the canonical, lower-case form does that agree with the order of their bytes.
fn uuid(text: &str) -> Option<Value> {
    Value::parse(ValueType::Uuid, text).ok().filter(|value| value.to_text() == text)
}
