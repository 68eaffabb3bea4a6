//! Snapshots: a new slot exports the state at its first position, and parallel `COPY` statements read key ranges of that state.

use super::catalog::{PLANNER_SETTINGS, Reading};
use super::copy::{self, Selection};
use super::encoding::Encoding;
use super::fetch::END_OF_WAL;
use super::origin::Origin;
use super::position::WalPosition;
use super::replication::Replication;
use super::server::{Server, session};
use super::table::Table;
use super::{checks, publication, slot};
use crate::connect::{Client, Endpoint, failure};
use async_trait::async_trait;
use connector_api::{Change, Event, EventSender, Failure, Layout, Position, Result, Snapshot, SourceConfig};
use futures::TryStreamExt;
use postgres_protocol::escape::escape_literal;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The lock timeout ends a reader whose client has gone.
const READER_SETTINGS: &str = "set max_parallel_workers_per_gather = 0; set jit = off; set lock_timeout = '5min'";
const MAX_NAMED_OBSTACLES: usize = 5;
/// The function sees the present catalog, whatever the snapshot.
const HAS_NEW_FILE: &str = "select from unnest($1::oid[], $2::oid[]) as leaf(id, file) where pg_relation_filenode(id) <> file limit 1";
/// Compares the names in the snapshot with those in the present catalog, by which a query finds its columns.
const HAS_NEW_NAME: &str = "select from pg_attribute where attrelid = $1 and attnum > 0 and not attisdropped
    and attname::text is distinct from (pg_identify_object_as_address('pg_class'::regclass, attrelid, attnum)).object_names[3] limit 1";

pub(super) struct ExportedSnapshot {
    config: SourceConfig,
    endpoint: Arc<Endpoint>,
    encoding: Encoding,
    /// Each table as the snapshot sees it, or why it cannot be copied. By index.
    tables: BTreeMap<usize, Result<Arc<Table>>>,
    /// All earlier transactions are in the snapshot.
    horizon: u64,
    name: String,
    start: Position,
    end: Position,
    /// The snapshot exists as long as this connection stays open and idle.
    _exporter: Box<dyn Send + Sync>,
}

impl ExportedSnapshot {
    pub async fn begin(server: &Server, copied: &[usize], resume: Option<&Position>) -> Result<Self> {
        let (endpoint, encoding) = (server.client.endpoint.clone(), server.catalog.encoding);
        let (mut exporter, manager) = (Replication::connect(&endpoint, encoding).await?, server.session().await?);
        manager.run(publication::LOCK_TIMEOUT).await?;
        if let Some(resume) = resume {
            let resume = exporter.locate(resume)?;
            slot::verify(server, resume.lsn).await?;
            server
                .read(copied, Duration::ZERO)
                .await?
                .iter()
                .try_for_each(|reading| publication::verify(server, &resume.history, reading))?;
        } else {
            // A slot cannot decode WAL from before its publication.
            slot::drop_all(server).await?;
            publication::remove(server, &manager).await?;
            publication::create(server, &manager).await?;
        }
        let mut tables = publish(server, &manager, copied).await?;
        drop(manager);
        if tables.values().all(Result::is_err) {
            let obstacles: Vec<String> = tables.into_values().filter_map(Result::err).map(|obstacle| obstacle.message).collect();
            return Err(Failure::transient(obstacles[..obstacles.len().min(MAX_NAMED_OBSTACLES)].join("; ")));
        }
        let readings = server.read_all(Duration::ZERO).await?;
        let history = publication::history(server, &exporter.server, &readings)?;
        let (start, name) = slot::create(server, &mut exporter, history, resume.is_some()).await?;

        let (reader, mut horizon) = (reader(&endpoint, &name).await?, 0);
        reader.run(PLANNER_SETTINGS).await?;
        let wanted: Vec<_> = copied.iter().map(|index| server.wanted(*index, Some(&readings[*index]))).collect();
        let exported = server.catalog.read(&reader, &server.catalog.prepare(&reader).await?, &wanted).await?;
        for (index, reading) in copied.iter().zip(&exported) {
            horizon = reading.visibility.horizon;
            if let Some(Ok(_)) = tables.get(index) {
                tables.insert(*index, as_exported(server, *index, &readings[*index], reading));
            }
        }
        let config = server.config.clone();
        Ok(Self {
            config,
            endpoint,
            encoding,
            tables,
            horizon,
            name,
            start: start.to_string(),
            end: start.to_string(),
            _exporter: Box::new(exporter),
        })
    }

    /// A snapshot somewhere after a position of the stream. It needs no slot, so it waits for no transaction and changes nothing.
    pub async fn after(server: &Server, index: usize, position: &str) -> Result<Self> {
        let exporter = server.session().await?;
        server.wait_until_streamed_is_visible().await?;
        exporter.run(&format!("{PLANNER_SETTINGS}; begin isolation level repeatable read read only")).await?;
        let name: String = exporter.query_one("select pg_export_snapshot()", &[]).await.map_err(failure)?.get(0);
        let lsn = server.client.query_one(END_OF_WAL, &[]).await.map_err(failure)?.get(0);
        let statement = server.catalog.prepare(&exporter).await?;
        let readings = server.catalog.read(&exporter, &statement, &[server.wanted(index, None)]).await?;
        Ok(Self {
            config: server.config.clone(),
            endpoint: server.client.endpoint.clone(),
            encoding: server.catalog.encoding,
            tables: BTreeMap::from([(index, checks::suitable_one(server, index, &readings[0]))]),
            horizon: readings[0].visibility.horizon,
            name,
            start: position.to_owned(),
            end: WalPosition { lsn, anchor: None, ..WalPosition::parse(position)? }.to_string(),
            _exporter: Box::new(exporter),
        })
    }

    fn table(&self, index: usize) -> Result<Arc<Table>> {
        self.tables.get(&index).cloned().unwrap_or_else(|| Err(Failure::transient("the table is not in the snapshot")))
    }

    fn select<'a>(&'a self, index: usize, table: &'a Table, layout: &'a Layout) -> Result<Selection<'a>> {
        // The origin would vouch for a column that was not read, or was read as another type.
        let present = table.captured().map(|column| (&column.name, column.base.value_type()));
        if !present.eq(layout.columns.iter().map(|column| (&column.name, column.ty))) {
            return Err(Failure::transient(format!("the columns of {} have just changed", table.quoted)));
        }
        Ok(Selection { config: &self.config, index, table, layout, encoding: self.encoding })
    }
}

/// Adds the suitable tables to the publication. One that is unsuitable or locked does not hold up the others.
async fn publish(server: &Server, manager: &Client, copied: &[usize]) -> Result<BTreeMap<usize, Result<Arc<Table>>>> {
    let (suitable, mut tables) = (checks::suitable(server, &server.read_all(Duration::ZERO).await?), BTreeMap::new());
    for &index in copied {
        let outcome = match suitable[index].clone() {
            Ok(table) => publication::add(server, manager, &table).await.map(|()| table),
            Err(obstacle) => Err(Failure::transient(obstacle)),
        };
        tables.insert(index, outcome);
    }
    Ok(tables)
}

/// A table must have been published before the slot began to wait for open transactions, whose earlier rows would be missing.
fn as_exported(server: &Server, index: usize, before: &Reading, exported: &Reading) -> Result<Arc<Table>> {
    let table = checks::suitable_one(server, index, exported).map_err(Failure::transient)?;
    if table.member.is_none() || before.table.as_ref().is_none_or(|before| (before.oid, before.member) != (table.oid, table.member)) {
        return Err(Failure::transient(format!("{} was just replaced, or has left the publication", table.quoted)));
    }
    Ok(table)
}

async fn reader(endpoint: &Arc<Endpoint>, snapshot: &str) -> Result<Client> {
    let client = session(endpoint).await?;
    client.run(READER_SETTINGS).await?;
    client.run(&format!("begin isolation level repeatable read read only; set transaction snapshot {}", escape_literal(snapshot))).await?;
    Ok(client)
}

#[async_trait]
impl Snapshot for ExportedSnapshot {
    fn start(&self) -> Position {
        self.start.clone()
    }

    /// A chunk is a SQL condition.
    async fn chunks(&self, index: usize, layout: &Layout) -> Result<Vec<String>> {
        let (table, client) = (self.table(index)?, reader(&self.endpoint, &self.name).await?);
        self.select(index, &table, layout)?.chunks(&client).await
    }

    async fn origin(&self, index: usize) -> Result<Option<String>> {
        let (table, mut empty) = (self.table(index)?, Vec::new());
        if table.is_partitioned {
            let sizes = copy::sizes(&reader(&self.endpoint, &self.name).await?, &self.config, &table).await?;
            empty.extend(sizes.into_iter().filter(|(_, bytes)| *bytes == 0).map(|(leaf, _)| leaf));
        }
        Ok(Some(Origin::of(&table, self.horizon, &empty).to_text()))
    }

    async fn read(&self, index: usize, layout: &Layout, chunk: &str, events: &mut EventSender) -> Result<()> {
        let (table, client) = (self.table(index)?, reader(&self.endpoint, &self.name).await?);
        if !self.config.tables[index].private.is_empty() {
            // Its lock keeps the names until the commit.
            client.run(&format!("{} select from {} where false", slot::tag(&self.config.id), table.own_rows())).await?;
            if client.execute(HAS_NEW_NAME, &[&table.oid]).await.map_err(failure)? > 0 {
                return Err(Failure::transient(format!("a column of {} was renamed or dropped during its copy", table.quoted)));
            }
        }
        let mut rows = pin!(self.select(index, &table, layout)?.rows(&client, chunk).await?);
        while let Some(row) = rows.try_next().await? {
            events.send(Event::Change(index, Change::Insert(row))).await;
        }
        // `TRUNCATE` and rewrites empty a table for older snapshots. The reader's lock has kept the file that it has read.
        let (leaves, files): (Vec<u32>, Vec<u32>) = table.leaves().map(|leaf| (leaf.oid, leaf.file)).unzip();
        if client.execute(HAS_NEW_FILE, &[&leaves, &files]).await.map_err(failure)? > 0 {
            return Err(Failure::transient(format!("{} was rewritten or truncated during its copy", table.quoted)));
        }
        client.run("commit").await
    }

    async fn end(&self) -> Result<Position> {
        Ok(self.end.clone())
    }
}
