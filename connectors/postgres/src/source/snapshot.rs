//! Snapshots: a new slot exports the state at its first position, and parallel `COPY` statements read key ranges of that state.

use super::catalog::Table;
use super::position::History;
use super::replication::Replication;
use super::server::{Server, session};
use super::{checks, position, values};
use crate::connect::{Client, failure};
use async_trait::async_trait;
use connector_api::{Change, Datum, Event, EventSender, Failure, Layout, Position, Result, Row, Snapshot, SourceConfig};
use futures::{Stream, StreamExt, TryStreamExt};
use postgres_protocol::escape::{escape_identifier, escape_literal};
use std::borrow::Cow;
use std::pin::pin;

const CHUNK_BYTES: i64 = 32 << 20;
const MAX_CHUNKS: i64 = 1_024;
/// How much of each chunk is sampled to find its bounds.
const SAMPLE_BYTES: i64 = 256 << 10;
/// Chunks are stored in the catalog, so long keys are not used as bounds.
const MAX_BOUND_BYTES: usize = 128;
const TABLE_BYTES: &str =
    "select coalesce((select sum(pg_relation_size(relid)) from pg_partition_tree($1::oid)), pg_relation_size($1), 0)::int8";
/// The end of the WAL, if one of the tables has another file than in the snapshot.
const END_OF_REWRITES: &str = "select pg_current_wal_flush_lsn() from unnest($1::oid[]) as root(id), pg_class c
    where c.oid = any(array(select relid::oid from pg_partition_tree(id)) || id) and c.relfilenode <> pg_relation_filenode(c.oid) limit 1";

pub(super) struct ExportedSnapshot {
    config: SourceConfig,
    tables: Vec<Table>,
    /// The OIDs of the tables that are read.
    copied: Vec<u32>,
    name: String,
    start: Position,
    history: History,
    /// The snapshot exists as long as this connection stays open and idle.
    _exporter: Replication,
}

impl ExportedSnapshot {
    pub async fn begin(server: &Server, copied: &[usize], resume: Option<&Position>) -> Result<Self> {
        let (mut exporter, tables) = (Replication::connect(&server.config.connection).await?, server.tables().await?);
        if let Some(obstacle) = tables.iter().find_map(checks::obstacle) {
            return Err(Failure::transient(obstacle));
        }
        let slot = if let Some(resume) = resume {
            server.verify_slot(exporter.locate(resume)?).await?;
            format!("stele_snapshot_{:016x} TEMPORARY", rand::random::<u64>())
        } else {
            server.reset().await?;
            escape_identifier(&server.config.id)
        };
        server.publish(&copied.iter().map(|index| &tables[*index]).collect::<Vec<_>>()).await?;
        let history = server.history(&exporter.server, &tables).await?;
        let [_, lsn, name] = exporter.command(&format!("CREATE_REPLICATION_SLOT {slot} LOGICAL pgoutput EXPORT_SNAPSHOT")).await?;
        let lsn = lsn.parse().map_err(|_| Failure::transient("the new replication slot has no position"))?;
        let copied = copied.iter().map(|index| tables[*index].oid).collect();
        Ok(Self {
            config: server.config.clone(),
            tables,
            copied,
            name,
            start: position::format(lsn, &history),
            history,
            _exporter: exporter,
        })
    }

    async fn reader(&self) -> Result<Client> {
        let client = session(&self.config.connection).await?;
        client.run("set max_parallel_workers_per_gather = 0").await?;
        client
            .run(&format!("begin isolation level repeatable read read only; set transaction snapshot {}", escape_literal(&self.name)))
            .await?;
        Ok(client)
    }
}

#[async_trait]
impl Snapshot for ExportedSnapshot {
    fn start(&self) -> Position {
        self.start.clone()
    }

    /// A chunk is a SQL condition.
    async fn chunks(&self, table: usize, layout: &Layout) -> Result<Vec<String>> {
        let parts: Vec<_> = layout.key.iter().map(|name| escape_identifier(name)).collect();
        let (key, mut lower, mut chunks) = (parts.join(", "), "true".to_owned(), Vec::new());
        for bound in sample_bounds(&self.reader().await?, &self.tables[table], &parts).await? {
            chunks.push(format!("{lower} and ({key}) < ({bound})"));
            lower = format!("({key}) >= ({bound})");
        }
        chunks.push(lower);
        Ok(chunks)
    }

    async fn read(&self, table: usize, layout: &Layout, chunk: &str, events: &mut EventSender) -> Result<()> {
        let client = self.reader().await?;
        let mut rows = pin!(copy_rows(&client, &self.tables[table], layout, &self.config.tables[table].excluded, chunk).await?);
        while let Some(row) = rows.try_next().await? {
            events.send(Event::Change(table, Change::Insert(row))).await;
        }
        client.run("commit").await
    }

    /// `TRUNCATE` empties a table for older snapshots too, so the copy is not consistent until the stream has passed it.
    async fn end(&self) -> Result<Position> {
        let rewritten = self.reader().await?.query_opt(END_OF_REWRITES, &[&self.copied]).await.map_err(failure)?;
        Ok(rewritten.map_or_else(|| self.start(), |row| position::format(row.get(0), &self.history)))
    }
}

/// The rows that meet a SQL condition. Excluded columns are null.
pub(super) async fn copy_rows(
    client: &Client,
    table: &Table,
    layout: &Layout,
    excluded: &[String],
    condition: &str,
) -> Result<impl Stream<Item = Result<Row>>> {
    let is_excluded = |name: &String| excluded.contains(name) && !layout.key.contains(name);
    let selected =
        layout.columns.iter().map(|column| if is_excluded(&column.name) { "null".into() } else { escape_identifier(&column.name) });
    let query = format!("select {} from {} where {condition}", selected.collect::<Vec<_>>().join(", "), table.own_rows());
    // The server sends one message for each row.
    let lines = client.copy_out(&format!("copy ({query}) to stdout")).await.map_err(failure)?;
    Ok(lines
        .map(move |line| parse_line(&line.map_err(failure)?, layout).ok_or_else(|| Failure::transient("COPY has sent a malformed row"))))
}

/// Keys that divide a table evenly, in order, each as a list of SQL literals.
async fn sample_bounds(client: &Client, table: &Table, key: &[String]) -> Result<Vec<String>> {
    let bytes: i64 = client.query_one(TABLE_BYTES, &[&table.oid]).await.map_err(failure)?.get(0);
    let count = (bytes / CHUNK_BYTES + 1).min(MAX_CHUNKS);
    if count == 1 {
        return Ok(Vec::new());
    }
    let literals = key.iter().map(|part| format!("quote_literal({part})")).collect::<Vec<_>>().join(", ");
    let (key, rows, percent) = (key.join(", "), table.own_rows(), (100 * count * SAMPLE_BYTES) as f64 / bytes as f64);
    let query = format!(
        "select bound from (select concat_ws(', ', {literals}), row_number() over (order by {key}), count(*) over ()
            from {rows} tablesample system ({percent})) as sample(bound, place, total)
         where place % (total / {count} + 1) = 0 and octet_length(bound) <= {MAX_BOUND_BYTES} order by place"
    );
    Ok(client.query(&query, &[]).await.map_err(failure)?.iter().map(|row| row.get(0)).collect())
}

fn parse_line(line: &[u8], layout: &Layout) -> Option<Row> {
    let mut row = Row::with_capacity(layout.columns.len(), line.len() + 8 * layout.columns.len());
    let (has_escapes, mut fields) = (line.contains(&b'\\'), str::from_utf8(line).ok()?.strip_suffix('\n')?.split('\t'));
    for column in &layout.columns {
        match fields.next()? {
            "\\N" => row.push(Datum::Null),
            field if has_escapes => values::push(&mut row, column.ty, &unescape(field)?),
            field => values::push(&mut row, column.ty, field),
        }
    }
    fields.next().is_none().then_some(row)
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
