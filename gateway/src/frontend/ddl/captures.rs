//! Name capture: finds the stored queries whose meaning a new column can change.
//!
//! A stored query has explicit names, except for columns that cannot be qualified, such as those of a subquery without an alias. This
//! covers them for `ALTER TABLE`. Only tokens are read, because it runs in the gateway.

use super::scope::halves;
use sql_dml::syntax::{Token, tokens};

/// Each token but the first, between its neighbours.
fn triples(sql: &str) -> impl Iterator<Item = [Token<'_>; 3]> {
    tokens(sql).zip(tokens(sql).skip(1)).zip(tokens(sql).skip(2)).map(|((before, token), after)| [before, token, after])
}

fn is_any(token: Token<'_>, words: &[&str]) -> bool {
    words.iter().any(|word| token.text.eq_ignore_ascii_case(word))
}

/// Whether one of these new columns could take over a name, join a `NATURAL JOIN`, or widen one side of a set operation.
pub(super) fn may_capture(sql: &str, columns: &[String]) -> bool {
    let (mut has_wildcard, mut has_set_operation) = (false, false);
    triples(sql).any(|[before, token, after]| {
        has_wildcard |= token.text == "*" && is_any(before, &["select", "distinct", "all", ",", "."]);
        has_set_operation |= before.text != "*" && is_any(token, &["union", "intersect", "except"]);
        let is_unqualified = !is_any(before, &[".", "::", "as"]) && !is_any(after, &[".", "("]);
        (has_wildcard && has_set_operation)
            || is_any(token, &["natural"])
            || (is_unqualified && token.name().is_some_and(|name| columns.contains(&name)))
    })
}

/// Whether the query names `table` anywhere but in copies of `subquery`. A stored query qualifies all its tables.
pub(super) fn reads_outside(sql: &str, table: &str, subquery: &str) -> bool {
    let (schema, name) = halves(table);
    let is_table = |[first, dot, last]: &[Token<'_>; 3]| {
        dot.text == "." && first.name().as_deref() == Some(schema) && last.name().as_deref() == Some(name)
    };
    triples(sql).filter(is_table).count() > sql.matches(subquery).count()
}
