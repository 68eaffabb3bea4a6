//! The `timestamptz` literals of a view. PostgreSQL reads them once, in the zone of the session that creates it.

use crate::client::{SessionZone, parse_timestamp};
use crate::lexer::{Kind, Token, tokens};
use crate::plan_traversal::{PlanNode, TreeNode};
use crate::trace::{call, literal_text};
use crate::{parse, resolve, time_zone};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::session_state::SessionState;
use std::collections::HashMap;

/// Any zone but UTC makes the conversions of a plan explicit.
const PROBE_ZONE: &str = "Etc/GMT-1";
/// Up to this many equal literals are told apart.
const MAX_PADDING: usize = 256;

/// The query with an offset in each literal that it reads as an instant. A query that does not plan stays as it is.
pub async fn with_offsets(session: &SessionState, sql: &str, zone: SessionZone) -> String {
    let literals = Vec::from_iter(tokens(sql).filter(|token| token.kind == Kind::String && is_local_time(text(token))));
    // Trailing spaces tell equal literals apart. That fails if they must stay equal, as in a group key.
    for modulus in if literals.is_empty() { &[][..] } else { &[MAX_PADDING, 1] } {
        let padded = |at: usize| format!("{}{}", text(&literals[at]), " ".repeat(at % modulus));
        if let Some(is_instant) = uses(session, &replaced(sql, &literals, &|at| Some(padded(at)))).await {
            let instant = |at: usize| zone.parse_instant(text(&literals[at])).ok().filter(|_| is_instant.get(&padded(at)) == Some(&true));
            return replaced(sql, &literals, &|at| instant(at).map(|instant| zone.instant_text(instant)));
        }
    }
    sql.to_owned()
}

fn text<'a>(literal: &Token<'a>) -> &'a str {
    literal.text.trim_matches('\'')
}

fn is_local_time(text: &str) -> bool {
    parse_timestamp(text).is_ok()
        && SessionZone::parse(PROBE_ZONE).is_ok_and(|zone| zone.parse_instant(text).ok() != SessionZone::UTC.parse_instant(text).ok())
}

fn replaced(sql: &str, literals: &[Token<'_>], new: &(dyn Fn(usize) -> Option<String> + Sync)) -> String {
    let mut sql = sql.to_owned();
    for (literal, new) in literals.iter().enumerate().rev().filter_map(|(at, literal)| Some((literal, new(at)?))) {
        sql.replace_range(literal.start..literal.end(), &format!("'{new}'"));
    }
    sql
}

/// For each string literal, whether the query reads it only as an instant.
async fn uses(session: &SessionState, sql: &str) -> Option<HashMap<String, bool>> {
    let plan = resolve::plan(session, parse::parse(session, sql).ok()?, &[]).await.ok()?.plan;
    let mut found = HashMap::new();
    let visited = time_zone::apply(plan, PROBE_ZONE, session).ok()?.apply_plans(|node| {
        node.apply_exprs(|expr| {
            expr.apply(|part| {
                let converted = if let Some(("from_zone", [time, _])) = call(part) { literal_text(time) } else { None };
                let Some(text) = converted.or_else(|| literal_text(part)) else { return Ok(TreeNodeRecursion::Continue) };
                *found.entry(text.to_owned()).or_insert(true) &= converted.is_some();
                Ok(TreeNodeRecursion::Jump)
            })
        })
    });
    visited.ok().map(|_| found)
}
