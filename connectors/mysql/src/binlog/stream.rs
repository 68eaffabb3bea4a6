//! The replication connection, and the watermark.
//!
//! The server's heartbeats carry no time. So a second session samples the server's clock together with its GTIDs, and that time becomes
//! the watermark once the stream has delivered those GTIDs. Nothing is written at the source.

use super::event::LogEvent;
use super::output::Output;
use super::transactions::Transactions;
use crate::connect::{Session, failure, literal};
use crate::gtid::GtidSet;
use crate::position::{self, Checkpoint, Head};
use crate::server::Server;
use common::time::Micros;
use connector_api::{EventSender, Failure, HEARTBEAT_INTERVAL, Result, StreamRequest};
use futures::StreamExt;
use mysql_async::{BinlogStream, BinlogStreamRequest, Error, Sid};
use std::time::Duration;
use tokio::time::Instant;

/// The period of both the server's heartbeats and the samples.
const TICK: Duration = HEARTBEAT_INTERVAL.checked_div(2).expect("the divisor is not zero");
/// The heartbeats at one offset, while transactions are outstanding, after which the stream reconnects.
const MAX_STALLED_HEARTBEATS: u32 = 120;
const ERROR_READING_BINLOG: u16 = 1236;

pub(crate) async fn follow(server: &Server, request: StreamRequest, events: &mut EventSender) -> Result<()> {
    let (from, mut session) = (Checkpoint::parse(&request.from)?, server.session().await?);
    verify_history(&position::upper_bound(&mut session).await?, &from.delivered)?;
    let output = Output::new(server, &mut session, &request, events).await?;
    let mut watermark = Watermark { head: Head::read(&mut session).await?, session, time: None, stall: (0, 0) };
    let mut log = open_log(server, &from.restart.gtids).await?;
    let mut transactions = Transactions::new(output, from.restart);
    let mut next_sample = Instant::now() + TICK;
    while let Some(event) = log.next().await {
        let event = event.map_err(|error| log_failure(error, transactions.output.delivered != from.delivered))?;
        let event = LogEvent::parse(&event)?;
        let is_idle = watermark.observe(&event)?;
        // Nothing is reported before the file's identity is checked.
        let is_due = is_idle || (next_sample <= Instant::now() && !matches!(event, LogEvent::Rotate(_)));
        let committed = transactions.apply(event).await?;
        if is_due {
            watermark.sample(&transactions.output.delivered).await?;
            next_sample = Instant::now() + TICK;
        }
        if is_due || committed.is_some() {
            watermark.advance(&transactions.output.delivered, committed);
            transactions.report(watermark.time).await;
        }
    }
    Err(Failure::transient("MySQL has closed the replication connection"))
}

async fn open_log(server: &Server, after: &GtidSet) -> Result<BinlogStream> {
    let (mut session, period, after) = (server.session().await?, TICK.as_nanos(), after.to_string());
    session.run(&format!("set @master_heartbeat_period = {period}, @source_heartbeat_period = {period}")).await?;
    let mut request = BinlogStreamRequest::new(server.replica_id());
    if session.is_mariadb {
        // Capability 4 stands for GTID events.
        let state = literal(&after);
        session.run(&format!("set @mariadb_slave_capability = 4, @slave_gtid_strict_mode = 1, @slave_connect_state = {state}")).await?;
    } else {
        session.run("set @source_binlog_checksum = @@global.binlog_checksum").await?;
        let origins = after.split_terminator(',').map(str::parse).collect::<Result<Vec<Sid<'_>>, _>>().map_err(Failure::history_lost)?;
        request = request.with_gtid().with_gtid_set(origins);
    }
    session.conn.get_binlog_stream(request).await.map_err(failure)
}

/// An error after some progress is retried first. If the log really is gone, the next stream fails at its start.
fn log_failure(error: Error, has_advanced: bool) -> Failure {
    match error {
        // MySQL uses the same code for two replicas with one ID.
        Error::Server(error) if error.code == ERROR_READING_BINLOG && !has_advanced && !error.message.contains("same server_") => {
            Failure::history_lost(format!("MySQL error {}: {}", error.code, error.message))
        }
        other => failure(other),
    }
}

fn verify_history(present: &GtidSet, earlier: &GtidSet) -> Result<()> {
    if present.includes(earlier) {
        return Ok(());
    }
    Err(Failure::history_lost(format!("the server has the transactions '{present}', which do not include '{earlier}'")))
}

struct Watermark {
    session: Session,
    /// The last sample. It is replaced only after the stream has reached it.
    head: Head,
    time: Option<Micros>,
    /// An offset, and the heartbeats at it since the last sample.
    stall: (u32, u32),
}

impl Watermark {
    /// Returns whether the event is a heartbeat. A server notices GTIDs that its log lacks only when a replica connects.
    fn observe(&mut self, event: &LogEvent<'_>) -> Result<bool> {
        let LogEvent::Heartbeat(offset) = *event else { return Ok(false) };
        self.stall = (offset, if self.stall.0 == offset { self.stall.1 + 1 } else { 0 });
        if self.stall.1 > MAX_STALLED_HEARTBEATS {
            return Err(Failure::transient(format!("the binary log does not have all of the transactions '{}'", self.head.gtids)));
        }
        Ok(true)
    }

    async fn sample(&mut self, delivered: &GtidSet) -> Result<()> {
        if delivered.includes(&self.head.gtids) {
            let head = Head::read(&mut self.session).await?;
            verify_history(&head.gtids, &self.head.gtids)?;
            (self.time, self.head, self.stall) = (Some(self.head.time), head, (0, 0));
        }
        Ok(())
    }

    /// Commit times count while the stream is behind. A session can set its own clock, so times after the sample are ignored.
    fn advance(&mut self, delivered: &GtidSet, committed: Option<Micros>) {
        let reached = delivered.includes(&self.head.gtids).then_some(self.head.time);
        self.time = self.time.max(reached).max(committed.filter(|time| *time <= self.head.time));
    }
}
