//! The parameters of a cached statement: finds those that a generic plan may leave open, and converts their values.

use chrono::{NaiveDate, NaiveTime};
use common::value::{is_json, is_uuid};
use datafusion::arrow::datatypes::{DataType, Date32Type, Field, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Select, UnaryOperator, Value, ValueWithSpan, Visitor};
use sql_dialect::traversal::Visit;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::ControlFlow;

/// The types of parameter whose value a generic plan can leave open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Its value is an `Int64`. Those of the other kinds are `Utf8`.
    Integer,
    Text,
    Date,
    Timestamp,
}

/// The argument of one parameter.
#[derive(Clone, Debug)]
pub(crate) struct Parameter {
    /// Together with the value, it identifies the argument.
    pub(crate) ty: String,
    pub(crate) kind: Option<Kind>,
    pub(crate) value: ScalarValue,
}

impl From<&ScalarValue> for Parameter {
    fn from(value: &ScalarValue) -> Self {
        let kind = match value {
            ScalarValue::Int64(Some(_)) => Some(Kind::Integer),
            ScalarValue::Utf8(Some(_)) => Some(Kind::Text),
            _ => None,
        };
        Self { ty: format!("{:?}", value.data_type()), kind, value: value.clone() }
    }
}

impl Parameter {
    /// Whether a comparison with this column only converts the argument to the column's type, whatever its value.
    pub(super) fn fits(&self, column: &Field, is_utc: bool) -> bool {
        match (self.kind, column.data_type()) {
            (Some(Kind::Integer), DataType::Int64) | (Some(Kind::Text | Kind::Date), DataType::Date32) => true,
            (Some(Kind::Text), DataType::Utf8) => !is_json(column) && !is_uuid(column),
            (Some(Kind::Text | Kind::Timestamp), DataType::Timestamp(TimeUnit::Microsecond, _)) => is_utc,
            _ => false,
        }
    }

    /// The value in a type that it [fits](Self::fits). `None` for text in any but the plainest form, which is left to the planner.
    pub(super) fn value_as(&self, ty: &DataType) -> Option<ScalarValue> {
        let text = self.value.try_as_str().flatten();
        match ty {
            DataType::Date32 => Some(ScalarValue::Date32(Some(Date32Type::from_naive_date(date(text?)?)))),
            DataType::Timestamp(TimeUnit::Microsecond, zone) => Some(ScalarValue::TimestampMicrosecond(Some(micros(text?)?), zone.clone())),
            _ => (self.value.data_type() == *ty).then(|| self.value.clone()),
        }
    }
}

/// Whether `text` has a digit wherever `pattern` has `0`, and its other characters elsewhere.
fn has_form(text: &str, pattern: &str) -> bool {
    let matches = |(found, wanted): (u8, u8)| if wanted == b'0' { found.is_ascii_digit() } else { found == wanted };
    text.len() == pattern.len() && text.bytes().zip(pattern.bytes()).all(matches)
}

fn date(text: &str) -> Option<NaiveDate> {
    (has_form(text, "0000-00-00") && !text.starts_with("0000")).then(|| text.parse().ok())?
}

/// A date, or a date and a time in UTC with up to six decimals.
fn micros(text: &str) -> Option<i64> {
    let (day, rest) = text.split_at_checked("0000-00-00".len())?;
    let clock = if rest.is_empty() { "00:00:00" } else { rest.strip_prefix([' ', 'T'])? };
    let clock = ["Z", "+00:00", "+00"].iter().find_map(|zone| clock.strip_suffix(*zone)).unwrap_or(clock);
    let pattern = "00:00:00.000000".get(..clock.len()).filter(|pattern| pattern.len() >= "00:00:00".len() && !pattern.ends_with('.'))?;
    if !has_form(clock, pattern) || clock.contains(":60") {
        return None;
    }
    Some(date(day)?.and_time(clock.parse::<NaiveTime>().ok()?).and_utc().timestamp_micros())
}

/// The position of the parameter `$n`, counted from 0.
pub(super) fn position(name: &str) -> Option<usize> {
    name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)
}

/// The parameters that occur only in `WHERE` clauses, where they are compared with a column. No argument may be bound yet.
pub(crate) fn compared_parameters(statement: &Statement) -> BTreeSet<usize> {
    let mut uses = Uses::default();
    if let Statement::Statement(query) = statement {
        let ControlFlow::Continue(()) = query.visit(&mut uses);
    }
    uses.all.iter().filter(|(at, count)| uses.compared.get(*at) == Some(*count)).map(|(at, _)| *at).collect()
}

/// The occurrences of each parameter.
#[derive(Default)]
struct Uses {
    all: BTreeMap<usize, usize>,
    compared: BTreeMap<usize, usize>,
}

impl Uses {
    fn add_condition(&mut self, condition: &Expr) {
        use BinaryOperator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
        match condition {
            Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Not, expr: inner } => self.add_condition(inner),
            Expr::BinaryOp { left, op: And | Or, right } => {
                self.add_condition(left);
                self.add_condition(right);
            }
            Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right } => {
                self.add_comparison(left, right);
                self.add_comparison(right, left);
            }
            Expr::Between { expr, low, high, .. } => {
                self.add_comparison(expr, low);
                self.add_comparison(expr, high);
            }
            Expr::InList { expr, list, .. } => list.iter().for_each(|element| self.add_comparison(expr, element)),
            _ => {}
        }
    }

    fn add_comparison(&mut self, column: &Expr, operand: &Expr) {
        if let (Expr::Identifier(_) | Expr::CompoundIdentifier(_), Some(at)) = (column, parameter(operand)) {
            *self.compared.entry(at).or_default() += 1;
        }
    }
}

fn parameter(expr: &Expr) -> Option<usize> {
    if let Expr::Value(ValueWithSpan { value: Value::Placeholder(name), .. }) = expr { position(name) } else { None }
}

impl Visitor for Uses {
    type Break = Infallible;

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Infallible> {
        select.selection.iter().for_each(|condition| self.add_condition(condition));
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Infallible> {
        if let Some(at) = parameter(expr) {
            *self.all.entry(at).or_default() += 1;
        }
        ControlFlow::Continue(())
    }
}
