//! Predicate pushdown: a scan's filters go in, and key ranges, an event time range and row predicates come out.
//!
//! Each filter is reported to DataFusion as exact, inexact or unsupported.

mod decimal_bounds;

use crate::row_predicates::{self, conditions, value};
use crate::time_predicates;
use cluster_client::rows::ranges::{KeyPartConstraint, MAX_KEY_RANGES, key_ranges};
use common::Result;
use common::key::KeyRange;
use common::predicate::Predicate;
use common::schema::Table;
use common::time::{DAY_MICROS, Micros, TimeRange};
use common::value::{Value, ValueType};
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, TableProviderFilterPushDown};
use std::cmp::Ordering;
use std::collections::HashMap;
use std::ops::Bound;

/// The constraint that one filter puts on one column.
#[derive(Clone, Debug, PartialEq)]
struct ColumnConstraint {
    column: String,
    allowed: Constraint,
}

#[derive(Clone, Debug, PartialEq)]
enum Constraint {
    OneOf(Vec<Option<Value>>),
    AtLeast(Bound<Value>),
    AtMost(Bound<Value>),
    /// A time within this range; the filter may refuse some of them.
    Within(TimeRange),
}

/// The analyzed filters of one scan.
#[derive(Debug)]
pub(super) struct PushedFilters {
    /// One list of facts a filter; `None`: not understood.
    facts: Vec<Option<Vec<ColumnConstraint>>>,
    /// For the leading key parts, in order.
    allowed: Vec<KeyPartConstraint>,
    /// Names of the key parts that `allowed` covers.
    covered: Vec<String>,
    event_time: Option<TimeRange>,
    /// Each filter as conditions on single rows; `None`: it is none.
    conditions: Vec<Option<Vec<Predicate>>>,
}

impl PushedFilters {
    pub(super) fn of(table: &Table, filters: &[&Expr]) -> Self {
        let filters: Vec<_> = filters.iter().map(|filter| decimal_bounds::without_casts(table, filter)).collect();
        let facts: Vec<_> = filters.iter().map(|f| facts(table, f)).collect();
        let mut known: HashMap<&str, ColumnBounds> = HashMap::new();
        for fact in facts.iter().flatten().flatten() {
            known.entry(&fact.column).or_default().learn(&fact.allowed);
        }
        let (allowed, covered) = leading(table, &known);
        let event_time = table.time_column.as_deref().and_then(|c| known.get(c)).map(ColumnBounds::times);
        let conditions = filters.iter().map(|f| conditions(table, f)).collect();
        Self { allowed, covered, event_time, facts, conditions }
    }

    /// How far tablets do each filter.
    pub(super) fn support(&self) -> Vec<TableProviderFilterPushDown> {
        let each = |(facts, conditions): (&Option<Vec<ColumnConstraint>>, &Option<Vec<Predicate>>)| match facts {
            _ if conditions.is_some() => TableProviderFilterPushDown::Exact,
            None => TableProviderFilterPushDown::Unsupported,
            Some(facts) if self.is_done(facts) => TableProviderFilterPushDown::Exact,
            Some(_) => TableProviderFilterPushDown::Inexact,
        };
        self.facts.iter().zip(&self.conditions).map(each).collect()
    }

    /// Whether no other key than those in the ranges passes.
    fn is_done(&self, facts: &[ColumnConstraint]) -> bool {
        facts.iter().all(|f| self.covered.contains(&f.column) && f.is_exact())
    }

    /// What must hold of each row beside its key's being in the ranges.
    pub(super) fn predicates(&self) -> Vec<Predicate> {
        let left = self.facts.iter().zip(&self.conditions).filter(|(facts, _)| !facts.as_ref().is_some_and(|facts| self.is_done(facts)));
        left.filter_map(|(_, conditions)| conditions.clone()).flatten().collect()
    }

    /// All conditions on single rows, including those that the key ranges answer.
    pub(super) fn all_predicates(&self) -> Vec<Predicate> {
        self.conditions.iter().flatten().flatten().cloned().collect()
    }

    /// The leading key parts that the ranges restrict, after the number of those that have listed values.
    pub(super) fn key_columns(&self) -> (usize, &[String]) {
        (self.allowed.iter().filter(|part| matches!(part, KeyPartConstraint::OneOf(_))).count(), &self.covered)
    }

    /// Whether key ranges or event times leave out a part of the table.
    pub(super) fn narrows_scan(&self) -> bool {
        !self.allowed.is_empty() || self.event_time.is_some()
    }

    /// The keys that can pass.
    pub(super) fn ranges(&self, table: &Table) -> Result<Vec<KeyRange>> {
        if table.key.is_empty() {
            return Ok(self.allowed.first().map_or_else(|| vec![KeyRange::ALL], raw_ranges));
        }
        key_ranges(table.key_schema(), &self.allowed)
    }

    /// The event times that can pass.
    pub(super) fn event_time(&self) -> Option<TimeRange> {
        self.event_time
    }
}

impl ColumnConstraint {
    /// Key order and SQL comparison agree on everything but floats (NaN, −0).
    fn is_exact(&self) -> bool {
        let float = |v: &Value| v.ty() == ValueType::Float64;
        match &self.allowed {
            Constraint::OneOf(values) => !values.iter().flatten().any(float),
            Constraint::AtLeast(Bound::Included(v) | Bound::Excluded(v)) | Constraint::AtMost(Bound::Included(v) | Bound::Excluded(v)) => {
                !float(v)
            }
            Constraint::AtLeast(Bound::Unbounded) | Constraint::AtMost(Bound::Unbounded) => true,
            Constraint::Within(_) => false,
        }
    }
}

/// The intersection of all constraints on one column.
#[derive(Debug)]
struct ColumnBounds {
    one_of: Option<Vec<Option<Value>>>,
    lower: Bound<Value>,
    upper: Bound<Value>,
}

impl Default for ColumnBounds {
    fn default() -> Self {
        Self { one_of: None, lower: Bound::Unbounded, upper: Bound::Unbounded }
    }
}

impl ColumnBounds {
    fn learn(&mut self, says: &Constraint) {
        match says {
            Constraint::OneOf(values) => match &mut self.one_of {
                Some(known) => {
                    let values = distinct(values);
                    known.retain(|v| values.binary_search_by(|other| total_order(other, v)).is_ok());
                }
                None => self.one_of = Some(distinct(values)),
            },
            Constraint::AtLeast(bound) if tighter(bound, &self.lower, true) => self.lower = bound.clone(),
            Constraint::AtMost(bound) if tighter(bound, &self.upper, false) => self.upper = bound.clone(),
            Constraint::AtLeast(_) | Constraint::AtMost(_) => {}
            Constraint::Within(times) => {
                if times.start != Micros::MIN {
                    self.learn(&Constraint::AtLeast(Bound::Included(Value::Timestamp(times.start))));
                }
                if times.end != Micros::MAX {
                    self.learn(&Constraint::AtMost(Bound::Excluded(Value::Timestamp(times.end))));
                }
            }
        }
    }

    fn allowed(&self) -> Option<KeyPartConstraint> {
        match (&self.one_of, &self.lower, &self.upper) {
            (Some(values), lower, upper) => {
                Some(KeyPartConstraint::OneOf(values.iter().filter(|v| passes(v.as_ref(), lower, upper)).cloned().collect()))
            }
            (None, Bound::Unbounded, Bound::Unbounded) => None,
            (None, lower, upper) => Some(KeyPartConstraint::Between(lower.clone(), upper.clone())),
        }
    }

    /// The least range of times that holds all that is known.
    fn times(&self) -> TimeRange {
        let within = |v: &Value| match v {
            Value::Timestamp(t) => Some(t.0),
            Value::Date(d) => i64::from(*d).checked_mul(DAY_MICROS),
            _ => None,
        };
        if let Some(values) = &self.one_of {
            let times: Vec<_> = values.iter().flatten().filter_map(within).collect();
            let (least, most) = (times.iter().min().copied().unwrap_or_default(), times.iter().max().copied());
            return TimeRange { start: Micros(least), end: Micros(most.map_or(least, |m| m.saturating_add(1))) };
        }
        let start = match &self.lower {
            Bound::Included(v) => within(v),
            Bound::Excluded(v) => within(v).map(|t| t.saturating_add(1)),
            Bound::Unbounded => None,
        };
        let end = match &self.upper {
            Bound::Included(v) => within(v).map(|t| t.saturating_add(1)),
            Bound::Excluded(v) => within(v),
            Bound::Unbounded => None,
        };
        TimeRange { start: start.map_or(Micros::MIN, Micros), end: end.map_or(Micros::MAX, Micros) }
    }
}

/// The values in ascending order with null first, each once.
fn distinct(values: &[Option<Value>]) -> Vec<Option<Value>> {
    let mut out = values.to_vec();
    out.sort_unstable_by(total_order);
    out.dedup();
    out
}

/// A total order of values of one type, in which -0.0 equals 0.0.
fn total_order(a: &Option<Value>, b: &Option<Value>) -> Ordering {
    match (a, b) {
        (Some(Value::Float64(a)), Some(Value::Float64(b))) => (a + 0.0).total_cmp(&(b + 0.0)),
        (Some(a), Some(b)) => compare(a, b).unwrap_or(Ordering::Equal),
        _ => a.is_some().cmp(&b.is_some()),
    }
}

/// The bounds of a sorted list of values, where key order agrees with SQL on them.
fn span(values: &[Option<Value>]) -> Option<KeyPartConstraint> {
    let (first, last) = (values.first()?.clone()?, values.last()?.clone()?);
    (first.ty() != ValueType::Float64).then(|| KeyPartConstraint::Between(Bound::Included(first), Bound::Included(last)))
}

/// The order of two values of one type; `None` where SQL has none.
fn compare(a: &Value, b: &Value) -> Option<std::cmp::Ordering> {
    match (a, b) {
        (Value::Int64(a), Value::Int64(b)) => Some(a.cmp(b)),
        (Value::Float64(a), Value::Float64(b)) => a.partial_cmp(b),
        (Value::String(a), Value::String(b)) | (Value::Json(a), Value::Json(b)) => Some(a.cmp(b)),
        (Value::Bool(a), Value::Bool(b)) => Some(a.cmp(b)),
        (Value::Timestamp(a), Value::Timestamp(b)) => Some(a.cmp(b)),
        (Value::Date(a), Value::Date(b)) => Some(a.cmp(b)),
        (Value::Bytes(a), Value::Bytes(b)) => Some(a.cmp(b)),
        (Value::Decimal { units: a, .. }, Value::Decimal { units: b, .. }) => Some(a.cmp(b)),
        (Value::Uuid(a), Value::Uuid(b)) => Some(a.cmp(b)),
        _ => None,
    }
}

/// Whether `new` leaves less than `old` does.
fn tighter(new: &Bound<Value>, old: &Bound<Value>, lower: bool) -> bool {
    let (Bound::Included(a) | Bound::Excluded(a)) = new else { return false };
    let (Bound::Included(b) | Bound::Excluded(b)) = old else { return true };
    match compare(a, b) {
        Some(std::cmp::Ordering::Equal) => matches!(new, Bound::Excluded(_)),
        Some(order) => order.is_gt() == lower,
        None => false,
    }
}

fn passes(value: Option<&Value>, lower: &Bound<Value>, upper: &Bound<Value>) -> bool {
    let bounded = !matches!((lower, upper), (Bound::Unbounded, Bound::Unbounded));
    let Some(value) = value else { return !bounded };
    let above = match lower {
        Bound::Included(l) => compare(value, l).is_none_or(std::cmp::Ordering::is_ge),
        Bound::Excluded(l) => compare(value, l).is_none_or(std::cmp::Ordering::is_gt),
        Bound::Unbounded => true,
    };
    above
        && match upper {
            Bound::Included(u) => compare(value, u).is_none_or(std::cmp::Ordering::is_le),
            Bound::Excluded(u) => compare(value, u).is_none_or(std::cmp::Ordering::is_lt),
            Bound::Unbounded => true,
        }
}

/// What is known of the leading key parts: values of the first ones, then bounds of one more.
fn leading(table: &Table, known: &HashMap<&str, ColumnBounds>) -> (Vec<KeyPartConstraint>, Vec<String>) {
    let (mut allowed, mut covered, mut combinations) = (Vec::new(), Vec::new(), 1);
    let raw = table.key.is_empty().then_some(Table::ROW_KEY);
    for name in table.key_schema().unsalted().iter().map(|p| p.name.as_str()).chain(raw) {
        let Some(next) = known.get(name).and_then(ColumnBounds::allowed) else { break };
        if let KeyPartConstraint::OneOf(values) = &next {
            combinations *= values.len();
            if combinations > MAX_KEY_RANGES {
                // Too many ranges: scan from the first value to the last, and filter the rows.
                allowed.extend(span(values));
                break;
            }
        }
        let last = matches!(next, KeyPartConstraint::Between(..));
        allowed.push(next);
        covered.push(name.to_owned());
        if last {
            break;
        }
    }
    (allowed, covered)
}

/// Ranges of raw row keys.
fn raw_ranges(allowed: &KeyPartConstraint) -> Vec<KeyRange> {
    let bytes = |v: &Value| if let Value::Bytes(b) = v { Some(b.clone()) } else { None };
    let after = |v: &Value| bytes(v).and_then(|b| KeyRange::single(&b).end);
    match allowed {
        KeyPartConstraint::OneOf(values) => values.iter().flatten().filter_map(bytes).map(|b| KeyRange::single(&b)).collect(),
        KeyPartConstraint::Between(lower, upper) => {
            let start = match lower {
                Bound::Included(v) => bytes(v),
                Bound::Excluded(v) => after(v),
                Bound::Unbounded => None,
            };
            let end = match upper {
                Bound::Included(v) => after(v),
                Bound::Excluded(v) => bytes(v),
                Bound::Unbounded => None,
            };
            vec![KeyRange { start: start.unwrap_or_default(), end }]
        }
    }
}

/// What a filter says; `None` if it says something else as well or nothing that is of use.
fn facts(table: &Table, filter: &Expr) -> Option<Vec<ColumnConstraint>> {
    match filter {
        Expr::Alias(alias) => facts(table, &alias.expr),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
            let mut both = facts(table, left)?;
            both.extend(facts(table, right)?);
            Some(both)
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => either(facts(table, left)?, facts(table, right)?),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (left.as_ref(), right.as_ref()) {
            (Expr::Column(c), Expr::Literal(v, _)) => comparison(table, &c.name, *op, v),
            (Expr::Literal(v, _), Expr::Column(c)) => comparison(table, &c.name, op.swap()?, v),
            (of, Expr::Literal(v, _)) => within(table, time_predicates::compared(of, *op, v)?),
            (Expr::Literal(v, _), of) => within(table, time_predicates::compared(of, op.swap()?, v)?),
            _ => None,
        },
        Expr::InList(list) if !list.negated => {
            let Expr::Column(column) = list.expr.as_ref() else { return within(table, time_predicates::listed(&list.expr, &list.list)?) };
            let ty = type_of(table, &column.name)?;
            let values = list.list.iter().map(|e| if let Expr::Literal(v, _) = e { value(v, ty).map(Some) } else { None });
            one(&column.name, Constraint::OneOf(values.collect::<Option<_>>()?))
        }
        Expr::Between(between) if !between.negated => {
            let (Expr::Column(c), Expr::Literal(low, _), Expr::Literal(high, _)) =
                (between.expr.as_ref(), between.low.as_ref(), between.high.as_ref())
            else {
                return None;
            };
            let mut both = comparison(table, &c.name, Operator::GtEq, low)?;
            both.extend(comparison(table, &c.name, Operator::LtEq, high)?);
            Some(both)
        }
        Expr::IsNull(inner) => match inner.as_ref() {
            Expr::Column(c) if table.key_part(&c.name).is_some_and(|(_, p)| p.codec.nullable) => {
                one(&c.name, Constraint::OneOf(vec![None]))
            }
            _ => None,
        },
        _ => None,
    }
}

fn one(column: &str, allowed: Constraint) -> Option<Vec<ColumnConstraint>> {
    Some(vec![ColumnConstraint { column: column.to_owned(), allowed }])
}

/// What is said of the times of a column, if it is one of a time to the µs.
fn within(table: &Table, (column, times): (&Column, TimeRange)) -> Option<Vec<ColumnConstraint>> {
    if type_of(table, &column.name)? == ValueType::Timestamp { one(&column.name, Constraint::Within(times)) } else { None }
}

/// `a = 1 or a = 2` is a list of values.
fn either(left: Vec<ColumnConstraint>, right: Vec<ColumnConstraint>) -> Option<Vec<ColumnConstraint>> {
    match (left.as_slice(), right.as_slice()) {
        (
            [ColumnConstraint { column: a, allowed: Constraint::Within(x) }],
            [ColumnConstraint { column: b, allowed: Constraint::Within(y) }],
        ) if a == b => one(a, Constraint::Within(TimeRange { start: x.start.min(y.start), end: x.end.max(y.end) })),
        (
            [ColumnConstraint { column: a, allowed: Constraint::OneOf(x) }],
            [ColumnConstraint { column: b, allowed: Constraint::OneOf(y) }],
        ) if a == b => one(a, Constraint::OneOf(x.iter().chain(y).cloned().collect())),
        _ => None,
    }
}

fn comparison(table: &Table, column: &str, op: Operator, literal: &ScalarValue) -> Option<Vec<ColumnConstraint>> {
    let v = value(literal, type_of(table, column)?)?;
    one(
        column,
        match op {
            Operator::Eq => Constraint::OneOf(vec![Some(v)]),
            Operator::Gt => Constraint::AtLeast(Bound::Excluded(v)),
            Operator::GtEq => Constraint::AtLeast(Bound::Included(v)),
            Operator::Lt => Constraint::AtMost(Bound::Excluded(v)),
            Operator::LtEq => Constraint::AtMost(Bound::Included(v)),
            _ => return None,
        },
    )
}

/// The type of a column that ranges can come from: a key part, the raw row key or the time column.
fn type_of(table: &Table, column: &str) -> Option<ValueType> {
    let is_in_key = table.key_part(column).is_some() || column == Table::ROW_KEY;
    row_predicates::type_of(table, column).filter(|_| is_in_key || table.time_column.as_deref() == Some(column))
}
