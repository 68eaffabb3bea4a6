//! Fuzzy snapshots: each chunk is one SELECT, without a global lock or a long transaction.
//!
//! The binary log has whole rows, so replaying it from the snapshot's start to its end makes the tables consistent.

use crate::catalog::{Column, Table};
use crate::charset::Charsets;
use crate::chunks;
use crate::connect::failure;
use crate::position::{self, Checkpoint, Cursor};
use crate::server::Server;
use crate::values::{Converter, DateTime, Scalar, time_micros};
use async_trait::async_trait;
use connector_api::{Change, Event, EventSender, Layout, Position, Result, Row, Snapshot};
use mysql_async::Value;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use std::time::Duration;

/// How far the stream reads back for XA transactions that are prepared at the start. An older one causes a new copy when it commits.
const XA_WINDOW: Duration = Duration::from_secs(1);

pub(crate) struct FuzzySnapshot {
    server: Arc<Server>,
    tables: Vec<Table>,
    charsets: Charsets,
    start: Checkpoint,
}

impl FuzzySnapshot {
    pub async fn begin(server: Arc<Server>) -> Result<Self> {
        let mut session = server.session().await?;
        let gtids = position::lower_bound(&mut session).await?;
        let mut start = Checkpoint { delivered: gtids.clone(), restart: Cursor { gtids, file: None } };
        let [_, xa_prepares] = session.row("show global status like 'com_xa_prepare'").await?;
        if xa_prepares != "0" {
            tokio::time::sleep(XA_WINDOW).await;
            start.delivered = position::lower_bound(&mut session).await?;
            // MariaDB logs XA COMMIT shortly before the rows become visible.
            tokio::time::sleep(XA_WINDOW).await;
        }
        let tables = server.tables().await?;
        let charsets = Charsets::load(&mut session, Table::charsets(&tables)).await?;
        Ok(Self { server, tables, charsets, start })
    }
}

#[async_trait]
impl Snapshot for FuzzySnapshot {
    fn start(&self) -> Position {
        self.start.to_string()
    }

    async fn chunks(&self, table: usize, _layout: &Layout) -> Result<Vec<String>> {
        chunks::plan(&mut self.server.session().await?, &self.tables[table], self.server.chunk_rows).await
    }

    async fn read(&self, index: usize, layout: &Layout, chunk: &str, events: &mut EventSender) -> Result<()> {
        let table = &self.tables[index];
        table.verify(layout)?;
        let converter = |column: &Column| Converter::new(&column.name, column.kind, self.charsets.get(&column.charset));
        let converters: Vec<_> = table.columns.iter().map(converter).collect();
        let mut session = self.server.session().await?;
        // Text arrives as it is stored, like in the log. The statement is prepared because the text protocol rounds floats.
        session.run("set character_set_results = null").await?;
        let mut rows = session.conn.exec_iter(format!("{} where {chunk}", table.select()), ()).await.map_err(failure)?;
        while let Some(row) = rows.next().await.map_err(failure)? {
            events.send(Event::Change(index, insert(&converters, &row.unwrap()))).await;
        }
        Ok(())
    }

    async fn end(&self) -> Result<Position> {
        let gtids = position::upper_bound(&mut self.server.session().await?).await?;
        Ok(Checkpoint { delivered: gtids.clone(), restart: Cursor { gtids, file: None } }.to_string())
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
