//! Chunk planning: divides a table into key ranges, each of which is a SQL condition.
//!
//! The bounds come from a walk of the key's index. Only the server compares keys, so unsigned numbers and collations keep their order.

use crate::catalog::{Column, Table};
use crate::connect::{Session, identifier, literal};
use crate::values::Kind;
use connector_api::Result;

const MAX_CHUNKS: usize = 1024;
/// The leading key columns in a bound.
const MAX_BOUND_COLUMNS: usize = 3;
/// The size of all conditions of a table, which the runtime stores in the catalog. The last chunk takes the remaining rows.
const MAX_PLAN_BYTES: usize = 256 << 10;

pub(crate) async fn plan(session: &mut Session, table: &Table, chunk_rows: u64) -> Result<Vec<String>> {
    let sorted = table.key.iter().take(MAX_BOUND_COLUMNS).take_while(|part| part.is_sorted);
    let columns: Vec<&Column> = sorted.map_while(|part| table.column(&part.column).filter(|column| can_bound(column.kind))).collect();
    let list = |item: fn(&Column) -> String| columns.iter().map(|column| item(column)).collect::<Vec<_>>().join(", ");
    let (fields, order) = (list(field), list(|column| identifier(&column.name)));
    // The estimate can be half of the real number.
    let skipped = chunk_rows.max(table.estimate_rows(session).await? / (MAX_CHUNKS as u64 / 2)) - 1;
    let (mut chunks, mut rest) = (Vec::new(), "true".to_owned());
    while !columns.is_empty() && chunks.len() + 1 < MAX_CHUNKS && chunks.iter().map(String::len).sum::<usize>() < MAX_PLAN_BYTES {
        let sql = format!("select {fields} from {} where {rest} order by {order} limit 1 offset {skipped}", table.name.quoted());
        let Some(last) = session.rows::<MAX_BOUND_COLUMNS>(&sql).await?.pop() else { break };
        let bound: Vec<_> = columns.iter().zip(&last).map(|(column, text)| (identifier(&column.name), constant(column, text))).collect();
        chunks.push(format!("{rest} and {}", compare(&bound, "<", "<=")));
        rest = compare(&bound, ">", ">");
    }
    chunks.push(rest);
    Ok(chunks)
}

/// Whether comparisons with a constant are exact, and follow the order of the index. Those of ENUM, for one, do not.
fn can_bound(kind: Kind) -> bool {
    use Kind::*;
    matches!(kind, Signed | Unsigned { .. } | Decimal { .. } | Date | Timestamp | Text | Bytes | Uuid)
}

fn field(column: &Column) -> String {
    let name = identifier(&column.name);
    if matches!(column.kind, Kind::Text | Kind::Bytes) { format!("hex({name})") } else { name }
}

/// Numbers have no quotes, because the server may compare a string with a number as floats.
fn constant(column: &Column, field: &str) -> String {
    match column.kind {
        Kind::Text => format!("_{} x'{field}'", column.charset),
        Kind::Bytes => format!("x'{field}'"),
        Kind::Signed | Kind::Unsigned { .. } | Kind::Decimal { .. } => field.to_owned(),
        _ => literal(field),
    }
}

/// Spells out a row comparison, for which the optimizer would not use an index range.
fn compare(bound: &[(String, String)], strict: &str, last: &str) -> String {
    match bound {
        [] => "true".to_owned(),
        [(name, value)] => format!("{name} {last} {value}"),
        [(name, value), rest @ ..] => format!("({name} {strict} {value} or {name} = {value} and {})", compare(rest, strict, last)),
    }
}
