//! Deviations of timestamps and intervals.

use crate::temporal::INSTANT;
use crate::trace::{Scope, Source, Step, call, json_operands, literal_text, text_operands};
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

const UTC_NAMES: [&str; 5] = ["UTC", "Etc/UTC", "GMT", "Etc/GMT", "Z"];

pub(super) fn rules(expr: &Expr, scope: &Scope<'_>) -> Vec<&'static str> {
    let (texts, documents) = (text_operands(expr), json_operands(expr));
    let mut found = Vec::new();
    if texts.iter().any(|value| scope.traces(value, stored)) || documents.iter().any(|value| scope.traces(value, instant)) {
        found.push("timestamp-text");
    }
    if texts.iter().chain(documents).chain(split_operand(expr)).any(|value| scope.traces(value, interval_sum)) {
        found.push("interval-sum");
    }
    match call(expr) {
        Some(("timezone", [_, time])) if scope.traces(time, ambiguous) && !scope.traces(time, series) => found.push("time-zone-direction"),
        Some(("to_char", [time, pattern])) if literal_text(pattern).is_some_and(has_zone_name) && !scope.traces(time, instant) => {
            found.push("time-zone-pattern");
        }
        _ => {}
    }
    found
}

/// The value whose days and hours an expression reads separately.
fn split_operand(expr: &Expr) -> Option<&Expr> {
    match call(expr)? {
        ("extract" | "date_part", [field, value]) if literal_text(field).is_none_or(|field| !field.eq_ignore_ascii_case("epoch")) => {
            Some(value)
        }
        ("to_char", [value, _]) => Some(value),
        _ => None,
    }
}

fn has_zone_name(pattern: &str) -> bool {
    pattern.to_ascii_uppercase().replace("TZH", "").replace("TZM", "").contains("TZ")
}

/// Finds a timestamp whose type the query does not state.
fn stored(source: Source<'_>) -> Step {
    let (expr, scope) = match source {
        Source::Computed(expr, scope) => (expr, scope),
        Source::Branches => return Step::Follow,
        Source::Stored { ty: Some(_), .. } => return Step::Stop,
        Source::Unnested | Source::Stored { .. } => return Step::Found,
    };
    if !matches!(scope.type_of(expr), DataType::Timestamp(..)) || matches!(expr, Expr::Cast(_) | Expr::TryCast(_)) {
        return Step::Stop;
    }
    match call(expr) {
        Some(("timezone" | "now", _) | ("date_trunc", [_, _, _])) => Step::Stop,
        // The start or the end of a window.
        Some((_, [])) => Step::Found,
        _ => Step::Follow,
    }
}

/// Finds a timestamp that is stored, or cast to `timestamptz`.
fn instant(source: Source<'_>) -> Step {
    match source {
        Source::Computed(Expr::Cast(cast), _) if cast.field.name().as_str() == INSTANT => Step::Found,
        Source::Stored { ty: Some(common::schema::SqlType::Timestamptz(_)), .. } => Step::Found,
        _ => stored(source),
    }
}

/// Finds a timestamp that is an instant here, and can be a local time in PostgreSQL.
fn ambiguous(source: Source<'_>) -> Step {
    match source {
        Source::Computed(expr, scope) => match call(expr) {
            Some(("timezone", [zone, time])) if is_utc(zone) && scope.traces(time, stored) => Step::Found,
            _ if stored(source) == Step::Follow => Step::Follow,
            _ => Step::Stop,
        },
        Source::Branches => Step::Follow,
        Source::Unnested => Step::Found,
        Source::Stored { .. } => Step::Stop,
    }
}

/// Finds a series, which has the type of its bounds.
fn series(source: Source<'_>) -> Step {
    let Source::Computed(expr, _) = source else { return Step::Follow };
    match call(expr) {
        Some(("generate_series" | "timestamp_series" | "series_in_zone", _)) => Step::Found,
        Some(_) => Step::Stop,
        None => Step::Follow,
    }
}

fn is_utc(zone: &Expr) -> bool {
    literal_text(zone).is_some_and(|name| UTC_NAMES.iter().any(|utc| name.eq_ignore_ascii_case(utc)))
}

fn interval_sum(source: Source<'_>) -> Step {
    let Source::Computed(expr, scope) = source else { return Step::Follow };
    match call(expr) {
        _ if !matches!(scope.type_of(expr), DataType::Interval(_)) => Step::Stop,
        Some(("sum", _)) => Step::Found,
        Some(("justify_hours" | "justify_interval", _)) => Step::Stop,
        _ => Step::Follow,
    }
}
