//! Writes inside `WITH`: a statement goes in, and one statement for each write comes out.

use super::cursor::Cursor;
use super::tree::{Body, Dml, nested_rows};
use crate::limits::MAX_NESTED_WRITES;
use common::{Reason, Result};

fn writes(sql: &str) -> bool {
    Cursor::new(sql).sees(&["insert into", "update", "delete from", "merge into"])
}

/// A statement whose `WITH` writes.
pub(super) struct With<'a> {
    sql: &'a str,
    keyword: &'static str,
    /// The text before the parenthesis of each, and that inside.
    items: Vec<(&'a str, &'a str)>,
    main: &'a str,
}

fn item<'a>(cursor: &mut Cursor<'a>) -> Result<(&'a str, &'a str)> {
    let start = *cursor;
    cursor.text_until(&["as"])?;
    cursor.expect("as")?;
    cursor.eat_any(&["materialized", "not materialized"]);
    let head = cursor.text_since(&start);
    cursor.expect("(")?;
    let body = cursor.text_until(&[])?;
    cursor.expect(")").map(|()| (head, body))
}

impl<'a> With<'a> {
    pub(super) fn of(sql: &'a str) -> Option<Self> {
        let cursor = &mut Cursor::new(sql);
        let (keyword, items) = (cursor.eat_any(&["with recursive", "with"])?, cursor.list(item).ok()?);
        items.iter().any(|(_, body)| writes(body)).then(|| Self { sql, keyword, items, main: &sql[cursor.next.start..] })
    }

    pub(super) fn parse(self, single: fn(&str) -> Result<Dml>) -> Result<Dml> {
        let (mut readable, mut nested) = (Vec::new(), Vec::<Dml>::new());
        let after = |items: &[String], sql: &str| {
            if items.is_empty() { sql.to_owned() } else { format!("{} {} {sql}", self.keyword, items.join(", ")) }
        };
        for (head, body) in &self.items {
            if !writes(body) {
                readable.push(format!("{head} ({body})"));
            } else if nested.len() == MAX_NESTED_WRITES {
                return Err(Reason::StatementTooComplex.error(format!("a WITH can have {MAX_NESTED_WRITES} writes: use a transaction")));
            } else {
                let write = single(&after(&readable, body))?;
                readable.extend(write.returns_rows().then(|| format!("{head} ({})", nested_rows(nested.len()))));
                nested.push(write);
            }
        }
        let text = after(&readable, self.main);
        let main = if writes(self.main) { single(&text)? } else { Dml::select(self.sql, nested[0].table.clone(), Body::Query(text)) };
        Ok(Dml { sql: self.sql.to_owned(), nested, ..main })
    }
}
