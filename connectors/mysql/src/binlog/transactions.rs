//! Transaction boundaries, savepoints and XA.
//!
//! Rows are normally delivered as they arrive. Two kinds are held, because the log may still undo them:
//!
//! - Rows after a savepoint. ROLLBACK TO is logged if the transaction has also written a table without transactions.
//! - Rows of an XA transaction. They are logged at XA PREPARE, and the outcome follows under another GTID.
//!
//! If the rows that an outcome needs are not held, their tables are copied again.

use super::event::{Begin, LogEvent};
use super::output::{Output, TableRows};
use super::rows::RowsEvent;
use super::wire::undecodable;
use crate::position::{Cursor, LogFile};
use crate::sql::Statement;
use common::time::Micros;
use connector_api::{Failure, Result};
use std::collections::{BTreeSet, HashMap};
use std::mem::take;
use std::sync::Arc;

/// The size of all held rows and savepoint names.
const MAX_HELD_BYTES: usize = 64 << 20;
/// An estimate of the memory around each of them.
const ENTRY_BYTES: usize = 128;

#[derive(Default)]
struct Held {
    rows: Vec<TableRows>,
    /// The number of held rows before each savepoint.
    savepoints: HashMap<String, usize>,
    bytes: usize,
}

/// The index of a captured table, and its column definitions.
type TableMap = (usize, Arc<[u8]>);

struct Transaction {
    begin: Begin,
    xid: String,
    is_compressed: bool,
    /// The map of each table ID, or `None` for a table that is not captured.
    maps: foldhash::HashMap<u64, Option<TableMap>>,
    held: Held,
    /// The tables with rows that are not held: delivered ones, or for XA discarded ones.
    released: BTreeSet<usize>,
}

pub(super) struct Transactions<'a> {
    pub output: Output<'a>,
    /// The place after the last complete transaction.
    cursor: Cursor,
    next_file: u32,
    open: Option<Transaction>,
    /// Prepared XA transactions in log order, each with the place before it.
    prepared: Vec<(Cursor, Transaction)>,
}

/// What an event does to its transaction.
enum Step {
    Continue,
    Prepare,
    End,
}

impl<'a> Transactions<'a> {
    pub fn new(output: Output<'a>, cursor: Cursor) -> Self {
        Self { output, cursor, next_file: 0, open: None, prepared: Vec::new() }
    }

    pub async fn report(&mut self, time: Option<Micros>) {
        let restart = self.prepared.first().map_or(&self.cursor, |(before, _)| before).clone();
        self.output.report(restart, time, self.open.is_some()).await;
    }

    /// Returns the commit time if the event ends a transaction.
    pub async fn apply(&mut self, event: LogEvent<'_>) -> Result<Option<Micros>> {
        match event {
            // The client library yields no events for a payload that it cannot unpack.
            LogEvent::Begin(_) | LogEvent::Heartbeat(_) if self.open.as_ref().is_some_and(|open| open.is_compressed) => {
                return Err(undecodable("a compressed transaction that Stele cannot unpack"));
            }
            LogEvent::Heartbeat(_) | LogEvent::Skipped => {}
            LogEvent::Rotate(number) => self.next_file = number,
            LogEvent::FileStart { server, created } => self.enter(LogFile { server, number: self.next_file, created })?,
            LogEvent::Begin(begin) => self.begin(begin)?,
            LogEvent::Statement(Statement::Harmless) if self.open.is_none() => {}
            event => return self.advance(event).await,
        }
        Ok(None)
    }

    fn enter(&mut self, file: LogFile) -> Result<()> {
        if self.cursor.file.replace(file).is_some_and(|earlier| !file.can_follow(earlier)) {
            return Err(Failure::history_lost("the binary log was reset, or the server was replaced"));
        }
        self.verify_closed()
    }

    fn verify_closed(&self) -> Result<()> {
        if self.open.is_some() { Err(Failure::history_lost("the binary log has a transaction without an end")) } else { Ok(()) }
    }

    fn begin(&mut self, begin: Begin) -> Result<()> {
        self.verify_closed()?;
        if self.cursor.gtids.contains(&begin.gtid) {
            return Err(Failure::history_lost("GTIDs are out of order: give each MariaDB primary its own gtid_domain_id"));
        }
        let (xid, maps, held, released) = Default::default();
        self.open = Some(Transaction { begin, xid, is_compressed: false, maps, held, released });
        Ok(())
    }

    async fn advance(&mut self, event: LogEvent<'_>) -> Result<Option<Micros>> {
        let mut open = self.open.take().ok_or_else(|| undecodable("a change without a GTID"))?;
        let before = match self.step(&mut open, event).await? {
            Step::Continue => {
                self.limit_memory(&mut open).await;
                self.open = Some(open);
                return Ok(None);
            }
            Step::Prepare => Some(self.cursor.clone()),
            Step::End => None,
        };
        self.cursor.gtids.add(&open.begin.gtid);
        self.output.finish(&open.begin);
        let time = open.begin.time;
        self.prepared.extend(before.map(|before| (before, open)));
        Ok(Some(time))
    }

    async fn step(&mut self, open: &mut Transaction, event: LogEvent<'_>) -> Result<Step> {
        match event {
            LogEvent::TableMap { id, name, definition } => {
                open.maps.insert(id, self.output.find(&name).map(|table| (table, definition.into())));
            }
            LogEvent::Rows { table_id, rows } => self.rows(open, table_id, rows).await?,
            LogEvent::Statement(statement) => return self.statement(open, statement).await,
            LogEvent::XaPrepare => return Ok(Step::Prepare),
            LogEvent::Payload => open.is_compressed = true,
            _ => {}
        }
        Ok(Step::Continue)
    }

    async fn rows(&mut self, open: &mut Transaction, table_id: u64, rows: RowsEvent) -> Result<()> {
        let map = open.maps.get(&table_id).ok_or_else(|| undecodable("rows without a table map"))?;
        let Some((table, definition)) = map.clone() else { return Ok(()) };
        if open.begin.is_xa || !open.held.savepoints.is_empty() {
            open.held.bytes += rows.body.len() + definition.len() + ENTRY_BYTES;
            open.held.rows.push(TableRows { table, definition, rows });
            return Ok(());
        }
        open.released.insert(table);
        self.output.rows(&open.begin.gtid, TableRows { table, definition, rows }).await;
        Ok(())
    }

    async fn limit_memory(&mut self, open: &mut Transaction) {
        if open.held.bytes + self.prepared.iter().map(|(_, prepared)| prepared.held.bytes).sum::<usize>() > MAX_HELD_BYTES {
            for rows in take(&mut open.held).rows {
                open.released.insert(rows.table);
                if !open.begin.is_xa {
                    self.output.rows(&open.begin.gtid, rows).await;
                }
            }
        }
    }

    async fn statement(&mut self, open: &mut Transaction, statement: Statement) -> Result<Step> {
        let gtid = &open.begin.gtid;
        match statement {
            Statement::Begin => open.begin.is_standalone = false,
            Statement::XaStart => (open.begin.is_standalone, open.begin.is_xa) = (false, true),
            Statement::XaEnd(xid) => open.xid = xid,
            Statement::Savepoint(name) => {
                open.held.bytes += name.len() + ENTRY_BYTES;
                open.held.savepoints.insert(name, open.held.rows.len());
            }
            Statement::RollbackTo(name) => self.roll_back(open, Some(&name)).await,
            Statement::Rollback => {
                self.roll_back(open, None).await;
                return Ok(Step::End);
            }
            Statement::Commit => return Ok(self.commit(open).await),
            Statement::XaCommit(xid) => {
                let unknown = (Held::default(), self.output.all_tables().collect());
                (open.held, open.released) = self.take_prepared(&xid).map_or(unknown, |prepared| (prepared.held, prepared.released));
                open.begin.is_xa = true;
                return Ok(self.commit(open).await);
            }
            Statement::XaRollback(xid) => {
                self.take_prepared(&xid);
                return Ok(Step::End);
            }
            Statement::Truncate(name) => self.output.truncate(gtid, name).await,
            Statement::Alter(name, caveats) => self.output.alter(gtid, name, &caveats).await,
            Statement::RenameColumns(names, columns) => self.output.rename_columns(gtid, &names, &columns).await,
            Statement::Rewrite(names) => self.output.rewrite(gtid, &names).await,
            // The snapshots may have this transaction, but lack its XA COMMIT.
            Statement::Dml(dml) => open.released.extend(self.output.statement(gtid, &dml).await?),
            Statement::Harmless => self.output.forget_catalog(self.output.all_tables().collect()),
        }
        Ok(if open.begin.is_standalone { Step::End } else { Step::Continue })
    }

    fn take_prepared(&mut self, xid: &str) -> Option<Transaction> {
        let at = self.prepared.iter().position(|(_, prepared)| prepared.xid.eq_ignore_ascii_case(xid))?;
        Some(self.prepared.remove(at).1)
    }

    async fn roll_back(&mut self, open: &mut Transaction, savepoint: Option<&str>) {
        if let Some(kept) = savepoint.and_then(|name| open.held.savepoints.get(name)) {
            open.held.rows.truncate(*kept);
            return;
        }
        open.released.extend(take(&mut open.held).rows.iter().map(|rows| rows.table));
        if !open.begin.is_xa {
            self.output.copy_again(&open.begin.gtid, open.released.iter().copied().collect()).await;
        }
    }

    async fn commit(&mut self, open: &mut Transaction) -> Step {
        if open.begin.is_xa {
            self.output.copy_again(&open.begin.gtid, open.released.iter().copied().collect()).await;
        }
        for rows in take(&mut open.held).rows {
            self.output.rows(&open.begin.gtid, rows).await;
        }
        Step::End
    }
}
