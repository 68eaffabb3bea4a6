//! Delivery to the runtime: decodes the rows of captured tables, and omits what a checkpoint or a table's snapshot already has.

use super::rows::RowsEvent;
use super::table_map::LoggedTable;
use crate::catalog::{Table, TableName};
use crate::charset::Charsets;
use crate::connect::Session;
use crate::gtid::{Gtid, GtidSet};
use crate::position::{Checkpoint, Cursor};
use crate::server::Server;
use common::time::Micros;
use connector_api::{Event, EventSender, Layout, Result, StreamRequest};
use std::sync::Arc;

/// A row event of a captured table, with the column definitions of its table map.
pub(super) struct TableRows {
    pub table: usize,
    pub definition: Arc<[u8]>,
    pub rows: RowsEvent,
}

struct Captured {
    table: Table,
    copied: GtidSet,
    /// The definition of the last delivered rows.
    logged: Option<(Arc<[u8]>, LoggedTable)>,
}

impl Captured {
    fn layout(&self) -> Layout {
        self.logged.as_ref().map_or_else(|| self.table.layout(), |(_, logged)| logged.layout.clone())
    }
}

pub(super) struct Output<'a> {
    server: &'a Server,
    events: &'a mut EventSender,
    tables: Vec<Captured>,
    charsets: Charsets,
    ignores_case: bool,
    pub delivered: GtidSet,
    /// A table with delivered changes of the open transaction.
    unfinished: Option<usize>,
}

impl<'a> Output<'a> {
    pub async fn new(server: &'a Server, session: &mut Session, request: &StreamRequest, events: &'a mut EventSender) -> Result<Self> {
        let (found, mut tables) = (server.tables().await?, Vec::new());
        let charsets = Charsets::load(session, Table::charsets(&found)).await?;
        for (table, state) in found.into_iter().zip(&request.tables) {
            table.verify(&state.layout)?;
            let copied = state.copied_at.as_deref().map(Checkpoint::parse).transpose()?.map(|start| start.delivered);
            tables.push(Captured { table, copied: copied.unwrap_or_default(), logged: None });
        }
        let (ignores_case, delivered) = (server.variable("lower_case_table_names") != "0", Checkpoint::parse(&request.from)?.delivered);
        Ok(Self { server, events, tables, charsets, ignores_case, delivered, unfinished: None })
    }

    fn is_same(&self, a: &str, b: &str) -> bool {
        a == b || (self.ignores_case && a.chars().flat_map(char::to_lowercase).eq(b.chars().flat_map(char::to_lowercase)))
    }

    pub fn find(&self, TableName { database, table }: &TableName) -> Option<usize> {
        let mut names = self.tables.iter().map(|captured| &captured.table.name);
        names.position(|name| self.is_same(&name.table, table) && self.is_same(&name.database, database))
    }

    /// The tables that the names in a statement may mean. A client that does not use UTF-8 leaves names outside ASCII unreadable.
    pub fn candidates(&self, names: &[TableName]) -> Vec<usize> {
        let may_mean =
            |logged: &str, own: &str| self.is_same(logged, own) || (logged.contains(char::REPLACEMENT_CHARACTER) && !own.is_ascii());
        let is_named = |own: &TableName| {
            names.iter().any(|name| may_mean(&name.database, &own.database) && (name.table.is_empty() || may_mean(&name.table, &own.table)))
        };
        self.all_tables().filter(|table| is_named(&self.tables[*table].table.name)).collect()
    }

    pub fn all_tables(&self) -> std::ops::Range<usize> {
        0..self.tables.len()
    }

    /// Whether a table still lacks a transaction.
    pub fn needs(&self, table: usize, gtid: &Gtid) -> bool {
        !self.delivered.contains(gtid) && !self.tables[table].copied.contains(gtid)
    }

    pub async fn rows(&mut self, gtid: &Gtid, TableRows { table, definition, rows }: TableRows) -> Result<()> {
        if !self.needs(table, gtid) {
            return Ok(());
        }
        let captured = &mut self.tables[table];
        let name = &captured.table.name;
        let logged = match captured.logged.take().filter(|(known, _)| *known == definition) {
            Some((_, logged)) => logged,
            None => {
                let logged = LoggedTable::new(&definition, &captured.table, &self.charsets).map_err(|failure| failure.context(name))?;
                self.events.send(Event::Layout(table, Box::new(logged.layout.clone()))).await;
                logged
            }
        };
        for change in rows.decode(&logged).map_err(|failure| failure.context(name))? {
            self.events.send(Event::Change(table, change)).await;
        }
        (captured.logged, self.unfinished) = (Some((definition, logged)), Some(table));
        Ok(())
    }

    pub async fn truncate(&mut self, gtid: &Gtid, name: TableName) -> Result<()> {
        let Some(table) = self.find(&name) else { return self.copy_again(gtid, self.candidates(&[name])).await };
        if self.needs(table, gtid) {
            self.events.send(Event::Truncate(table)).await;
            self.unfinished = Some(table);
        }
        Ok(())
    }

    /// Without a primary key, the index may have been the one that kept the key unique. Its name at that time is not known.
    pub async fn drop_index(&mut self, gtid: &Gtid, name: TableName) -> Result<()> {
        let mut tables = self.candidates(&[name]);
        tables.retain(|table| !self.tables[*table].table.key.iter().any(|part| part.is_primary));
        self.copy_again(gtid, tables).await
    }

    /// Requests new snapshots of tables that a transaction has changed in an unknown way.
    pub async fn copy_again(&mut self, gtid: &Gtid, mut tables: Vec<usize>) -> Result<()> {
        tables.retain(|table| self.needs(*table, gtid));
        if !tables.is_empty() {
            // A dropped table pauses the source, and keeps its rows.
            self.server.tables().await?;
        }
        for table in tables {
            tracing::info!(table = %self.tables[table].table.name, ?gtid, "the binary log does not describe a change of the table");
            self.events.send(Event::Resnapshot(table)).await;
        }
        Ok(())
    }

    pub fn finish(&mut self, gtid: &Gtid) {
        self.delivered.add(gtid);
        self.unfinished = None;
    }

    /// Reports the position. Inside a transaction it repeats a layout instead, which shows that the stream is alive.
    pub async fn report(&mut self, restart: Cursor, time: Option<Micros>) {
        let event = match self.unfinished {
            Some(table) => Event::Layout(table, Box::new(self.tables[table].layout())),
            None => Event::Commit { position: Checkpoint { delivered: self.delivered.clone(), restart }.to_string(), time },
        };
        self.events.send(event).await;
    }
}
