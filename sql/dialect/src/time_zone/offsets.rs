//! The zone's offset in `extract` and `to_char`. It is read from the text of the instant, such as `2026-01-31 23:00:00+05:30`.

use super::scope::{Scope, text_of};
use crate::temporal::{INSTANT, marked};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, plan_err};
use datafusion::execution::FunctionRegistry;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, Operator, binary_expr, cast, lit};

/// Each keyword precedes those that it starts with.
const KEYWORDS: [&str; 8] = ["OF", "of", "TZH", "tzh", "TZM", "tzm", "TZ", "tz"];
/// Captures the sign, the hours, the minutes and the seconds.
const FIELDS: &str = "^[^ ]+ [0-9:.]+([+-])([0-9]+)[ BC]*:([0-9]+)[ BC]*:([0-9]+).*$";
/// Captures the offset without its seconds, and without minutes that are zero.
const SHORT_FORM: &str = "^[^ ]+ [0-9:.]+([+-][0-9]+(:0[1-9]|:[1-5][0-9])?).*$";

/// Returns whether it has changed the expression.
pub(super) fn convert(expr: &mut Expr, scope: &Scope, session: &SessionState) -> Result<bool> {
    let Expr::ScalarFunction(call) = &*expr else { return Ok(false) };
    *expr = match (call.name(), call.args.as_slice()) {
        ("date_part" | "extract", [unit, at]) if scope.is_instant(at) => {
            let field = |groups: &str| part(at, FIELDS, groups, session).map(|text| cast(text, DataType::Int64));
            let value = match text_of(unit).map(str::to_ascii_lowercase).as_deref() {
                Some("timezone") => field(r"\1\2")? * lit(3600_i64) + field(r"\1\3")? * lit(60_i64) + field(r"\1\4")?,
                Some("timezone_hour") => field(r"\1\2")?,
                Some("timezone_minute") => field(r"\1\3")?,
                _ => return Ok(false),
            };
            cast(value, scope.type_of(expr))
        }
        ("to_char", [at, pattern]) if scope.is_instant(at) || scope.type_of(at) == DataType::Date32 => {
            let Some(pattern) = text_of(pattern).filter(|pattern| split(pattern).is_some()) else { return Ok(false) };
            call.func.call(vec![at.clone(), with_offsets(pattern, at, session)?])
        }
        ("to_timestamp", [_, pattern]) if text_of(pattern).and_then(split).is_some() => {
            return plan_err!("to_timestamp reads an offset only if TimeZone is UTC: cast the text to timestamptz");
        }
        _ => return Ok(false),
    };
    Ok(true)
}

fn join(left: Expr, right: Expr) -> Expr {
    binary_expr(left, Operator::StringConcat, right)
}

fn part(at: &Expr, regex: &str, groups: &str, session: &SessionState) -> Result<Expr> {
    let padded = join(cast(marked(at.clone(), INSTANT), DataType::Utf8), lit(":00:00"));
    Ok(session.udf("regexp_replace")?.call(vec![padded, lit(regex), lit(groups)]))
}

/// Replaces the zone keywords of a pattern by their values, which `to_char` copies.
fn with_offsets(mut pattern: &str, at: &Expr, session: &SessionState) -> Result<Expr> {
    let mut parts = Vec::new();
    while let Some((before, keyword, after)) = split(pattern) {
        let value = match keyword {
            "OF" | "of" => part(at, SHORT_FORM, r"\1", session)?,
            "TZH" | "tzh" => part(at, FIELDS, r"\1\2", session)?,
            "TZM" | "tzm" => part(at, FIELDS, r"\3", session)?,
            _ => return plan_err!("to_char has the pattern TZ only if TimeZone is UTC: write OF for the offset"),
        };
        parts.extend([lit(before), value]);
        pattern = after;
    }
    parts.push(lit(pattern));
    Ok(session.udf("concat")?.call(parts))
}

/// Splits a pattern around its first zone keyword outside quotes.
fn split(pattern: &str) -> Option<(&str, &'static str, &str)> {
    let (mut characters, mut is_quoted) = (pattern.char_indices(), false);
    while let Some((at, character)) = characters.next() {
        let (before, rest) = pattern.split_at(at);
        if character == '"' {
            is_quoted = !is_quoted;
        } else if character == '\\' && (is_quoted || rest.starts_with("\\\"")) {
            characters.next();
        } else if !is_quoted && let Some(keyword) = KEYWORDS.into_iter().find(|keyword| rest.starts_with(*keyword)) {
            return Some((before, keyword, &rest[keyword.len()..]));
        }
    }
    None
}
