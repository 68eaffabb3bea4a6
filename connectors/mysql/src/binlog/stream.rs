//! The replication connection, and the watermark.
//!
//! The server's heartbeats carry no time. So a second session samples the server's clock together with its GTIDs, and that time becomes
//! the watermark once the stream has delivered those GTIDs. Nothing is written at the source.

use super::event::LogEvent;
use super::history::{self, ERROR_READING_BINLOG, verify_includes};
use super::output::Output;
use super::transactions::Transactions;
use crate::catalog_cache::Follower;
use crate::connect::{Session, failure};
use crate::gtid::GtidSet;
use crate::position::{self, Checkpoint, Head};
use crate::server::Server;
use common::time::Micros;
use connector_api::{Event, EventSender, Failure, HEARTBEAT_INTERVAL, Result, StreamRequest};
use futures::StreamExt;
use mysql_async::{BinlogStream, BinlogStreamRequest, Error};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// The period of both the server's heartbeats and the samples.
const TICK: Duration = HEARTBEAT_INTERVAL.checked_div(2).expect("the divisor is not zero");
/// The heartbeats at one offset, while transactions are outstanding, after which the stream reconnects.
const MAX_STALLED_HEARTBEATS: u32 = 120;
const MAX_LOOKUP_SECONDS: u32 = 600;

pub(crate) async fn follow(server: &Server, request: StreamRequest, events: &mut EventSender) -> Result<()> {
    let (mut from, mut session) = (Checkpoint::parse(&request.from)?, server.session().await?);
    tokio::select! {
        verified = verify_start(server, &mut session, &request, &mut from) => verified?,
        () = report_life(events) => return Err(Failure::transient("MySQL takes too long to find the position in its binary log")),
    }
    let output = Output::new(server, &mut session, &request.tables, &from, events).await?;
    let mut watermark = Watermark { head: Head::read(&mut session).await?, session, time: None, stall: (0, 0) };
    let mut log = open_log(server, &from.restart.gtids).await?;
    let mut transactions = Transactions::new(output, from.restart);
    let (follower, mut next_sample) = (Follower(&server.cache), Instant::now() + TICK);
    while let Some(event) = log.next().await {
        let event = event.map_err(|error| log_failure(error, transactions.output.delivered != from.delivered))?;
        let event = LogEvent::parse(&event)?;
        let is_idle = watermark.observe(&event)?;
        // Nothing is reported before the file's identity is checked.
        let is_due = is_idle || (next_sample <= Instant::now() && !matches!(event, LogEvent::Rotate(_)));
        let committed = transactions.apply(event).await?;
        if is_due {
            watermark.sample(&transactions.output.delivered).await?;
            follower.renew();
            next_sample = Instant::now() + TICK;
        }
        if is_due || committed.is_some() {
            watermark.advance(&transactions.output.delivered, committed);
            transactions.report(watermark.time).await;
        }
    }
    Err(Failure::transient("MySQL has closed the replication connection"))
}

/// Each lookup of a transaction scans a file of the log, so only the first stream of a connection makes them.
async fn verify_start(server: &Server, session: &mut Session, request: &StreamRequest, from: &mut Checkpoint) -> Result<()> {
    let present = position::upper_bound(session).await?;
    if server.is_verified.load(Ordering::Relaxed) {
        return verify_includes(&present, &from.delivered);
    }
    let copies = request.tables.iter().filter(|table| !table.is_skipped).filter_map(|table| table.copied_at.as_ref());
    for position in copies.chain([&request.from]).collect::<BTreeSet<_>>() {
        history::verify(server, &present, &Checkpoint::parse(position)?).await?;
    }
    if from.last.is_none() {
        from.last = history::newest_anchor(server, &from.delivered).await?;
    }
    server.is_verified.store(true, Ordering::Relaxed);
    Ok(())
}

async fn report_life(events: &mut EventSender) {
    for _ in 0..MAX_LOOKUP_SECONDS {
        tokio::time::sleep(Duration::from_secs(1)).await;
        events.send(Event::Alive).await;
    }
}

async fn open_log(server: &Server, after: &GtidSet) -> Result<BinlogStream> {
    let (mut session, period) = (server.session().await?, TICK.as_nanos());
    session.run(&format!("set @master_heartbeat_period = {period}, @source_heartbeat_period = {period}")).await?;
    history::open_log(session, BinlogStreamRequest::new(server.replica_id()), after).await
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
            verify_includes(&head.gtids, &self.head.gtids)?;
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
