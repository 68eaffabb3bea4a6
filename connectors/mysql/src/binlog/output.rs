//! Delivery to the runtime: decodes the rows of captured tables, and omits what a checkpoint or a table's snapshot already has.

use super::definitions::Definitions;
use super::event::Begin;
use super::reach::Reach;
use super::rows::RowsEvent;
use super::table_map::LoggedTable;
use super::wire::undecodable;
use crate::catalog::{Table, TableName};
use crate::charset::Charsets;
use crate::connect::Session;
use crate::gtid::{Gtid, GtidSet};
use crate::position::{self, Anchor, Checkpoint, Cursor};
use crate::server::Server;
use crate::sql::{Caveat, Dml};
use common::time::Micros;
use connector_api::{Event, EventSender, Failure, Result, StreamTable};
use std::sync::Arc;

/// A row event of a captured table, with the column definitions of its table map.
pub(super) struct TableRows {
    pub table: usize,
    pub definition: Arc<[u8]>,
    pub rows: RowsEvent,
}

/// A table whose changes are delivered.
struct Followed {
    table: Arc<Table>,
    copied: GtidSet,
    definitions: Definitions,
    /// The definition of the last delivered rows.
    logged: Option<(Arc<[u8]>, LoggedTable)>,
}

pub(super) struct Output<'a> {
    server: &'a Server,
    events: &'a mut EventSender,
    names: Vec<TableName>,
    /// `None` for a table that is stopped or being copied.
    tables: Vec<Option<Followed>>,
    charsets: Charsets,
    reach: Reach,
    ignores_case: bool,
    /// The tables were read from the catalog before all other transactions.
    described: GtidSet,
    pub delivered: GtidSet,
    last: Option<Anchor>,
    /// Whether events of the open transaction were delivered.
    is_unfinished: bool,
}

impl<'a> Output<'a> {
    pub async fn new(
        server: &'a Server,
        session: &mut Session,
        states: &[StreamTable],
        from: &Checkpoint,
        events: &'a mut EventSender,
    ) -> Result<Self> {
        let (mut names, mut tables) = (Vec::new(), Vec::new());
        for (index, state) in states.iter().enumerate() {
            if state.is_skipped {
                names.push(server.name(index).unwrap_or_else(|_| TableName::new("", "")));
                tables.push(None);
                continue;
            }
            // A table that is locked, or has just changed, keeps the definition that the runtime knows. The log has the change.
            let (earlier, present) = (server.cache.last(index), server.table(index).await?);
            let table = match present.and_then(|table| table.verify(&state.layout).map(|()| table)) {
                Ok(table) => table,
                Err(failure) => earlier.filter(|table| table.layout() == state.layout).ok_or_else(|| Failure::transient(failure))?,
            };
            let copied = state.copied_at.as_deref().map(Checkpoint::parse).transpose()?.map(|start| start.delivered);
            names.push(table.name.clone());
            tables.push(Some(Followed { table, copied: copied.unwrap_or_default(), definitions: Definitions::default(), logged: None }));
        }
        let used = tables.iter().flatten().flat_map(|followed| followed.table.charsets()).collect();
        let (charsets, described) = (Charsets::load(session, used).await?, position::upper_bound(session).await?);
        Ok(Self {
            server,
            events,
            names,
            tables,
            charsets,
            reach: Reach::default(),
            ignores_case: server.variable("lower_case_table_names") != "0",
            described,
            delivered: from.delivered.clone(),
            last: from.last.clone(),
            is_unfinished: false,
        })
    }

    fn is_same(&self, a: &str, b: &str) -> bool {
        a == b || (self.ignores_case && a.chars().flat_map(char::to_lowercase).eq(b.chars().flat_map(char::to_lowercase)))
    }

    pub fn find(&self, TableName { database, table }: &TableName) -> Option<usize> {
        self.names.iter().position(|name| self.is_same(&name.table, table) && self.is_same(&name.database, database))
    }

    /// The tables that the names in a statement may mean. A client that does not use UTF-8 leaves names outside ASCII unreadable.
    fn candidates(&self, names: &[TableName]) -> Vec<usize> {
        let may_mean =
            |logged: &str, own: &str| self.is_same(logged, own) || (logged.contains(char::REPLACEMENT_CHARACTER) && !own.is_ascii());
        let is_named = |own: &TableName| {
            names.iter().any(|name| may_mean(&name.database, &own.database) && (name.table.is_empty() || may_mean(&name.table, &own.table)))
        };
        self.all_tables().filter(|table| is_named(&self.names[*table])).collect()
    }

    pub fn all_tables(&self) -> std::ops::Range<usize> {
        0..self.tables.len()
    }

    /// Whether a table still lacks a transaction.
    fn needs(&self, table: usize, gtid: &Gtid) -> bool {
        !self.delivered.contains(gtid) && self.tables[table].as_ref().is_some_and(|followed| !followed.copied.contains(gtid))
    }

    async fn send(&mut self, event: Event) {
        self.is_unfinished = true;
        self.events.send(event).await;
    }

    pub async fn rows(&mut self, gtid: &Gtid, rows: TableRows) {
        let table = rows.table;
        if self.needs(table, gtid)
            && let Err(failure) = self.decode(rows).await
        {
            self.stop(table, failure).await;
        }
    }

    async fn decode(&mut self, TableRows { table, definition, rows }: TableRows) -> Result<()> {
        let Some(followed) = &mut self.tables[table] else { return Ok(()) };
        self.is_unfinished = true;
        let logged = match followed.logged.take().filter(|(known, _)| *known == definition) {
            Some((_, logged)) => logged,
            None => {
                let logged = LoggedTable::new(&definition, &followed.table, &self.charsets)?;
                self.server.cache.invalidate([table]);
                self.events.send(Event::Layout(table, Box::new(logged.layout.clone()))).await;
                logged
            }
        };
        for change in rows.decode(&logged)? {
            self.events.send(Event::Change(table, change)).await;
        }
        followed.logged = Some((definition, logged));
        Ok(())
    }

    async fn stop(&mut self, table: usize, failure: Failure) {
        self.tables[table] = None;
        self.send(Event::Stop(table, failure.context(&self.names[table]).message)).await;
    }

    /// Is called for all DDL, with the tables that it may have changed.
    pub fn forget_catalog(&mut self, tables: Vec<usize>) {
        self.server.cache.invalidate(tables);
        self.reach = Reach::default();
    }

    pub async fn truncate(&mut self, gtid: &Gtid, name: TableName) {
        match self.find(&name) {
            Some(table) if self.needs(table, gtid) => self.send(Event::Truncate(table)).await,
            Some(_) => {}
            None => self.rewrite(gtid, &[name]).await,
        }
    }

    pub async fn alter(&mut self, gtid: &Gtid, name: TableName, caveats: &[Caveat]) {
        let (mut tables, is_later) = (self.candidates(&[name]), !self.described.contains(gtid));
        self.forget_catalog(tables.clone());
        let cache = &self.server.cache;
        tables.retain(|index| {
            let Some(Followed { table, definitions, .. }) = &mut self.tables[*index] else { return false };
            !cache.is_harmless(*index, gtid, || definitions.keep_values(table, caveats, is_later))
        });
        self.copy_again(gtid, tables).await;
    }

    pub async fn rewrite(&mut self, gtid: &Gtid, names: &[TableName]) {
        let tables = self.candidates(names);
        self.forget_catalog(tables.clone());
        self.copy_again(gtid, tables).await;
    }

    /// The catalog need not show a rename, because names can be swapped or used again.
    pub async fn rename_columns(&mut self, gtid: &Gtid, names: &[TableName], columns: &[String]) {
        for table in self.candidates(names) {
            let names_column =
                |path: &str, column: &str| format!("{path}.").to_lowercase().starts_with(&format!("{column}.").to_lowercase());
            let private = &self.server.config.tables[table].private;
            let renamed = columns.iter().find(|column| private.iter().any(|path| names_column(path, column)));
            if let Some(column) = renamed.filter(|_| self.needs(table, gtid)) {
                self.forget_catalog(vec![table]);
                self.send(Event::PrivateRename(table, column.clone())).await;
            }
        }
        self.rewrite(gtid, names).await;
    }

    /// Stops the tables that a change in statement format has written. Returns the tables that it may have written.
    pub async fn statement(&mut self, gtid: &Gtid, dml: &Dml) -> Result<Vec<usize>> {
        if !self.all_tables().any(|table| self.needs(table, gtid)) {
            return Ok(self.all_tables().collect());
        }
        self.reach.verify(self.server, dml).await?;
        let tables = self.candidates(&dml.targets);
        for &table in &tables {
            if self.needs(table, gtid) {
                self.stop(table, undecodable("a change of the table in statement format: set binlog_format to ROW in every session")).await;
            }
        }
        Ok(tables)
    }

    /// Requests new snapshots of tables that a transaction has changed in an unknown way.
    pub async fn copy_again(&mut self, gtid: &Gtid, mut tables: Vec<usize>) {
        tables.retain(|table| self.needs(*table, gtid));
        for table in tables {
            tracing::info!(table = %self.names[table], %gtid, "the binary log does not describe a change of the table");
            self.tables[table] = None;
            self.send(Event::Resnapshot(table)).await;
        }
    }

    pub fn finish(&mut self, begin: &Begin) {
        if !self.delivered.contains(&begin.gtid) {
            self.delivered.add(&begin.gtid);
            self.last = Some(Anchor { gtid: begin.gtid.clone(), time: begin.original_time });
        }
        self.is_unfinished = false;
    }

    /// Reports the position, or inside a transaction that the stream is alive.
    pub async fn report(&mut self, restart: Cursor, time: Option<Micros>, is_inside: bool) {
        if is_inside {
            self.events.send(Event::Alive).await;
        }
        if !self.is_unfinished {
            let position = Checkpoint { delivered: self.delivered.clone(), restart, last: self.last.clone() }.to_string();
            self.events.send(Event::Commit { position, time }).await;
        }
    }
}
