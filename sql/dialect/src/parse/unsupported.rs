//! Unsupported SQL: constructs that parse, but that DataFusion silently ignores or rejects without a hint.
//!
//! Each check takes a syntax node and returns an error message with an alternative.

use crate::traversal::visit_expressions;
use datafusion::sql::sqlparser::ast::{
    Expr, Function, JoinOperator, Query, Select, SetExpr, SetOperator, SetQuantifier, TableFactor, WindowType,
};
use std::ops::ControlFlow;

/// The advice for an `ASOF JOIN` without a condition.
pub(super) const ASOF: &str = "ASOF JOIN needs a condition, as in a ASOF JOIN b ON a.id = b.id AND a.at >= b.at";
/// What to write in place of `EXCLUDE` in a window frame.
pub(super) const FRAME_EXCLUSION: &str = "EXCLUDE in a window frame needs a preceding bound; otherwise subtract the row, as in sum(x) OVER (…) - x, or end the frame at 1 PRECEDING";
const ROW_FUNCTION: &str =
    "LATERAL with a function: unnest the list that it gives, as in FROM t, unnest(string_to_array(t.tags, ',')) AS u(tag)";

/// Functions of other databases, each with its replacement. An entry does not apply where the session has the function.
const UNSUPPORTED_FUNCTIONS: [(&str, &str); 23] = [
    ("dayname", "to_char(at, '%A')"),
    ("dayofweek", "extract(dow from at), where Sunday is 0"),
    ("farm_fingerprint", "md5(cast(id as text)) if any stable hash will do; it gives other values, as text"),
    ("get_json_object", "doc->>'name'"),
    ("hash", "md5(cast(id as text)) if any stable hash will do; it gives other values, as text"),
    ("json_extract", "doc->'name'"),
    ("json_extract_path_text", "doc->>'name'"),
    ("json_extract_scalar", "doc->>'name'"),
    ("json_extract_string", "doc->>'name'"),
    ("json_value", "doc->>'name'"),
    ("mode", "a count of each value, and QUALIFY row_number() OVER (ORDER BY n DESC, value) = 1"),
    ("monthname", "to_char(at, '%B')"),
    ("parse_date", "to_date(text, '%Y-%m-%d')"),
    ("parse_json", "the text itself: doc->>'name' reads it"),
    ("parse_timestamp", "to_timestamp(text, '%Y-%m-%d %H:%M')"),
    ("regexp_extract", "(regexp_match(text, 'a(b)'))[1] for the first group, which is null without a match"),
    ("regexp_substr", "(regexp_match(text, '(ab)'))[1], with the whole pattern in parentheses"),
    ("str_to_date", "to_date(text, '%Y-%m-%d')"),
    ("strptime", "to_timestamp(text, '%Y-%m-%d %H:%M')"),
    ("timestamp_diff", "trunc(extract(epoch from later - earlier) / 3600) for whole hours"),
    ("timestamp_trunc", "date_trunc('hour', at)"),
    ("to_varchar", "cast(x as text), or to_char(at, 'YYYY-MM-DD')"),
    ("try_to_number", "try_cast(text as decimal(38, 2)) with the scale that you need"),
];

pub(super) fn in_query(query: &Query) -> Option<String> {
    let found = if query.fetch.is_some() { Some("FETCH: write LIMIT") } else { in_set(&query.body) };
    found.map(str::to_owned)
}

fn in_set(body: &SetExpr) -> Option<&'static str> {
    let SetExpr::SetOperation { op, set_quantifier, left, right } = body else { return None };
    match (op, set_quantifier) {
        (SetOperator::Minus, _) => Some("MINUS: write EXCEPT"),
        (SetOperator::Except | SetOperator::Intersect, SetQuantifier::All) => {
            Some("EXCEPT ALL and INTERSECT ALL: number equal rows with row_number() on both sides, and leave ALL out")
        }
        _ => in_set(left).or_else(|| in_set(right)),
    }
}

pub(super) fn in_select(select: &Select) -> Option<String> {
    let joined = |wrong: fn(&JoinOperator) -> bool| select.from.iter().flat_map(|t| &t.joins).any(|join| wrong(&join.join_operator));
    let found = if !select.lateral_views.is_empty() {
        "LATERAL VIEW: write FROM t, unnest(t.list) AS u(element)"
    } else if select.top.is_some() {
        "TOP: write LIMIT"
    } else if joined(|join| matches!(join, JoinOperator::Semi(_) | JoinOperator::Anti(_))) {
        "SEMI JOIN and ANTI JOIN: write LEFT SEMI JOIN or LEFT ANTI JOIN"
    } else if names_a_window(select) {
        "QUALIFY with a window of the WINDOW clause: write that window out in OVER (…)"
    } else {
        return None;
    };
    Some(found.to_owned())
}

/// The planner knows named windows in the list of columns alone.
fn names_a_window(select: &Select) -> bool {
    let look = |expr: &Expr| match expr {
        Expr::Function(Function { over: Some(WindowType::NamedWindow(_)), .. }) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    visit_expressions(&select.qualify, look).is_break()
}

pub(super) fn in_table(table: &TableFactor) -> Option<String> {
    let found = match table {
        TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. } => {
            "TABLESAMPLE is not deterministic: choose by a hash, as in WHERE left(md5(event_id), 2) < '1a' for a tenth"
        }
        TableFactor::Pivot { .. } => "PIVOT: write an aggregate for each value, as in sum(x) FILTER (WHERE kind = 'a') AS a",
        TableFactor::Unpivot { .. } => "UNPIVOT: write a SELECT for each column, and UNION ALL between them",
        TableFactor::Function { .. } => ROW_FUNCTION,
        _ => return None,
    };
    Some(found.to_owned())
}

/// `provided` says that the expression calls a function that the session has, which is then not rejected by name.
pub(super) fn in_expr(expr: &Expr, provided: bool) -> Option<String> {
    match expr {
        Expr::InUnnest { .. } => Some("IN UNNEST: write x = ANY(list)".to_owned()),
        Expr::Like { any: true, .. } | Expr::ILike { any: true, .. } => {
            Some("LIKE ANY: write a LIKE for each pattern, and OR between them".to_owned())
        }
        Expr::Function(call) => match &call.over {
            // The planner would leave out what the named window says.
            Some(WindowType::WindowSpec(window)) if window.window_name.is_some() => {
                Some("OVER with a named window and more: write all of it out in OVER (…)".to_owned())
            }
            _ if provided => None,
            _ => elsewhere(&call.name.to_string()),
        },
        _ => None,
    }
}

fn elsewhere(name: &str) -> Option<String> {
    let (name, here) = UNSUPPORTED_FUNCTIONS.iter().find(|(other, _)| name.eq_ignore_ascii_case(other))?;
    Some(format!("there is no function {name}: write {here}"))
}
