//! The state of a session, and the limits on its statements and portals.

use crate::backend::Backend;
use crate::error::{PgError, Result};
use crate::limits::{MAX_NAME_BYTES, MAX_OPEN_RESULTS, MAX_PORTALS, MAX_RETAINED_BYTES, MAX_STATEMENTS};
use crate::settings::{Settings, Values};
use crate::statement::{Portal, Statement};
use crate::transaction::{Temporary, TemporaryTable, Transaction};
use crate::wire::Wire;
use common::Reason;
use common::ids::{Seq, TableId};
use common::value::text::shown;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) struct Session<'a> {
    pub(super) wire: &'a mut Wire,
    pub(super) backend: &'a Backend,
    pub(super) settings: Settings,
    /// The settings that the client was last told.
    pub(super) reported: Option<Arc<Values>>,
    pub(super) transaction: Transaction,
    /// The unnamed statement has the empty name.
    pub(super) statements: BTreeMap<String, Arc<Statement>>,
    /// A portal is taken out while it runs, so one that fails or is cancelled is gone.
    pub(super) portals: BTreeMap<String, Box<Portal>>,
    /// The versions of derived tables that it has read lately. A later read at a cut takes no earlier ones.
    pub(super) read_versions: BTreeMap<TableId, Seq>,
    pub(super) temporary: Option<Temporary>,
    /// Which of the warnings that a session gets only once were sent.
    pub(super) sent_once: Vec<&'static str>,
}

impl<'a> Session<'a> {
    pub(crate) fn new(wire: &'a mut Wire, backend: &'a Backend, settings: Settings) -> Self {
        let (transaction, statements, portals, read_versions) = Default::default();
        Self {
            wire,
            backend,
            settings,
            reported: None,
            temporary: None,
            sent_once: Vec::new(),
            transaction,
            statements,
            portals,
            read_versions,
        }
    }

    /// The start of the transaction in microseconds. The first call fixes it.
    pub(super) fn transaction_start(&mut self) -> i64 {
        *self.transaction.start.get_or_insert_with(|| self.backend.frontend.cluster().clock().now().0)
    }

    pub(super) fn temporary_tables(&mut self) -> impl Iterator<Item = &mut TemporaryTable> {
        self.temporary.iter_mut().flat_map(|temporary| temporary.tables.values_mut())
    }

    pub(super) fn statement(&self, name: &str) -> Result<Arc<Statement>> {
        let missing = || PgError::new(Reason::InvalidSqlStatementName, format!("prepared statement \"{}\" does not exist", shown(name)));
        self.statements.get(name).cloned().ok_or_else(missing)
    }

    pub(super) fn add_statement(&mut self, name: String, statement: Statement) -> Result<()> {
        if !name.is_empty() {
            if self.statements.contains_key(&name) {
                return Err(PgError::new(Reason::DuplicatePreparedStatement, format!("prepared statement \"{name}\" already exists")));
            }
            check_room(&name, "prepared statements", self.statements.values().map(|other| other.bytes), MAX_STATEMENTS)?;
        }
        self.statements.insert(name, Arc::new(statement));
        Ok(())
    }

    pub(super) fn take_portal(&mut self, name: &str) -> Result<Box<Portal>> {
        let missing = || PgError::new(Reason::InvalidCursorName, format!("cursor or portal \"{}\" does not exist", shown(name)));
        self.portals.remove(name).ok_or_else(missing)
    }

    pub(super) fn add_portal(&mut self, name: String, portal: Portal) -> Result<()> {
        if !name.is_empty() {
            if self.portals.contains_key(&name) {
                return Err(PgError::new(Reason::DuplicateCursor, format!("cursor \"{name}\" already exists")));
            }
            check_room(&name, "portals", self.portals.values().map(|other| other.bytes), MAX_PORTALS)?;
        }
        self.portals.insert(name, Box::new(portal));
        Ok(())
    }

    pub(super) fn check_open_results(&self) -> Result<()> {
        if self.portals.values().filter(|portal| portal.rows.as_ref().is_some_and(|rows| !rows.is_exhausted())).count() >= MAX_OPEN_RESULTS
        {
            return Err(PgError::limit(format!("{MAX_OPEN_RESULTS} cursors or portals of this session have unread rows: close one")));
        }
        Ok(())
    }
}

fn check_room(name: &str, kind: &str, sizes: impl ExactSizeIterator<Item = usize>, max_count: usize) -> Result<()> {
    if name.len() > MAX_NAME_BYTES {
        return Err(PgError::limit(format!("the name \"{}\" has more than {MAX_NAME_BYTES} bytes", shown(name))));
    }
    if sizes.len() >= max_count || sizes.sum::<usize>() > MAX_RETAINED_BYTES {
        return Err(PgError::limit(format!(
            "a session can have {max_count} {kind} of {} MiB together: close some",
            MAX_RETAINED_BYTES >> 20
        )));
    }
    Ok(())
}
