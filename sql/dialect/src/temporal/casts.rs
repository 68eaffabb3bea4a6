//! Temporal type names, and the casts in which PostgreSQL differs from Arrow: from and to text, and between times and intervals.

use super::function::{Function, Label};
use super::interval::Interval;
use super::unit::DAY;
use super::value::{Out, Type as T};
use super::walk::{cast, text_of, type_of};
use super::{input, interval_text, output};
use crate::error::sql_err;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::planner::TypePlanner;
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, TryCast};
use datafusion::sql::sqlparser::ast::{DataType as SqlType, TimezoneInfo};
use std::sync::Arc;

/// The name of the target field of a cast to `timestamp`. Both timestamp types are one Arrow type, so only this name tells them apart.
/// The analyzer removes it.
pub(crate) const WALL_CLOCK: &str = "timestamp";
/// The name of the target field of a cast to `timestamptz`. See [`WALL_CLOCK`].
pub(crate) const INSTANT: &str = "timestamptz";
/// Says that the operand is a `timestamp` already, so that no time zone converts it.
pub(super) const KNOWN_WALL_CLOCK: &str = "local";

/// A cast to `timestamp` or `timestamptz`.
pub(crate) fn marked(expr: Expr, kind: &str) -> Expr {
    Expr::Cast(Cast { expr: Box::new(expr), field: Arc::new(Field::new(kind, T::Timestamp.data_type(), true)) })
}

/// Maps every timestamp type to microseconds.
#[derive(Debug)]
pub(super) struct TimestampTypes;

impl TypePlanner for TimestampTypes {
    fn plan_type_field(&self, sql_type: &SqlType) -> Result<Option<FieldRef>> {
        let name = match sql_type {
            SqlType::Timestamp(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => INSTANT,
            SqlType::Timestamp(..) | SqlType::Datetime(_) | SqlType::TimestampNtz(_) => WALL_CLOCK,
            _ => return Ok(None),
        };
        Ok(Some(Arc::new(Field::new(name, T::Timestamp.data_type(), true))))
    }
}

/// The function for a cast, unless Arrow's cast is right. `wall_clock` ignores a zone in the text of a timestamp.
fn conversion(from: T, to: T, wall_clock: bool) -> Option<Function> {
    let named = |name: &'static str| Function::new(name).label(Label::Operand);
    Some(match (from, to) {
        (T::Text, T::Date) => named("text_to_date").with(&[from], to, |a| input::date(a.text(0)).map(Out::Int)),
        (T::Text, T::Time) => named("text_to_time").with(&[from], to, |a| input::time(a.text(0)).map(Out::Int)),
        (T::Text, T::Timestamp) if wall_clock => {
            named("text_to_timestamp").with(&[from], to, |a| input::wall_clock(a.text(0)).map(Out::Int))
        }
        (T::Text, T::Timestamp) => named("text_to_timestamptz").with(&[from], to, |a| input::instant(a.text(0)).map(Out::Int)),
        (T::Text, T::Interval) => named("text_to_interval").with(&[from], to, |a| interval_text::parse(a.text(0)).map(Out::Interval)),
        (T::Date, T::Text) => named("date_to_text").with(&[from], to, |a| Ok(Out::Text(output::date(a.int(0))))),
        (T::Time, T::Text) => named("time_to_text").with(&[from], to, |a| Ok(Out::Text(output::time(a.int(0))))),
        (T::Timestamp, T::Text) => named("timestamp_to_text").with(&[from], to, |a| Ok(Out::Text(output::timestamp(a.int(0), "")))),
        (T::Interval, T::Text) => named("interval_to_text").with(&[from], to, |a| Ok(Out::Text(output::interval(a.interval(0))))),
        (T::Time, T::Interval) => named("time_to_interval").with(&[from], to, |a| Ok(Out::Interval(Interval::of_micros(a.int(0))))),
        (T::Interval, T::Time) => named("interval_to_time").with(&[from], to, |a| Ok(Out::Int(a.interval(0).micros.rem_euclid(DAY)))),
        _ => return None,
    })
}

/// The text of a `timestamptz`, which ends in its offset.
pub(super) fn instant_to_text(instant: Expr) -> Expr {
    instant_text().call(vec![instant])
}

fn instant_text() -> Function {
    let function = Function::new("timestamptz_to_text").label(Label::Operand);
    function.with(&[T::Timestamp], T::Text, |a| Ok(Out::Text(output::timestamp(a.int(0), "+00"))))
}

/// The functions that replace casts. Most occur twice.
pub(super) fn functions() -> Vec<Function> {
    let types = [T::Text, T::Date, T::Time, T::Timestamp, T::Interval];
    let mut functions = vec![instant_text()];
    for (from, to) in types.into_iter().flat_map(|from| types.map(|to| (from, to))) {
        for (wall_clock, lenient) in [(false, false), (false, true), (true, false), (true, true)] {
            functions.extend(conversion(from, to, wall_clock).map(|function| function.lenient(lenient)));
        }
    }
    functions
}

/// The operand and the target of a cast, and whether it is a `try_cast`.
fn parts(expr: &Expr) -> Option<(&Expr, &FieldRef, bool)> {
    match expr {
        Expr::Cast(Cast { expr, field }) => Some((expr.as_ref(), field, false)),
        Expr::TryCast(TryCast { expr, field }) => Some((expr.as_ref(), field, true)),
        _ => None,
    }
}

/// A conversion of an operand. Literal text becomes a literal timestamp or interval, which incremental analysis can read.
fn apply(function: Function, operand: Expr, lenient: bool) -> Expr {
    let function = function.lenient(lenient);
    match text_of(&operand).and_then(|text| function.fold(vec![ScalarValue::from(text)])) {
        Some(value) => Expr::Literal(value, None),
        None => function.call(vec![operand]),
    }
}

/// Converts an operand implicitly to a temporal type. Returns whether that changed it.
pub(super) fn convert(operand: &mut Expr, to: T, schema: &DFSchema) -> bool {
    let Ok(from) = operand.get_type(schema) else { return false };
    if from == to.data_type() {
        return false;
    }
    let taken = std::mem::take(operand);
    *operand = match conversion(T::of(&from), to, false).filter(|_| matches!(to, T::Timestamp | T::Interval)) {
        Some(function) => apply(function, taken, false),
        None => cast(taken, to),
    };
    true
}

/// Resolves a written cast to a timestamp or an interval, before type coercion.
pub(super) fn analyze(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let Some((operand, field, lenient)) = parts(expr) else { return Ok(None) };
    let (to, is_named) = (T::of(field.data_type()), [WALL_CLOCK, KNOWN_WALL_CLOCK, INSTANT].contains(&field.name().as_str()));
    if !matches!(to, T::Timestamp | T::Interval) || *field.data_type() != to.data_type() {
        return Ok(None);
    }
    let from = type_of(operand, schema);
    if from.is_number() && (is_named || to == T::Interval) {
        return sql_err!(
            CannotCoerce,
            "a number cannot be cast to a timestamp or an interval: write to_timestamp(seconds) or n * interval '1 second'"
        );
    }
    Ok(match conversion(from, to, field.name() == WALL_CLOCK) {
        Some(function) => Some(apply(function, operand.clone(), lenient)),
        None if is_named && lenient => Some(Expr::TryCast(TryCast::new(Box::new(operand.clone()), to.data_type()))),
        None => is_named.then(|| cast(operand.clone(), to)),
    })
}

/// Replaces a cast by its function, after type coercion.
pub(super) fn lower(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let lowered = parts(&expr).and_then(|(operand, field, lenient)| {
        let to = T::of(field.data_type());
        // Other targets come from `arrow_cast`, or are text with a meaning of its own, such as JSON.
        let is_plain = matches!(field.data_type(), DataType::Utf8View | DataType::LargeUtf8) || *field.data_type() == to.data_type();
        if !is_plain || !field.metadata().is_empty() || !(to == T::Text || to.is_temporal()) {
            return None;
        }
        let function = conversion(type_of(operand, schema), to, false)?;
        let call = function.lenient(lenient).call(vec![operand.clone()]);
        Some(if *field.data_type() == to.data_type() { call } else { Expr::Cast(Cast::new(Box::new(call), field.data_type().clone())) })
    });
    lowered.map_or(Transformed::no(expr), Transformed::yes)
}
