//! Batches of `COMMENT ON COLUMN`. dbt sends one for each column in one message, and they change the catalog once.

use crate::syntax::statements;
use sql_dml::syntax::tokens;

/// Well below the limit of one statement.
const MAX_BATCH_BYTES: usize = 64 << 10;

/// Takes the next statement off a text. A comment comes with the following ones on the same table, and with their number.
pub(super) fn next_batch<'a>(rest: &mut &'a str) -> Option<(&'a str, usize)> {
    let text = *rest;
    let mut all = statements(text);
    let first = all.next()?;
    let start = |sql: &str| sql.as_ptr().addr() - text.as_ptr().addr();
    let through = |last: &str| start(first)..start(last) + last.len();
    let (mut range, mut added) = (through(first), 0);
    if let table @ Some(_) = table_of(first) {
        for sql in all.take_while(|sql| through(sql).len() <= MAX_BATCH_BYTES && table_of(sql) == table) {
            (range, added) = (through(sql), added + 1);
        }
    }
    *rest = &text[range.end..];
    Some((&text[range], added))
}

/// The tokens before the name of the column.
fn table_of(sql: &str) -> Option<Vec<&str>> {
    let mut words = tokens(sql);
    if !["comment", "on", "column"].iter().all(|word| words.next().is_some_and(|token| token.is(word))) {
        return None;
    }
    let mut path = Vec::from_iter(words.take_while(|token| !token.is("is")).map(|token| token.text));
    path.pop().map(|_| path)
}
