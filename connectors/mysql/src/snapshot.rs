//! Snapshots: each chunk is one SELECT, without a global lock.
//!
//! A copy is fuzzy, and so needs no long transaction. The binary log has whole rows, so replaying it from the snapshot's start to its
//! end makes the tables consistent. A comparison reads all chunks in one read view, as `mysqldump --single-transaction` does.

use crate::catalog::{Column, Table};
use crate::charset::Charsets;
use crate::connect::{Session, failure};
use crate::position::{self, Checkpoint};
use crate::server::Server;
use crate::values::{Converter, DateTime, Scalar, time_micros};
use crate::{binlog, chunks};
use async_trait::async_trait;
use connector_api::{Change, Event, EventSender, Failure, Layout, Position, Result, Row, Snapshot};
use mysql_async::Value;
use mysql_async::prelude::Queryable;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// How far the stream reads back for XA transactions that are prepared at the start. An older one causes a new copy when it commits.
const XA_WINDOW: Duration = Duration::from_secs(1);

pub(crate) struct ChunkedSnapshot {
    server: Arc<Server>,
    tables: HashMap<usize, Result<Arc<Table>>>,
    charsets: Charsets,
    start: Checkpoint,
    /// The session with the read view, and the position that includes all that it sees.
    view: Option<(Mutex<Session>, Position)>,
}

impl ChunkedSnapshot {
    pub async fn fuzzy(server: Arc<Server>, tables: &[usize]) -> Result<Self> {
        let mut snapshot = Self::begin(server, tables).await?;
        snapshot.start.last = binlog::newest_anchor(&snapshot.server, &snapshot.start.delivered).await?;
        Ok(snapshot)
    }

    /// It is fuzzy too if the table has no transactions.
    pub async fn consistent(server: Arc<Server>, table: usize) -> Result<Self> {
        let mut snapshot = Self::begin(server, &[table]).await?;
        if snapshot.table(table)?.has_transactions() {
            let mut session = snapshot.server.session().await?;
            session.run("start transaction with consistent snapshot, read only").await?;
            session.run("savepoint unlocked").await?;
            snapshot.view = Some((Mutex::new(session), snapshot.end().await?));
        }
        Ok(snapshot)
    }

    async fn begin(server: Arc<Server>, indexes: &[usize]) -> Result<Self> {
        let mut session = server.session().await?;
        let mut start = Checkpoint::at(position::lower_bound(&mut session).await?);
        let [_, xa_prepares] = session.row("show global status like 'com_xa_prepare'").await?;
        if xa_prepares != "0" {
            tokio::time::sleep(XA_WINDOW).await;
            start.delivered = position::lower_bound(&mut session).await?;
            // MariaDB logs XA COMMIT shortly before the rows become visible.
            tokio::time::sleep(XA_WINDOW).await;
        }
        let mut tables = HashMap::new();
        for &index in indexes {
            tables.insert(index, server.table(index).await?);
        }
        let names = tables.values().flatten().flat_map(|table| table.charsets()).collect();
        let charsets = Charsets::load(&mut session, names).await?;
        Ok(Self { server, tables, charsets, start, view: None })
    }

    fn table(&self, index: usize) -> Result<Arc<Table>> {
        let table = self.tables.get(&index).cloned().ok_or_else(|| Failure::transient("the table is not in the snapshot"))??;
        match table.obstacle() {
            Some(obstacle) => Err(Failure::transient(obstacle)),
            None => Ok(table),
        }
    }

    async fn send_rows(&self, session: &mut Session, index: usize, table: &Table, chunk: &str, events: &mut EventSender) -> Result<()> {
        let converter = |column: &Column| Converter::new(&column.name, column.kind, self.charsets.get(&column.charset));
        let converters: Vec<_> = table.columns.iter().map(converter).collect();
        // Text arrives as it is stored, like in the log. The statement is prepared because the text protocol rounds floats.
        session.run("set character_set_results = null").await?;
        let mut rows = session.conn.exec_iter(format!("{} where {chunk}", table.select()), ()).await.map_err(failure)?;
        // The statement has resolved its names by now, and they must still mean the same columns.
        if !self.server.config.tables[index].private.is_empty() {
            self.server.table(index).await?.and_then(|present| present.verify(&table.layout())).map_err(Failure::transient)?;
        }
        while let Some(row) = rows.next().await.map_err(failure)? {
            events.send(Event::Change(index, insert(&converters, &row.unwrap()))).await;
        }
        Ok(())
    }
}

#[async_trait]
impl Snapshot for ChunkedSnapshot {
    fn start(&self) -> Position {
        self.start.to_string()
    }

    async fn chunks(&self, index: usize, layout: &Layout) -> Result<Vec<String>> {
        let table = self.table(index)?;
        table.verify(layout)?;
        chunks::plan(&mut self.server.session().await?, &table, self.server.chunk_rows).await
    }

    async fn read(&self, index: usize, layout: &Layout, chunk: &str, events: &mut EventSender) -> Result<()> {
        let table = self.table(index)?;
        table.verify(layout)?;
        let Some((view, _)) = &self.view else {
            return self.send_rows(&mut self.server.session().await?, index, &table, chunk, events).await;
        };
        let mut session = view.lock().await;
        self.send_rows(&mut session, index, &table, chunk, events).await?;
        // This frees the table's metadata lock. DDL would wait for it, and all writers would wait behind the DDL.
        session.run("rollback to savepoint unlocked").await
    }

    async fn end(&self) -> Result<Position> {
        match &self.view {
            Some((_, end)) => Ok(end.clone()),
            None => Ok(Checkpoint::at(position::upper_bound(&mut self.server.session().await?).await?).to_string()),
        }
    }
}

fn insert(converters: &[Converter], values: &[Value]) -> Change {
    let bytes = values.iter().map(|value| if let Value::Bytes(bytes) = value { bytes.len() } else { size_of::<i64>() }).sum();
    let (mut row, mut problem) = (Row::with_capacity(values.len(), bytes), None);
    for (converter, value) in converters.iter().zip(values) {
        converter.push(&mut row, scalar(value), &mut problem);
    }
    match problem {
        Some(reason) => Change::Invalid { row, reason },
        None => Change::Insert(row),
    }
}

fn scalar(value: &Value) -> Scalar<'_> {
    match *value {
        Value::NULL => Scalar::Null,
        Value::Bytes(ref bytes) => Scalar::Bytes(bytes.into()),
        Value::Int(number) => Scalar::Integer(number.into()),
        Value::UInt(number) => Scalar::Integer(number.into()),
        Value::Float(number) => Scalar::Float(number),
        Value::Double(number) => Scalar::Double(number),
        Value::Date(year, month, day, hour, minute, second, micros) => {
            Scalar::DateTime(DateTime { year, month, day, time: time_micros(hour.into(), minute.into(), second.into(), micros.into()) })
        }
        Value::Time(is_negative, days, hours, minutes, seconds, micros) => {
            let micros = time_micros(i64::from(days) * 24 + i64::from(hours), minutes.into(), seconds.into(), micros.into());
            Scalar::Micros(if is_negative { -micros } else { micros })
        }
    }
}
