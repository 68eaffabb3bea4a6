//! The fast parser of point lookups: a query string that has each key part once, and nothing else, goes in, and the read comes out.
//!
//! It reports no errors. The general parser takes every other query string, and defines what this one must return.

use super::params::form_decode;
use super::part_value;
use common::key::KeyRange;
use common::row::ReadSpec;
use common::schema::Table;
use std::borrow::Cow;

/// The range of the one key that `query` names.
pub fn plain_key(table: &Table, query: &str) -> Option<KeyRange> {
    let parameters = query.bytes().filter(|byte| *byte == b'&').count() + 1;
    if table.key.is_empty() {
        return value_of(query, Table::ROW_KEY).filter(|_| parameters == 1).map(|key| KeyRange::single(&key));
    }
    let keys = table.key_schema();
    if table.key.iter().filter(|part| !part.hidden).count() != parameters || keys.unsalted().len() != parameters {
        return None;
    }
    let mut values = Vec::with_capacity(parameters);
    for part in keys.unsalted() {
        let text = value_of(query, &part.name).filter(|_| !part.hidden)?;
        values.push(Some(part_value(table, part, &part.name, &text).ok()?));
    }
    match keys.prefixes(&values).ok()?.as_slice() {
        [key] => Some(KeyRange::single(key)),
        _ => None,
    }
}

/// The read of the newest values of the row in `key`.
pub fn key_spec(table: &Table, key: KeyRange) -> ReadSpec {
    ReadSpec { keep_empty_rows: !table.key.is_empty(), row_limit: 1, ..ReadSpec::range(key) }
}

/// `None` also for an empty value, which may mean null, and for a name that a query string must escape.
fn value_of<'q>(query: &'q str, name: &str) -> Option<Cow<'q, [u8]>> {
    let is_escaped = |text: &str| text.bytes().any(|byte| matches!(byte, b'%' | b'+' | b'='));
    let value = query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
    if value.is_empty() || is_escaped(name) {
        return None;
    }
    Some(if is_escaped(value) { Cow::Owned(form_decode(value)) } else { Cow::Borrowed(value.as_bytes()) })
}

#[cfg(test)]
mod tests {
    use super::super::{RowParams, RowQuery};
    use super::*;
    use cluster_client::rows::json::JsonRows;
    use common::ids::TableId;
    use common::schema::TableKind;
    use std::sync::Arc;

    const PARAMETERS: [&str; 16] = [
        "id=7",
        "id=-8",
        "id=",
        "id=x",
        "id",
        "%69d=7",
        "key.id=7",
        "limit=a+b%2Fc=",
        "limit=1",
        "limit=%ff",
        "limit=",
        "null.limit=true",
        "row_key=k%00",
        "cells=true",
        "as_of=2026-01-01T00:00:00Z",
        "",
    ];

    #[test]
    fn a_plain_key_is_read_as_the_general_parser_reads_it() {
        let specs = [
            r#"{"name": "app.t"}"#,
            r#"{"name": "app.t", "key": [{"id": "int64"}]}"#,
            r#"{"name": "app.t", "key": [{"id": "int64 desc"}, {"limit": "string"}]}"#,
            r#"{"name": "app.t", "key": ["salt(limit, 4)", {"id": "int64"}, {"limit": "string"}]}"#,
        ];
        let pairs = PARAMETERS.iter().flat_map(|first| PARAMETERS.map(|second| format!("{first}&{second}")));
        let queries: Vec<String> = pairs.chain(PARAMETERS.map(String::from)).collect();
        for (spec, expected) in specs.into_iter().zip([1, 2, 8, 8]) {
            let table = Arc::new(Table::create(TableId(1), TableKind::Raw, serde_json::from_str(spec).unwrap()).unwrap());
            let (rows, mut plain) = (JsonRows::new(table.clone()), 0);
            for query in &queries {
                let Some(key) = plain_key(&table, query) else { continue };
                let general = RowQuery::one(&rows, &RowParams::parse(&table, query).unwrap()).unwrap();
                assert!(general.returns_read_values() && general.as_of.is_none(), "{query}");
                assert_eq!(key_spec(&table, key), ReadSpec { row_limit: 1, ..general.spec }, "{query}");
                plain += 1;
            }
            assert_eq!(plain, expected, "{spec}");
        }
    }
}
