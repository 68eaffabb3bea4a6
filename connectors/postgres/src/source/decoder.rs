//! Turns the `pgoutput` messages of one table into events.

use super::catalog::value_types;
use super::pgoutput::{Column, Field, RowChange};
use super::{position, values};
use crate::connect::Client;
use connector_api::{Change, Datum, Event, EventSender, Failure, Layout, Result, Row, SourceColumn, StreamTable};
use tokio_postgres::types::PgLsn;

pub(super) struct TableDecoder {
    pub index: usize,
    copied_at: Option<PgLsn>,
    layout: Layout,
    /// A new layout is sent with its first change, so that the runtime sees none from before the snapshot.
    is_layout_sent: bool,
    /// Whether old row images have the key.
    logs_key: bool,
}

impl TableDecoder {
    pub fn new(index: usize, table: StreamTable) -> Result<Self> {
        let copied_at = table.copied_at.as_deref().map(position::parse).transpose()?.map(|(lsn, _)| lsn);
        Ok(Self { index, copied_at, layout: table.layout, is_layout_sent: true, logs_key: true })
    }

    /// Whether the table's snapshot lacks the transaction with this commit record.
    pub fn wants(&self, commit: Option<PgLsn>) -> bool {
        commit >= self.copied_at
    }

    pub async fn set_columns(&mut self, client: &Client, columns: &[Column<'_>]) -> Result<()> {
        let types = value_types(client, columns.iter().map(|column| column.declared).collect()).await?;
        self.logs_key = self.layout.key.iter().all(|name| columns.iter().any(|column| column.identifies && column.name == name));
        let new = columns.iter().map(|column| column.name).zip(types);
        self.layout.columns = new.map(|(name, ty)| SourceColumn::new(name, ty)).collect();
        // Even the same names and types can be those of other columns.
        self.is_layout_sent = false;
        Ok(())
    }

    /// `bytes` is the size of the message.
    pub async fn send(&mut self, change: RowChange<'_>, bytes: usize, events: &mut EventSender) -> Result<()> {
        if !std::mem::replace(&mut self.is_layout_sent, true) {
            events.send(Event::Layout(self.index, Box::new(self.layout.clone()))).await;
        }
        let change = match change {
            RowChange::Insert(new) => Change::Insert(self.row(&new, bytes)?),
            _ if !self.logs_key => {
                events.send(Event::Resnapshot(self.index)).await;
                return Ok(());
            }
            RowChange::Delete(old) => Change::Delete(self.row(&old, bytes)?),
            RowChange::Update { old, mut new } => {
                // A key can be an unchanged TOAST value too. The old image then has it.
                for (new, old) in new.iter_mut().zip(old.iter().flatten()) {
                    if matches!((*new, old), (Field::Unchanged, Field::Text(_))) {
                        *new = *old;
                    }
                }
                Change::Update { old: old.map(|old| self.row(&old, 0)).transpose()?, new: self.row(&new, bytes)? }
            }
        };
        events.send(Event::Change(self.index, change)).await;
        Ok(())
    }

    fn row(&self, fields: &[Field<'_>], bytes: usize) -> Result<Row> {
        if fields.len() != self.layout.columns.len() {
            return Err(Failure::incompatible("a replicated row does not have its table's columns: run `stele source resnapshot`"));
        }
        let mut row = Row::with_capacity(fields.len(), bytes);
        for (field, column) in fields.iter().zip(&self.layout.columns) {
            match field {
                Field::Null => row.push(Datum::Null),
                Field::Unchanged => row.push(Datum::Unchanged),
                Field::Text(text) => values::push(&mut row, column.ty, text),
            }
        }
        Ok(row)
    }
}
