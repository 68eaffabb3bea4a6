//! Statement execution, with cursors and the SQL forms of prepared statements.

use super::prepare::Purpose;
use super::state::Session;
use crate::error::{PgError, Result};
use crate::rows::{Columns, Formats};
use crate::statement::{Arguments, Lifetime, Portal};
use crate::syntax::{Command, Fetch, Operand};
use crate::transaction::Status;
use crate::values::oid_of;
use crate::wire::Wire;
use bytes::{BufMut, Bytes};
use common::Reason;
use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::{CommandComplete, EmptyQueryResponse, MESSAGE_TYPE_BYTE_COMMAND_COMPLETE};

/// How an execution has ended.
pub(super) enum Completion {
    Empty,
    Suspended,
    /// A command tag, and the row count that follows it.
    Tag(&'static str, Option<u64>),
    /// A whole command tag.
    Text(String),
}

impl Completion {
    pub(super) fn send(self, wire: &mut Wire) -> Result<()> {
        match self {
            Self::Empty => wire.send(&EmptyQueryResponse::new()),
            Self::Suspended => wire.send(&PortalSuspended::new()),
            Self::Text(tag) => wire.send(&CommandComplete::new(tag)),
            Self::Tag(tag, count) => wire.send_with(MESSAGE_TYPE_BYTE_COMMAND_COMPLETE, |out| {
                out.put_slice(tag.as_bytes());
                if let Some(count) = count {
                    out.put_u8(b' ');
                    out.put_slice(itoa::Buffer::new().format(count).as_bytes());
                }
                out.put_u8(0);
                Ok(())
            }),
        }
    }
}

impl Session<'_> {
    /// Starts the portal's query unless it has started, and returns its columns. That saves planning it only to describe it.
    pub(super) async fn open(&mut self, portal: &mut Portal) -> Result<Option<Columns>> {
        self.check_runnable(&portal.statement.command)?;
        self.settle_temporary().await?;
        self.rename_before(&portal.statement.command).await?;
        if let Command::Execute { name, arguments } = &portal.statement.clone().command {
            Box::pin(self.substitute(portal, name, arguments)).await?;
        }
        match &portal.statement.command {
            _ if portal.rows.is_some() => {}
            Command::Query(_) => portal.rows = Some(self.start_query(&portal.statement, &portal.arguments).await?),
            Command::Show(name) => portal.rows = Some(self.show(name.as_deref())?),
            _ => {}
        }
        let columns = portal.rows.as_ref().map(|rows| rows.columns.clone()).or_else(|| self.cursor_columns(&portal.statement.command));
        let columns = columns.or_else(|| portal.statement.returned_columns());
        columns.map(|columns| portal.formats.check(columns.len()).map(|()| columns)).transpose()
    }

    /// Turns the portal of an `EXECUTE` into one of the prepared statement.
    async fn substitute(&mut self, portal: &mut Portal, name: &str, operands: &[Operand]) -> Result<()> {
        let (statement, zone) = (self.statement(name)?, self.settings.current.zone);
        if operands.len() != statement.parameters.len() {
            return Err(PgError::new(Reason::SyntaxError, format!("wrong number of parameters for prepared statement \"{name}\"")));
        }
        let values = self.evaluate(operands.iter().collect(), &portal.arguments).await?;
        let values: Vec<_> = values.iter().map(|datum| datum.text(zone).map(Bytes::from)).collect();
        (portal.arguments, portal.statement) = (statement.bind(&values, &Formats::default(), zone)?, statement);
        Ok(())
    }

    /// Runs a portal that has been opened, for up to `limit` rows.
    pub(super) async fn execute(&mut self, portal: &mut Portal, limit: u64) -> Result<Completion> {
        let has_run = std::mem::replace(&mut portal.has_run, true);
        if !has_run
            && portal.statement.returned.is_some()
            && let Command::Dml(dml) = &portal.statement.clone().command
        {
            self.check_open_results()?;
            portal.rows = Box::pin(self.run_returning(dml, &portal.statement, &portal.arguments)).await?;
        }
        let Some(rows) = &mut portal.rows else {
            if has_run {
                return Err(PgError::new(Reason::ObjectNotInPrerequisiteState, "the portal has already run: bind it again"));
            }
            return Box::pin(self.run_command(portal)).await;
        };
        if has_run {
            self.backend.check_token().await?;
        }
        Ok(match (self.send_rows(rows, Some(&portal.formats), limit).await?, &portal.statement.command) {
            (count, _) if count == limit => Completion::Suspended,
            (_, Command::Show(_)) => Completion::Tag("SHOW", None),
            (count, Command::Dml(dml)) => Completion::Tag(dml.verb.tag(), Some(count)),
            (count, _) => Completion::Tag("SELECT", Some(count)),
        })
    }

    async fn run_command(&mut self, portal: &mut Portal) -> Result<Completion> {
        let Portal { statement, arguments, formats, .. } = portal;
        let (tag, count) = match &statement.command {
            Command::Empty => return Ok(Completion::Empty),
            Command::Dml(dml) => (dml.verb.tag(), Some(self.run_dml(dml, statement, arguments).await?.count)),
            Command::Ddl(sql) => return Box::pin(self.run_ddl(sql)).await.map(Completion::Text),
            Command::CopyFrom(copy) => ("COPY", Some(self.copy_from(copy).await?)),
            Command::CopyTo(_, format) => {
                let rows = self.start_query(statement, arguments).await?;
                ("COPY", Some(self.copy_to(rows, format).await?))
            }
            Command::Fetch(fetch) => (if fetch.is_move { "MOVE" } else { "FETCH" }, Some(self.fetch(fetch, formats).await?)),
            Command::Control(control) => (self.control(control).await?, None),
            Command::Prepare { name, types, sql } => {
                let types = types.iter().copied().map(oid_of).collect();
                let prepared = self.prepare(sql, types, Purpose::Named).await?;
                self.add_statement(name.clone(), prepared)?;
                ("PREPARE", None)
            }
            Command::Declare { name, is_binary, is_holdable, .. } => {
                let lifetime =
                    if *is_holdable { Lifetime::Holdable } else { self.require_block("DECLARE CURSOR").map(|()| Lifetime::Transaction)? };
                let rows = Some(self.start_query(statement, arguments).await?);
                let cursor = Portal::new(statement.clone(), Arguments::default(), Formats(vec![(*is_binary).into()]));
                let savepoints = self.transaction.savepoints.len();
                self.add_portal(name.clone(), Portal { rows, lifetime, savepoints, has_run: true, ..cursor })?;
                ("DECLARE CURSOR", None)
            }
            Command::Lock(tables) => {
                self.require_block("LOCK TABLE")?;
                self.backend.check_token().await?;
                tables.iter().try_for_each(|table| self.backend.readable(table, &self.settings.current.search_path).map(drop))?;
                ("LOCK TABLE", None)
            }
            command => (self.change_state(command)?, None),
        };
        Ok(Completion::Tag(tag, count))
    }

    /// Runs a command that changes only the session, and returns its tag.
    fn change_state(&mut self, command: &Command) -> Result<&'static str> {
        match command {
            Command::Set(assignments) => self.assign(assignments).map(|()| "SET"),
            Command::Reset(Some(name)) => self.settings.set(name, None, false).map(|()| "RESET"),
            Command::Reset(None) => self.settings.reset_all().map(|()| "RESET"),
            Command::Deallocate(Some(name)) => {
                self.statement(name)?;
                self.statements.remove(name);
                Ok("DEALLOCATE")
            }
            Command::Deallocate(None) => {
                self.statements.retain(|name, _| name.is_empty());
                Ok("DEALLOCATE ALL")
            }
            Command::Close(Some(name)) => self.take_portal(name).map(|_| "CLOSE CURSOR"),
            Command::Close(None) => {
                self.portals.clear();
                Ok("CLOSE CURSOR ALL")
            }
            Command::DiscardAll if self.transaction.status != Status::Implicit => {
                Err(PgError::new(Reason::ActiveSqlTransaction, "DISCARD ALL cannot run inside a transaction block"))
            }
            Command::DiscardAll => {
                for part in [Command::Close(None), Command::Deallocate(None), Command::Reset(None), Command::DiscardTemporary] {
                    self.change_state(&part)?;
                }
                Ok("DISCARD ALL")
            }
            Command::DiscardTemporary => {
                self.temporary_tables().for_each(|table| table.due = Some(sql_dialect::ddl::OnCommit::Drop));
                Ok("DISCARD TEMP")
            }
            Command::NoOperation(tag) => Ok(tag),
            _ => Err(PgError::unsupported("EXECUTE cannot run another EXECUTE: name the statement itself")),
        }
    }

    async fn fetch(&mut self, fetch: &Fetch, formats: &Formats) -> Result<u64> {
        let mut cursor = self.take_portal(&fetch.cursor)?;
        self.backend.check_token().await?;
        self.open(&mut cursor).await?;
        let no_query = || PgError::new(Reason::ObjectNotInPrerequisiteState, format!("portal \"{}\" returns no rows", fetch.cursor));
        let count = self.send_rows(cursor.rows.as_mut().ok_or_else(no_query)?, (!fetch.is_move).then_some(formats), fetch.count).await?;
        self.portals.insert(fetch.cursor.clone(), cursor);
        Ok(count)
    }

    fn fetched_cursor(&self, command: &Command) -> Option<&Portal> {
        let Command::Fetch(Fetch { cursor, is_move: false, .. }) = command else { return None };
        self.portals.get(cursor).map(Box::as_ref)
    }

    /// The columns of a `FETCH`.
    pub(super) fn cursor_columns(&self, command: &Command) -> Option<Columns> {
        self.fetched_cursor(command)?.statement.columns.get().cloned()
    }

    /// The formats of a `FETCH` in the simple protocol.
    pub(super) fn cursor_formats(&self, command: &Command) -> Option<Formats> {
        Some(self.fetched_cursor(command)?.formats.clone())
    }
}
