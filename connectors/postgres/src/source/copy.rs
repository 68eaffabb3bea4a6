//! `COPY`: the rows of a table that meet a condition, and the conditions that divide a table into chunks.

use super::encoding::Encoding;
use super::table::Table;
use super::{slot, values};
use crate::connect::{Client, failure};
use connector_api::{Datum, Failure, Layout, Result, Row, SourceConfig};
use futures::{Stream, StreamExt};
use postgres_protocol::escape::escape_identifier;
use std::borrow::Cow;

const CHUNK_BYTES: i64 = 32 << 20;
const MAX_CHUNKS: i64 = 1_024;
/// How much of each chunk is sampled to find its bounds.
const SAMPLE_BYTES: i64 = 256 << 10;
/// Chunks are stored in the catalog, so long keys are not used as bounds.
const MAX_BOUND_BYTES: usize = 128;

/// The columns of a captured table.
#[derive(Clone, Copy)]
pub(super) struct Selection<'a> {
    pub config: &'a SourceConfig,
    pub index: usize,
    pub table: &'a Table,
    pub layout: &'a Layout,
    pub encoding: Encoding,
}

impl<'a> Selection<'a> {
    /// The rows that meet a SQL condition. Excluded columns are null.
    pub async fn rows(self, client: &Client, condition: &str) -> Result<impl Stream<Item = Result<Row>> + use<'a>> {
        let Self { config, index, table, layout, encoding } = self;
        let is_excluded = |name: &String| config.tables[index].excluded.contains(name) && !layout.key.contains(name);
        let selected: Vec<String> = layout
            .columns
            .iter()
            .map(|column| if is_excluded(&column.name) { "null".into() } else { escape_identifier(&column.name) })
            .collect();
        let query = format!("select {} from {} where {condition}", selected.join(", "), table.own_rows());
        let copy = format!("{} copy ({query}) to stdout (encoding '{}')", slot::tag(&config.id), encoding.wire_name());
        // The server sends one message for each row.
        let lines = client.copy_out(&copy).await.map_err(failure)?;
        Ok(lines.map(move |line| {
            parse_line(&line.map_err(failure)?, layout, encoding).ok_or_else(|| Failure::transient("COPY has sent a malformed row"))
        }))
    }

    /// SQL conditions that divide the table evenly by its key.
    pub async fn chunks(self, client: &Client) -> Result<Vec<String>> {
        let parts: Vec<_> = self.layout.key.iter().map(|name| escape_identifier(name)).collect();
        let (key, mut lower, mut chunks) = (parts.join(", "), "true".to_owned(), Vec::new());
        for bound in self.sample_bounds(client, &parts).await? {
            chunks.push(format!("{lower} and ({key}) < ({bound})"));
            lower = format!("({key}) >= ({bound})");
        }
        chunks.push(lower);
        Ok(chunks)
    }

    /// Keys in order, each as a list of SQL literals.
    async fn sample_bounds(self, client: &Client, key: &[String]) -> Result<Vec<String>> {
        let bytes: i64 = sizes(client, self.config, self.table).await?.into_iter().map(|(_, bytes)| bytes).sum();
        let count = (bytes / CHUNK_BYTES + 1).min(MAX_CHUNKS);
        if count == 1 {
            return Ok(Vec::new());
        }
        let literals = key.iter().map(|part| format!("quote_literal({part})")).collect::<Vec<_>>().join(", ");
        let (key, rows, percent) = (key.join(", "), self.table.own_rows(), (100 * count * SAMPLE_BYTES) as f64 / bytes as f64);
        let is_text = if self.encoding == Encoding::Converted { "true" } else { "bound collate \"C\" ~ '^[ -~]*$'" };
        let query = format!(
            "{} select bound from (select concat_ws(', ', {literals}), row_number() over (order by {key}), count(*) over ()
                from {rows} tablesample system ({percent})) as sample(bound, place, total)
             where place % (total / {count} + 1) = 0 and octet_length(bound) <= {MAX_BOUND_BYTES} and {is_text} order by place",
            slot::tag(&self.config.id)
        );
        Ok(client.query(&query, &[]).await.map_err(failure)?.iter().map(|row| row.get(0)).collect())
    }
}

/// The OID and the bytes of each leaf of a table. It waits for their locks.
pub(super) async fn sizes(client: &Client, config: &SourceConfig, table: &Table) -> Result<Vec<(u32, i64)>> {
    let leaves: Vec<u32> = table.leaves().map(|leaf| leaf.oid).collect();
    let query = format!("{} select id, coalesce(pg_relation_size(id), 1) from unnest($1::oid[]) as id", slot::tag(&config.id));
    Ok(client.query(&query, &[&leaves]).await.map_err(failure)?.iter().map(|row| (row.get(0), row.get(1))).collect())
}

fn parse_line(line: &[u8], layout: &Layout, encoding: Encoding) -> Option<Row> {
    let (line, mut row) = (line.strip_suffix(b"\n")?, Row::with_capacity(layout.columns.len(), line.len() + 8 * layout.columns.len()));
    let has_escapes = line.contains(&b'\\');
    let push = |row: &mut Row, ty, field: &str| {
        match field {
            "\\N" => row.push(Datum::Null),
            field if has_escapes => values::push(row, ty, &unescape(field)?),
            field => values::push(row, ty, field),
        }
        Some(())
    };
    let mut types = layout.columns.iter().map(|column| column.ty);
    if let Some(text) = encoding.decode(line) {
        text.split('\t').try_for_each(|field| push(&mut row, types.next()?, field))?;
    } else {
        for field in line.split(|byte| *byte == b'\t') {
            match encoding.decode(field) {
                Some(text) => push(&mut row, types.next()?, &text)?,
                None => values::push_invalid(&mut row, types.next()?, field),
            }
        }
    }
    types.next().is_none().then_some(row)
}

fn unescape(mut field: &str) -> Option<Cow<'_, str>> {
    let mut text = String::new();
    while let Some((plain, rest)) = field.split_once('\\') {
        text.push_str(plain);
        text.push(match rest.as_bytes().first()? {
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'v' => '\x0b',
            b'\\' => '\\',
            _ => return None,
        });
        field = &rest[1..];
    }
    Some(if text.is_empty() { field.into() } else { (text + field).into() })
}
