//! Rewrites calls: functions of DuckDB, BigQuery and Snowflake, units written as bare words, and named arguments.

use crate::grammar::template::{expand, string, string_of};
use common::{Reason, Result};
use datafusion::sql::sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments};

/// The names, the number of arguments and the expansion of each macro.
const MACROS: &[(&[&str], usize, &str)] = &[
    (&["transaction_timestamp", "statement_timestamp"], 0, "now()"),
    (&["age"], 2, "timestamp_age($1, $2)"),
    (&["date_add", "timestamp_add", "datetime_add"], 2, "$1 + $2"),
    (&["date_sub", "timestamp_sub", "datetime_sub"], 2, "$1 - $2"),
    (&["date"], 1, "cast($1 as date)"),
    (&["date"], 3, "make_date($1, $2, $3)"),
    (&["datetime"], 1, "cast($1 as timestamp)"),
    (&["date_from_unix_date"], 1, "date '1970-01-01' + $1"),
    (&["last_day"], 1, "cast(date_trunc('month', $1) + interval '1 month' - interval '1 day' as date)"),
    (&["year"], 1, "cast(date_part('year', $1) as bigint)"),
    (&["quarter"], 1, "cast(date_part('quarter', $1) as bigint)"),
    (&["month"], 1, "cast(date_part('month', $1) as bigint)"),
    (&["week", "weekofyear"], 1, "cast(date_part('week', $1) as bigint)"),
    (&["day", "dayofmonth"], 1, "cast(date_part('day', $1) as bigint)"),
    (&["dayofweek"], 1, "cast(date_part('dow', $1) as bigint)"),
    (&["dayofyear"], 1, "cast(date_part('doy', $1) as bigint)"),
    (&["isodow"], 1, "cast(date_part('isodow', $1) as bigint)"),
    (&["isoyear"], 1, "cast(date_part('isoyear', $1) as bigint)"),
    (&["hour"], 1, "cast(date_part('hour', $1) as bigint)"),
    (&["minute"], 1, "cast(date_part('minute', $1) as bigint)"),
    (&["second"], 1, "cast(trunc(date_part('second', $1)) as bigint)"),
    (&["epoch"], 1, "date_part('epoch', $1)"),
    (&["dayname"], 1, "strftime($1, '%A')"),
    (&["monthname"], 1, "strftime($1, '%B')"),
    (&["to_years"], 1, "$1 * interval '1 year'"),
    (&["to_months"], 1, "$1 * interval '1 month'"),
    (&["to_weeks"], 1, "$1 * interval '1 week'"),
    (&["to_days"], 1, "$1 * interval '1 day'"),
    (&["to_hours"], 1, "$1 * interval '1 hour'"),
    (&["to_minutes"], 1, "$1 * interval '1 minute'"),
    (&["to_seconds"], 1, "$1 * interval '1 second'"),
    (&["to_milliseconds"], 1, "$1 * interval '1 millisecond'"),
    (&["to_microseconds"], 1, "$1 * interval '1 microsecond'"),
    (&["timestamp_seconds"], 1, "to_timestamp_seconds($1)"),
    (&["timestamp_millis"], 1, "to_timestamp_millis($1)"),
    (&["timestamp_micros"], 1, "to_timestamp_micros($1)"),
    (&["strptime"], 2, "parse_time_format($1, $2)"),
    (&["parse_timestamp", "parse_datetime"], 2, "parse_time_format($2, $1)"),
    (&["parse_date"], 2, "cast(parse_time_format($2, $1) as date)"),
    (&["format_date", "format_datetime", "format_timestamp"], 2, "strftime($2, $1)"),
    // `AT TIME ZONE` gives a local time already.
    (&["to_local_time"], 1, "cast($1 as timestamp)"),
];
/// The units that can be written as a bare word.
const UNITS: [&str; 12] =
    ["second", "minute", "hour", "day", "week", "month", "quarter", "year", "millisecond", "microsecond", "isoweek", "isoyear"];
/// The parameters of `make_interval`.
const INTERVAL_PARAMETERS: [&str; 7] = ["years", "months", "weeks", "days", "hours", "mins", "secs"];

/// The replacement of a call, if it has one.
pub(super) fn rewrite(call: &Function) -> Result<Option<Expr>> {
    let FunctionArguments::List(FunctionArgumentList { duplicate_treatment: None, args, clauses }) = &call.args else { return Ok(None) };
    if call.filter.is_some() || call.over.is_some() || !call.within_group.is_empty() || !clauses.is_empty() {
        return Ok(None);
    }
    let name = call.name.to_string().to_ascii_lowercase();
    if name == "make_interval" {
        return make_interval(args).map(Some);
    }
    let Some(args) = args.iter().map(unnamed).collect::<Option<Vec<_>>>() else { return Ok(None) };
    match MACROS.iter().find(|(names, count, _)| *count == args.len() && names.contains(&name.as_str())) {
        Some((_, _, template)) => expand(template, &args).map(Some),
        None => with_unit(&name, &args),
    }
}

/// An argument that has no name.
pub(super) fn unnamed(arg: &FunctionArg) -> Option<&Expr> {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    }
}

fn with_unit(name: &str, args: &[&Expr]) -> Result<Option<Expr>> {
    let expanded = match (name, args) {
        ("age", &[_]) => {
            return Err(Reason::FeatureNotSupported.error("age with one argument is not supported: write age(current_date, t)"));
        }
        // The parentheses keep the macro expansion, which runs next, from translating the pattern into a C format.
        ("to_char" | "to_date" | "to_timestamp", &[value, pattern]) => expand(&format!("{name}($1, ($2))"), &[value, pattern]),
        ("date_diff", &[late, early, unit]) if is_bigquery_form(name, late, unit)? => {
            expand("boundaries_between($1, $2, $3)", &[&bigquery_unit(name, unit)?, early, late])
        }
        ("date_trunc", &[time, unit]) if is_bigquery_form(name, time, unit)? => {
            let is_of_days = bare_unit(unit).is_some_and(|unit| !(unit.ends_with("second") || matches!(unit, "minute" | "hour")));
            expand(if is_of_days { "cast(date_trunc($1, $2) as date)" } else { "date_trunc($1, $2)" }, &[&bigquery_unit(name, unit)?, time])
        }
        ("date_diff" | "datediff" | "timestampdiff", &[unit, early, late]) => {
            expand("boundaries_between($1, $2, $3)", &[&string(leading_unit(name, unit)?), early, late])
        }
        ("datetime_diff", &[late, early, unit]) => expand("boundaries_between($1, $2, $3)", &[&bigquery_unit(name, unit)?, early, late]),
        ("timestamp_diff", &[late, early, unit]) => expand("units_between($1, $2, $3)", &[&bigquery_unit(name, unit)?, early, late]),
        ("date_add" | "dateadd" | "timestampadd", &[unit, count, time]) => {
            let step = match leading_unit(name, unit)? {
                "quarter" => "3 month".to_owned(),
                unit => format!("1 {}", unit.trim_start_matches("iso")),
            };
            let time = if string_of(time).is_some() { expand("cast($1 as timestamp)", &[time])? } else { time.clone() };
            expand(&format!("$1 + $2 * interval '{step}'"), &[&time, count])
        }
        ("timestamp_trunc" | "datetime_trunc", &[time, unit]) => expand("date_trunc($1, $2)", &[&bigquery_unit(name, unit)?, time]),
        ("timestamp_trunc", &[time, unit, zone]) => {
            expand("date_trunc($1, $2, $3)", &[&bigquery_unit(name, unit)?, time, &posix_zone(zone)])
        }
        ("date", &[time, zone]) => expand("cast(timezone($2, cast($1 as timestamptz)) as date)", &[time, &posix_zone(zone)]),
        ("datetime", &[time, zone]) => expand("timezone($2, cast($1 as timestamptz))", &[time, &posix_zone(zone)]),
        ("format_timestamp", &[format, time, zone]) if string_of(format).is_some_and(|format| !has_zone(format)) => {
            expand("strftime(timezone($3, cast($2 as timestamptz)), $1)", &[format, time, &posix_zone(zone)])
        }
        ("date_trunc" | "datetrunc" | "date_part" | "datepart", &[unit, time]) => {
            let function = if name.ends_with("trunc") { "date_trunc" } else { "date_part" };
            let quoted = bare_unit(unit).map(string);
            if quoted.is_none() && function == name {
                return Ok(None);
            }
            expand(&format!("{function}($1, $2)"), &[quoted.as_ref().unwrap_or(unit), time])
        }
        _ => return Ok(None),
    };
    expanded.map(Some)
}

fn has_zone(format: &str) -> bool {
    ["%z", "%Z", "%Ez", "%s"].iter().any(|specifier| format.contains(*specifier))
}

/// BigQuery's `+02:00` is east of UTC, and PostgreSQL's is west.
fn posix_zone(zone: &Expr) -> Expr {
    match string_of(zone).and_then(|name| name.split_at_checked(1)) {
        Some(("+", offset)) => string(&format!("-{offset}")),
        Some(("-", offset)) => string(&format!("+{offset}")),
        _ => zone.clone(),
    }
}

/// A unit in the singular or the plural.
fn known_unit(word: &str) -> Option<&'static str> {
    UNITS.into_iter().find(|unit| unit.eq_ignore_ascii_case(word.trim_end_matches(['s', 'S'])))
}

fn bare_unit(expr: &Expr) -> Option<&'static str> {
    match expr {
        Expr::Identifier(word) if word.quote_style.is_none() => known_unit(&word.value),
        _ => None,
    }
}

fn leading_unit(function: &str, unit: &Expr) -> Result<&'static str> {
    string_of(unit).and_then(known_unit).or(bare_unit(unit)).ok_or_else(|| {
        Reason::InvalidParameterValue
            .error(format!("{function}: {unit} is not a unit of time: write one of {}, as in {function}('day', a, b)", UNITS.join(", ")))
    })
}

/// A unit that follows the operands. BigQuery's `WEEK` starts on Sunday.
fn bigquery_unit(function: &str, unit: &Expr) -> Result<Expr> {
    match bare_unit(unit) {
        Some("week") => Ok(string("sunday_week")),
        Some(unit) => Ok(string(unit)),
        None => Err(Reason::InvalidParameterValue
            .error(format!("{function}: {unit} is not a unit of time: write one of {} without quotes", UNITS.join(", ")))),
    }
}

/// Whether the unit is the last argument and not the first. A column can have the name of a unit.
fn is_bigquery_form(function: &str, first: &Expr, last: &Expr) -> Result<bool> {
    match (bare_unit(first), bare_unit(last)) {
        (Some(a), Some(b)) if a != b || a == "week" => Err(Reason::InvalidParameterValue.error(format!(
            "{function}: both {first} and {last} can be the unit: write the unit first and in quotes, as in {function}('day', …)"
        ))),
        (None, Some(_)) => Ok(string_of(first).is_none_or(|text| text.starts_with(|c: char| c.is_ascii_digit()))),
        _ => Ok(false),
    }
}

/// Puts the arguments of `make_interval` in order, with 0 for those that are absent.
fn make_interval(args: &[FunctionArg]) -> Result<Expr> {
    let mut ordered: [Option<&Expr>; 7] = [None; 7];
    for (position, arg) in args.iter().enumerate() {
        let (at, value) = match arg {
            FunctionArg::Unnamed(value) => (Some(position), value),
            FunctionArg::Named { name, arg, .. } | FunctionArg::ExprNamed { name: Expr::Identifier(name), arg, .. } => {
                (INTERVAL_PARAMETERS.iter().position(|known| known.eq_ignore_ascii_case(&name.value)), arg)
            }
            FunctionArg::ExprNamed { arg, .. } => (None, arg),
        };
        match (at.and_then(|at| ordered.get_mut(at)), value) {
            (Some(slot), FunctionArgExpr::Expr(value)) if slot.is_none() => *slot = Some(value),
            _ => {
                let known = INTERVAL_PARAMETERS.join(", ");
                return Err(
                    Reason::UndefinedFunction.error(format!("make_interval: unexpected argument {arg}: pass each of {known} at most once"))
                );
            }
        }
    }
    let zero = expand("0", &[])?;
    expand("make_interval($1, $2, $3, $4, $5, $6, $7)", &ordered.map(|arg| arg.unwrap_or(&zero)))
}
