//! The outline of `SELECT … FOR UPDATE`: where its list of columns ends, and which tables it locks.

use super::cursor::{Cursor, TableName};
use super::parser::{ROW_LOCKS, has_row_lock};

const JOINS: [&str; 9] = ["join", "inner", "left", "right", "full", "cross", "natural", "on", "using"];
const CLAUSES: [&str; 6] = ["where", "order by", "limit", "offset", "fetch", "for"];
const COMBINING: [&str; 5] = ["group by", "having", "union", "intersect", "except"];

#[derive(Debug)]
pub(crate) struct RowLocks {
    /// The position of `FROM`.
    pub from: usize,
    /// Each with its alias, or else its name.
    pub tables: Vec<(TableName, String)>,
    /// False for `FOR SHARE`.
    pub is_exclusive: bool,
    /// False for `NOWAIT` and `SKIP LOCKED`.
    pub waits: bool,
}

fn skip_to(cursor: &mut Cursor<'_>, stops: &[&str]) -> Option<()> {
    (cursor.sees(stops) || cursor.text_until(stops).is_ok()).then_some(())
}

/// `None` unless each row of the query stands for one row of each locked table, and it has one locking clause.
pub(crate) fn parse(sql: &str) -> Option<RowLocks> {
    let (cursor, mut tables) = (&mut Cursor::new(sql), Vec::new());
    if !cursor.eat("select") || cursor.sees(&["distinct"]) {
        return None;
    }
    cursor.text_until(&["from"]).ok()?;
    let (from, ends) = (cursor.next.start, [&[",", "join"][..], &CLAUSES, &COMBINING].concat());
    while cursor.eat_any(&["from", ",", "join"]).is_some() {
        cursor.eat("only");
        let table = cursor.table().ok()?;
        let has_alias = cursor.eat("as") || !(cursor.sees(&ends) || cursor.sees(&JOINS));
        let alias = if has_alias { cursor.name().ok()? } else { table.name.clone() };
        tables.push((table, alias));
        skip_to(cursor, &ends)?;
    }
    skip_to(cursor, &[&ROW_LOCKS[..], &COMBINING].concat())?;
    let (before, is_exclusive) = (&sql[..cursor.next.start], cursor.eat_any(&ROW_LOCKS)?.ends_with("update"));
    if cursor.eat("of") {
        let names = cursor.list(Cursor::name).ok()?;
        tables.retain(|(_, alias)| names.contains(alias));
    }
    let waits = cursor.eat_any(&["nowait", "skip locked"]).is_none();
    let is_single = !has_row_lock(before) && !has_row_lock(&sql[cursor.next.start..]);
    (is_single && !tables.is_empty()).then_some(RowLocks { from, tables, is_exclusive, waits })
}
