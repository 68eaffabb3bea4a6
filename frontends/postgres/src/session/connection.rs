//! The message loop of a session, and the simple query protocol.

use super::comments;
use super::execute::Completion;
use super::prepare::Purpose;
use super::state::Session;
use crate::cancel::SharedSession;
use crate::error::{PgError, Result};
use crate::statement::{Arguments, Portal};
use crate::syntax::locate;
use crate::transaction::Status;
use crate::wire::{Received, too_large};
use common::Reason;
use pgwire::messages::PgWireFrontendMessage as Message;
use pgwire::messages::response::{EmptyQueryResponse, ErrorResponse, ReadyForQuery, TransactionStatus};
use pgwire::messages::startup::{BackendKeyData, ParameterStatus, SecretKey};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

impl Session<'_> {
    /// Serves the client until it leaves. `idle_limit` applies to a transaction. The error is the reason for closing the connection.
    pub(crate) async fn serve(mut self, idle_limit: Option<Duration>) -> Result<()> {
        let key = self.backend.cancel.key;
        self.report_settings()?;
        self.wire.send(&BackendKeyData::new(key.pid, SecretKey::I32(key.secret)))?;
        self.ready().await?;
        // A token of its own, so that sessions do not contend for the lock of the gateway's.
        let mut stop = pin!(self.backend.frontend.stopping().child_token().cancelled_owned());
        // After an error, the extended protocol ignores messages up to the next Sync.
        let mut is_skipping = false;
        loop {
            let received = match self.wire.buffered()? {
                Some(received) => received,
                None => self.wait(stop.as_mut(), idle_limit).await?,
            };
            let (outcome, is_last) = match received {
                Received::Message(Message::Terminate(_)) => return Ok(()),
                Received::Message(Message::Sync(_)) => (self.commit_implicit().await, true),
                Received::Message(Message::Flush(_)) => (self.wire.flush().await, false),
                // The rest of a COPY that has failed.
                Received::Message(Message::CopyData(_) | Message::CopyDone(_) | Message::CopyFail(_)) | Received::TooLarge(b'd') => {
                    continue;
                }
                _ if is_skipping => continue,
                Received::TooLarge(tag) => (Err(self.refuse_large(tag)), tag == b'Q'),
                Received::Message(Message::Query(query)) => (self.simple_query(&query.query).await, true),
                Received::Message(Message::Bind(bind)) => (self.bind(bind), false),
                Received::Message(message) => {
                    let (shared, limit) = (&self.backend.cancel.session, self.settings.current.statement_timeout);
                    (interruptible(pin!(self.extended(message)), shared, limit).await, false)
                }
            };
            is_skipping = !is_last && (is_skipping || outcome.is_err());
            self.send_warnings()?;
            outcome.or_else(|error| self.fail(error))?;
            if is_last {
                self.ready().await?;
            } else if is_skipping || self.wire.is_full() {
                self.wire.flush().await?;
            }
        }
    }

    /// A refused message may have been meant to replace the unnamed statement, which a later `Bind` must not run in its place.
    fn refuse_large(&mut self, tag: u8) -> PgError {
        if tag != b'B' {
            self.statements.remove("");
        }
        self.portals.remove("");
        too_large()
    }

    async fn wait(&mut self, stop: Pin<&mut impl Future<Output = ()>>, idle_limit: Option<Duration>) -> Result<Received> {
        let is_in_transaction = self.transaction.status != Status::Implicit || self.transaction.writes.has_writes();
        let limit = idle_limit.into_iter().chain(self.settings.current.idle_timeout).min().filter(|_| is_in_transaction);
        tokio::select! {
            biased;
            () = stop => Err(PgError::fatal(Reason::AdminShutdown, "terminating connection because the gateway is stopping: connect again")),
            received = self.wire.next() => received,
            () = expiry(limit) => {
                Err(PgError::fatal(Reason::IdleInTransactionSessionTimeout, "terminating connection due to idle-in-transaction timeout"))
            }
        }
    }

    /// Aborts the transaction, and reports an error that is not fatal.
    fn fail(&mut self, mut error: PgError) -> Result<()> {
        let progress = &self.transaction.writes.progress;
        (error.reason, error.detail) = (progress.reason(error.reason), progress.report().or(error.detail));
        if self.transaction.savepoints.is_empty() {
            self.transaction.writes.discard();
        }
        match self.transaction.status {
            Status::Implicit => self.end_transaction(false),
            Status::Block | Status::Failed => self.transaction.status = Status::Failed,
        }
        if error.is_fatal { Err(error) } else { self.wire.send(&ErrorResponse::new(error.fields("ERROR"))) }
    }

    fn report_settings(&mut self) -> Result<()> {
        let current = &self.settings.current;
        if !self.reported.as_ref().is_some_and(|reported| Arc::ptr_eq(reported, current)) {
            for (name, value) in current.to_report(self.reported.as_deref()) {
                self.wire.send(&ParameterStatus::new(name.to_owned(), value.to_owned()))?;
            }
            current.get("application_name")?.clone_into(&mut self.backend.cancel.session.application_name.lock());
            self.reported = Some(current.clone());
        }
        Ok(())
    }

    async fn ready(&mut self) -> Result<()> {
        if self.settings.current.read_level.is_some() {
            self.backend.own_writes.lock().settle(self.backend.frontend.cluster());
        }
        self.report_settings()?;
        self.wire.send(&ReadyForQuery::new(match self.transaction.status {
            Status::Implicit => TransactionStatus::Idle,
            Status::Block => TransactionStatus::Transaction,
            Status::Failed => TransactionStatus::Error,
        }))?;
        self.wire.flush().await
    }

    async fn simple_query(&mut self, text: &str) -> Result<()> {
        self.statements.remove("");
        self.portals.remove("");
        let mut rest = text;
        let mut next = comments::next_batch(&mut rest);
        if next.is_none() {
            self.commit_implicit().await?;
            return self.wire.send(&EmptyQueryResponse::new());
        }
        while let Some((sql, added)) = next {
            next = comments::next_batch(&mut rest);
            let (shared, limit) = (&self.backend.cancel.session, self.settings.current.statement_timeout);
            interruptible(pin!(self.simple_statement(sql, next.is_none())), shared, limit).await.map_err(|e| locate(e, text, sql))?;
            (0..added).try_for_each(|_| Completion::Tag("COMMENT", None).send(self.wire))?;
        }
        Ok(())
    }

    async fn simple_statement(&mut self, sql: &str, is_last: bool) -> Result<()> {
        let statement = Arc::new(self.prepare(sql, Vec::new(), Purpose::Simple).await?);
        let formats = self.cursor_formats(&statement.command).unwrap_or_default();
        let mut portal = Portal::new(statement, Arguments::default(), formats);
        if let Some(columns) = self.open(&mut portal).await? {
            self.send_description(Some(&columns), &portal.formats)?;
        }
        let completion = self.execute(&mut portal, u64::MAX).await?;
        if is_last {
            self.commit_implicit().await?;
        }
        completion.send(self.wire)?;
        if self.wire.is_full() { self.wire.flush().await } else { Ok(()) }
    }
}

async fn expiry(limit: Option<Duration>) {
    match limit {
        Some(limit) => tokio::time::sleep(limit).await,
        None => std::future::pending().await,
    }
}

/// Ends `work` at a cancel request or at the statement timeout. Work that never waits needs no timer.
async fn interruptible(work: Pin<&mut impl Future<Output = Result<()>>>, session: &SharedSession, limit: Option<Duration>) -> Result<()> {
    session.is_active.store(true, Ordering::Relaxed);
    let outcome = tokio::select! {
        biased;
        outcome = work => outcome,
        () = session.cancellation.notified() => Err(PgError::new(Reason::QueryCanceled, "canceling statement due to user request")),
        // Work that never blocks uses up the task's budget, without which a timer does not fire.
        () = tokio::task::unconstrained(expiry(limit)) => {
            Err(PgError::new(Reason::QueryCanceled, "canceling statement due to statement timeout"))
        }
    };
    session.is_active.store(false, Ordering::Relaxed);
    outcome
}
