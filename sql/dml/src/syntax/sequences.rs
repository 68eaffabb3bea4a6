//! The grammar of `SELECT setval(sequence, value [, is_called]) [FROM …]`.

use super::cursor::{Cursor, TableName};
use super::tree::{Body, Dml, SetSequence};
use common::{Reason, Result};

pub(super) const SETVAL: [&str; 2] = ["select setval (", "select pg_catalog . setval ("];

pub(super) fn parse(sql: &str) -> Result<Dml> {
    let cursor = &mut Cursor::new(sql);
    cursor.eat_any(&SETVAL);
    let candidates = sequence(cursor).ok().filter(|found| !found.is_empty()).ok_or_else(|| {
        Reason::FeatureNotSupported
            .error("name the sequence with literals, as 'table_column_seq' or pg_get_serial_sequence('table', 'column')")
    })?;
    cursor.expect(",")?;
    let value = cursor.text_until(&[","])?;
    let is_called = if cursor.eat(",") { cursor.text_until(&[","])? } else { "true" };
    cursor.expect(")")?;
    if !cursor.is_at_end() && !cursor.sees(&["from", "where"]) {
        return Err(Reason::FeatureNotSupported.error("setval must be the only column of its query, without an alias"));
    }
    let query =
        format!("select cast(({value}) as bigint) as setval, cast(({is_called}) as boolean) as is_called {}", &sql[cursor.next.start..]);
    Ok(Dml::select(sql, candidates[0].0.clone(), Body::SetSequence(SetSequence { candidates, query })))
}

fn sequence(cursor: &mut Cursor<'_>) -> Result<Vec<(TableName, String)>> {
    let is_call = cursor.eat_any(&["pg_get_serial_sequence (", "pg_catalog . pg_get_serial_sequence ("]).is_some();
    let table = Cursor::new(&cursor.string()?).table()?;
    if is_call {
        cursor.expect(",")?;
        let column = cursor.string()?;
        return cursor.expect(")").map(|()| vec![(table, column)]);
    }
    cursor.eat(":: regclass");
    let stem = table.name.strip_suffix("_seq").unwrap_or_default();
    Ok(stem
        .rmatch_indices('_')
        .map(|(at, _)| (TableName { name: stem[..at].to_owned(), ..table.clone() }, stem[at + 1..].to_owned()))
        .collect())
}
