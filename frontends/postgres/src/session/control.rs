//! Transaction control. Writes stay invisible until the commit. A rollback fails if it would leave a change behind.

use super::state::Session;
use crate::error::{PgError, Result};
use crate::limits::MAX_SAVEPOINTS;
use crate::statement::Lifetime;
use crate::syntax::{Assignment, Command, Control};
use crate::transaction::{RUNS_AS_READ_COMMITTED, Savepoint, Status, Transaction};
use common::Reason;

impl Session<'_> {
    /// Runs a statement, and returns its tag.
    pub(super) async fn control(&mut self, control: &Control) -> Result<&'static str> {
        match control {
            Control::Begin { tag, modes } => self.begin(modes).map(|()| *tag),
            Control::End { commits, chains } => self.end(*commits && self.transaction.status != Status::Failed, *chains).await,
            Control::Savepoint(name) => {
                self.require_block("SAVEPOINT")?;
                if self.transaction.savepoints.len() >= MAX_SAVEPOINTS {
                    return Err(PgError::limit(format!("a transaction can have {MAX_SAVEPOINTS} savepoints: RELEASE some")));
                }
                let (writes, settings) = (self.transaction.writes.savepoint(), self.settings.clone());
                self.transaction.savepoints.push(Savepoint { name: name.clone(), writes, settings });
                Ok("SAVEPOINT")
            }
            Control::Release(name) => {
                let at = self.savepoint(name)?;
                self.transaction.savepoints.truncate(at);
                self.temporary_tables().for_each(|table| table.savepoints = table.savepoints.min(Some(at)));
                self.portals.values_mut().for_each(|portal| portal.savepoints = portal.savepoints.min(at));
                Ok("RELEASE")
            }
            Control::RollbackTo(name) => {
                let (at, Transaction { status, writes, savepoints, renames, .. }) = (self.savepoint(name)?, &mut self.transaction);
                writes.roll_back_to(savepoints[at].writes)?;
                savepoints.truncate(at + 1);
                renames.clear();
                self.portals.retain(|_, portal| portal.savepoints <= at);
                (*status, self.settings) = (Status::Block, savepoints[at].settings.clone());
                self.temporary_tables().filter(|table| table.savepoints > Some(at)).for_each(|table| table.end_transaction(false));
                Ok("ROLLBACK")
            }
        }
    }

    fn savepoint(&self, name: &str) -> Result<usize> {
        self.require_block("a savepoint")?;
        let missing = || PgError::new(Reason::InvalidSavepointSpecification, format!("savepoint \"{name}\" does not exist"));
        self.transaction.savepoints.iter().rposition(|savepoint| savepoint.name == name).ok_or_else(missing)
    }

    /// As in PostgreSQL, the earlier statements of the implicit transaction become part of the block.
    fn begin(&mut self, modes: &[Assignment]) -> Result<()> {
        if self.transaction.status == Status::Block {
            self.wire.warn(Reason::ActiveSqlTransaction, "there is already a transaction in progress")?;
        }
        self.transaction.writes.check_atomic(self.settings.current.atomicity)?;
        self.transaction_start();
        self.transaction.status = Status::Block;
        self.settings.fix_transaction_modes(&self.settings.current.clone())?;
        self.assign(modes)
    }

    async fn end(&mut self, commits: bool, chains: bool) -> Result<&'static str> {
        if chains {
            self.require_block("AND CHAIN")?;
        }
        // A commit that fails ends the block too.
        if std::mem::take(&mut self.transaction.status) == Status::Implicit {
            self.wire.warn(Reason::NoActiveSqlTransaction, "there is no transaction in progress")?;
        }
        self.send_warnings()?;
        let modes = self.settings.current.clone();
        if commits {
            self.commit_writes(None).await?
        } else {
            self.transaction.writes.check_reversible()?
        }
        self.end_transaction(commits);
        if chains {
            self.transaction.status = Status::Block;
            self.transaction_start();
            self.settings.fix_transaction_modes(&modes)?;
        }
        Ok(if commits { "COMMIT" } else { "ROLLBACK" })
    }

    pub(super) fn assign(&mut self, assignments: &[Assignment]) -> Result<()> {
        let (was_repeatable, writes) = (self.settings.current.is_repeatable, &self.transaction.writes);
        assignments.iter().try_for_each(|change| self.settings.set(&change.name, change.value.as_deref(), change.is_local))?;
        if self.settings.current.is_repeatable && !was_repeatable && (writes.has_writes() || writes.has_sent()) {
            self.wire.warn(Reason::Warning, RUNS_AS_READ_COMMITTED)?;
        }
        Ok(())
    }

    pub(super) async fn commit_implicit(&mut self) -> Result<()> {
        if self.transaction.status == Status::Implicit {
            self.commit_writes(None).await?;
            self.end_transaction(true);
        }
        Ok(())
    }

    pub(super) fn end_transaction(&mut self, commits: bool) {
        self.transaction = Transaction::default();
        self.temporary_tables().for_each(|table| table.end_transaction(commits));
        self.settings.end_transaction(commits);
        self.portals.retain(|_, portal| {
            if commits && portal.lifetime == Lifetime::Holdable {
                (portal.lifetime, portal.savepoints) = (Lifetime::Session, 0);
            }
            portal.lifetime == Lifetime::Session
        });
    }

    pub(super) fn require_block(&self, what: &str) -> Result<()> {
        if self.transaction.status == Status::Implicit {
            return Err(PgError::new(Reason::NoActiveSqlTransaction, format!("{what} can only be used in transaction blocks")));
        }
        Ok(())
    }

    pub(super) fn check_runnable(&self, command: &Command) -> Result<()> {
        let recovers = matches!(command, Command::Empty | Command::Control(Control::End { .. } | Control::RollbackTo(_)));
        if self.transaction.status == Status::Failed && !recovers {
            let message = "current transaction is aborted, commands ignored until end of transaction block";
            return Err(PgError::new(Reason::InFailedSqlTransaction, message));
        }
        Ok(())
    }

    pub(super) fn check_writable(&self, verb: &str) -> Result<()> {
        if self.settings.current.is_read_only {
            return Err(PgError::new(Reason::ReadOnlySqlTransaction, format!("cannot execute {verb} in a read-only transaction")));
        }
        if self.transaction.pins.is_some() {
            let message = format!("{verb} cannot follow a read of a snapshot, because conflicts are not detected: use READ COMMITTED");
            return Err(PgError::unsupported(message));
        }
        Ok(())
    }
}
