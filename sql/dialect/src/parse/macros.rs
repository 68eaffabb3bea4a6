//! SQL macros: functions of other databases, such as `count_if` and `date_diff`, defined as SQL expressions.
//!
//! Calls are expanded during parsing. Type checking, lineage and time-bound inference therefore see only functions that they
//! know.

use super::patterns;
use crate::grammar::template::expand;
use common::{Reason, Result};
use datafusion::execution::session_state::SessionState;
use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArgumentList, FunctionArguments, Ident, ObjectName,
    Value, ValueWithSpan,
};

/// The name, the number of arguments and the expansion of each macro.
const MACROS: [(&str, usize, &str); 29] = [
    ("approx_count_distinct", 1, "approx_distinct($1)"),
    ("arg_max", 2, "first_value($1 order by $2 desc) filter (where $2 is not null)"),
    ("arg_min", 2, "first_value($1 order by $2) filter (where $2 is not null)"),
    ("charindex", 2, "strpos($2, $1)"),
    ("count_if", 1, "count(*) filter (where $1)"),
    ("countif", 1, "count(*) filter (where $1)"),
    ("date", 1, "cast($1 as date)"),
    ("date_add", 2, "$1 + $2"),
    ("date_sub", 2, "$1 - $2"),
    ("day", 1, "date_part('day', $1)"),
    ("endswith", 2, "ends_with($1, $2)"),
    ("hour", 1, "date_part('hour', $1)"),
    ("if", 3, "case when $1 then $2 else $3 end"),
    ("iff", 3, "case when $1 then $2 else $3 end"),
    ("last_day", 1, "cast(date_trunc('month', $1) + interval '1 month' - interval '1 day' as date)"),
    ("len", 1, "length($1)"),
    ("logical_and", 1, "bool_and($1)"),
    ("logical_or", 1, "bool_or($1)"),
    ("max_by", 2, "first_value($1 order by $2 desc) filter (where $2 is not null)"),
    ("min_by", 2, "first_value($1 order by $2) filter (where $2 is not null)"),
    ("minute", 1, "date_part('minute', $1)"),
    ("month", 1, "date_part('month', $1)"),
    ("quarter", 1, "date_part('quarter', $1)"),
    ("regexp_contains", 2, "regexp_like($1, $2)"),
    ("safe_divide", 2, "cast($1 as double) / nullif($2, 0)"),
    ("split", 2, "string_to_array($1, $2)"),
    ("startswith", 2, "starts_with($1, $2)"),
    ("year", 1, "date_part('year', $1)"),
    ("zeroifnull", 1, "coalesce($1, 0)"),
];

/// Units of time that calls may name.
const UNITS: [&str; 8] = ["second", "minute", "hour", "day", "week", "month", "quarter", "year"];

/// Whether an expression calls a function of the session. Such a function takes precedence over macros and rejections.
pub(super) fn is_provided(state: &SessionState, expr: &Expr) -> bool {
    let Expr::Function(call) = expr else { return false };
    let name = call.name.to_string().to_ascii_lowercase();
    state.scalar_functions().contains_key(&name) || state.aggregate_functions().contains_key(&name)
}

/// What an expression stands for, if it is a call of a function that is defined here.
///
/// # Errors
/// `InvalidArgument` for arguments that have no meaning, with those that have.
pub(super) fn written(expr: &Expr) -> Result<Option<Expr>> {
    let Expr::Function(call) = expr else { return Ok(None) };
    let name = call.name.to_string().to_ascii_lowercase();
    if name == "listagg" {
        return Ok(Some(Expr::Function(listed(call))));
    }
    let Some(args) = plain(call) else { return Ok(None) };
    match (name.as_str(), args.as_slice()) {
        ("date_diff" | "datediff", [unit, _, _]) => difference(&unit_of(&name, unit)?, &args).map(Some),
        ("date_add" | "dateadd", [unit, _, _]) => moved(&unit_of(&name, unit)?, &args).map(Some),
        ("to_char" | "to_date" | "to_timestamp", [at, Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(pattern), span })]) => {
            let format = Value::SingleQuotedString(patterns::format(pattern)?);
            expand(&format!("{name}($1, $2)"), &[at, &Expr::Value(ValueWithSpan { value: format, span: *span })]).map(Some)
        }
        _ => {
            let found = MACROS.iter().find(|(known, count, _)| *known == name && *count == args.len());
            found.map(|(_, _, meaning)| expand(meaning, &args)).transpose()
        }
    }
}

/// The arguments of a call that has nothing but arguments.
fn plain(call: &Function) -> Option<Vec<&Expr>> {
    let bare = call.filter.is_none() && call.over.is_none() && call.null_treatment.is_none() && call.within_group.is_empty();
    let FunctionArguments::List(FunctionArgumentList { duplicate_treatment: None, args, clauses }) = &call.args else { return None };
    if bare && clauses.is_empty() { args.iter().map(plain_arg).collect() } else { None }
}

/// An argument that has no name.
pub(super) fn plain_arg(arg: &FunctionArg) -> Option<&Expr> {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    }
}

/// `listagg(a, ',') WITHIN GROUP (ORDER BY b)` is `string_agg(a, ',' ORDER BY b)`.
fn listed(call: &Function) -> Function {
    let mut call = call.clone();
    call.name = ObjectName::from(vec![Ident::new("string_agg")]);
    let order = std::mem::take(&mut call.within_group);
    if let (FunctionArguments::List(list), false) = (&mut call.args, order.is_empty()) {
        list.clauses.push(FunctionArgumentClause::OrderBy(order));
    }
    call
}

/// A unit of time, as text or as a bare word, in the singular.
fn unit_of(function: &str, unit: &Expr) -> Result<String> {
    let text = match unit {
        Expr::Value(value) => value.value.clone().into_string(),
        Expr::Identifier(word) => Some(word.value.clone()),
        _ => None,
    };
    let text = text.map(|t| t.to_ascii_lowercase().trim_end_matches('s').to_owned());
    text.filter(|t| UNITS.contains(&t.as_str())).ok_or_else(|| {
        Reason::InvalidParameterValue
            .error(format!("{function}: '{unit}' is not a unit of time: write one of {}, as in {function}('day', a, b)", UNITS.join(", ")))
    })
}

/// How many starts of a unit lie between two times.
fn difference(unit: &str, args: &[&Expr]) -> Result<Expr> {
    let years = "(date_part('year', $3) - date_part('year', $2))";
    let meaning = match unit {
        "day" => "cast($3 as date) - cast($2 as date)".to_owned(),
        "week" => "(cast(date_trunc('week', $3) as date) - cast(date_trunc('week', $2) as date)) / 7".to_owned(),
        "month" => format!("{years} * 12 + date_part('month', $3) - date_part('month', $2)"),
        "quarter" => format!("{years} * 4 + date_part('quarter', $3) - date_part('quarter', $2)"),
        "year" => years.to_owned(),
        shorter => {
            let epoch = |at: &str| format!("date_part('epoch', date_trunc('{shorter}', cast({at} as timestamp)))");
            let seconds = match shorter {
                "hour" => 3600,
                "minute" => 60,
                _ => 1,
            };
            format!("cast(({} - {}) / {seconds} as bigint)", epoch("$3"), epoch("$2"))
        }
    };
    expand(&meaning, args)
}

fn moved(unit: &str, args: &[&Expr]) -> Result<Expr> {
    let (unit, times) = if unit == "quarter" { ("month", 3) } else { (unit, 1) };
    let count = args[1].to_string().parse::<i64>().ok().and_then(|n| n.checked_mul(times));
    match count {
        // A literal interval tells what rows a window needs.
        Some(count) => expand(&format!("$3 + interval '{count} {unit}'"), args),
        None => expand(&format!("$3 + cast(concat(cast($2 as bigint) * {times}, ' {unit}') as interval)"), args),
    }
}
