//! Attribute lineage: SQL text and a column go in, and the undeclared attributes that the text reads of that column come out.

use common::schema::{CopiedColumn, Table};
use sql_dialect::lexer::tokens;
use std::collections::BTreeSet;

/// The whole column, unless it is a map of attributes that the SQL uses only as `map->'name'` and `map->>'name'`.
#[must_use]
pub fn read_by(sql: &str, table: &Table, column: &str) -> CopiedColumn {
    let is_map = table.undeclared.and_then(|id| table.family_by_id(id)).is_some_and(|family| family.name == column);
    let names = is_map.then(|| members(sql, column)).flatten().filter(|names| !names.is_empty());
    CopiedColumn { from: names.unwrap_or_else(|| [column.to_owned()].into()), ..CopiedColumn::default() }
}

fn members(sql: &str, map: &str) -> Option<BTreeSet<String>> {
    let member = |rest: &str| {
        let operand = rest.trim_start().strip_prefix("->")?.trim_start_matches('>');
        let name = tokens(operand).next()?.text.strip_prefix('\'')?.strip_suffix('\'')?;
        // A doubled quote or a JSON path is no plain name.
        (!name.contains(['\'', '$'])).then(|| [map, name].join(CopiedColumn::MEMBER))
    };
    tokens(sql).filter(|token| token.name().as_deref() == Some(map)).map(|token| member(&sql[token.end()..])).collect()
}
