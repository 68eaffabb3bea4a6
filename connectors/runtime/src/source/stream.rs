//! Streaming: applies the driver's events to the followed tables in batches, and takes a checkpoint at the last commit of each batch.
//!
//! A transaction can span any number of batches. Readers do not see its rows before its checkpoint.

use super::buffer::{Applied, Buffer, Edit};
use super::refetch;
use super::session::{CALL_TIMEOUT, Session};
use super::table::{CapturedTable, CopyState};
use super::verify::Probe;
use crate::dead_letters::DeadLetter;
use common::time::Micros;
use connector_api::{Event, EventReceiver, Failure, FailureKind, Layout, Position, Result, StreamRequest, StreamTable, event_queue};
use futures::future::try_join_all;
use protocol::connectors::ConnectorState;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// The shortest time between two batches that are not full.
const BATCH_INTERVAL: Duration = Duration::from_millis(50);
/// The shortest time between two checkpoints without changes.
const IDLE_CHECKPOINT_INTERVAL: Duration = Duration::from_millis(400);
/// How often a checkpoint also takes the versions of unchanged tables, which an erasure may have written.
const FULL_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(2);
/// After this time without progress, the status says that a transaction is being read.
const LONG_TRANSACTION: Duration = Duration::from_secs(5);

/// A converted event. `None` truncates the table.
type Step = (usize, Option<Edit>);

/// The last commit among the pending steps.
struct Commit {
    /// The number of steps before it.
    steps: usize,
    position: Position,
    /// Whether the position is between transactions.
    is_consistent: bool,
}

/// What was written to a table since the last checkpoint.
#[derive(Clone, Copy, Default)]
struct Written {
    steps: u64,
    null_values: u64,
}

pub(super) struct Stream {
    /// `None` once it has ended.
    driver: Option<AbortOnDropHandle<Result<()>>>,
    receiver: EventReceiver,
    confirmed: watch::Sender<Position>,
    probe: Arc<Probe>,
    buffers: Vec<Buffer>,
    steps: Vec<Step>,
    letters: Vec<DeadLetter>,
    commit: Option<Commit>,
    commit_time: Option<Micros>,
    /// Whether the source's clock has advanced since the last checkpoint.
    has_ticked: bool,
    /// Whether the open transaction has brought another layout. The source may describe its DDL only after its commit.
    has_new_layout: bool,
    /// The new origins of tables, after and before the last commit.
    origins: [BTreeMap<usize, String>; 2],
    written: Vec<Written>,
    /// The tables that leave the stream when it is closed. Those with a reason stop, and the others are copied again.
    leaving: BTreeMap<usize, Option<String>>,
    linger: Instant,
    next_checkpoint: Instant,
    next_full_checkpoint: Instant,
    /// The times of the last event, of the last one that was no commit, and of the last checkpoint that was progress.
    heard: Instant,
    received: Instant,
    progressed: Instant,
}

impl Stream {
    /// Starts the driver at the ledger's position, if any table is followed.
    pub async fn open(session: &mut Session<'_>, probe: Arc<Probe>) -> Result<Option<Self>> {
        let (source, ledger, now) = (session.source.clone(), &session.ledger, Instant::now());
        let positions = ledger.position.clone().zip(ledger.retained(source.as_ref()));
        let Some((from, retained)) = positions.filter(|_| ledger.tables.iter().any(CapturedTable::is_followed)) else { return Ok(None) };
        let (mut tables, mut buffers) = (Vec::new(), Vec::new());
        for (table, layout) in ledger.tables.iter().zip(&session.layouts) {
            let (copied_at, origin) = (table.state.copy.as_ref().map(|copy| copy.start.clone()), table.state.origin.clone());
            tables.push(StreamTable { layout: layout.clone(), copied_at, is_skipped: !table.is_followed(), origin });
            buffers.push(Buffer::new(table.target.clone(), layout.deferred_key));
        }
        let ends_here = |table: &CapturedTable| table.state.copy.as_ref().is_some_and(|copy| copy.end.as_ref() == Some(&from));
        let is_exact = ledger.tables.iter().filter(|table| table.is_followed()).all(ends_here);
        let (confirmed, (mut sender, receiver)) = (watch::Sender::new(retained), event_queue());
        let request = StreamRequest { from: from.clone(), tables, confirmed: confirmed.subscribe() };
        let mut stream = Self {
            driver: Some(AbortOnDropHandle::new(tokio::spawn(async move { source.stream(request, &mut sender).await }))),
            receiver,
            confirmed,
            probe,
            written: vec![Written::default(); buffers.len()],
            buffers,
            steps: Vec::new(),
            letters: Vec::new(),
            commit: None,
            commit_time: None,
            has_ticked: false,
            has_new_layout: false,
            origins: Default::default(),
            leaving: BTreeMap::new(),
            linger: now,
            next_checkpoint: now,
            next_full_checkpoint: now,
            heard: now,
            received: now,
            progressed: now,
        };
        // An exact snapshot is published without waiting for an event.
        if is_exact {
            stream.checkpoint(session, from, true).await?;
        }
        Ok(Some(stream))
    }

    /// The next batch, or `None` if the driver has ended. It is cancel safe.
    pub async fn next(&mut self) -> Option<Vec<Event>> {
        self.receiver.take(self.linger).await
    }

    /// Whether a table has writes after its checkpoint.
    pub fn has_written(&self) -> bool {
        self.written.iter().any(|written| written.steps > 0)
    }

    /// Stops the driver, undoes all that follows the last checkpoint, and takes out the tables that must leave.
    pub async fn close(self, session: &mut Session<'_>) -> Result<()> {
        if let Some(driver) = self.driver {
            driver.abort();
            let _ = driver.await;
        }
        for (table, _) in session.ledger.tables.iter_mut().zip(&self.written).filter(|(_, written)| written.steps > 0) {
            table.roll_back().await?;
        }
        for (table, reason) in self.leaving {
            match reason {
                Some(reason) => session.halt(table, &reason),
                None => session.ledger.tables[table].discard(),
            }
        }
        session.ledger.save().await
    }

    /// Fails if the driver is silent, and reports a stream that only repeats its position. Returns a detail for the status.
    pub fn watch(&self, session: &Session<'_>) -> Result<Option<String>> {
        let (limit, idle) = (CALL_TIMEOUT.as_secs(), self.progressed.elapsed());
        if self.heard.elapsed() >= CALL_TIMEOUT {
            return Err(Failure::transient(format!("the other database has not answered for {limit} s")));
        }
        if idle >= CALL_TIMEOUT && self.received.elapsed() >= CALL_TIMEOUT {
            let message = format!("the database answers, but its log has not advanced for {limit} s: look for an open transaction there");
            let now = session.context.cluster.clock().now();
            session.context.claim.report(|report| {
                report.state = ConnectorState::Failing;
                report.error.get_or_insert((now, message));
            });
        }
        let is_reading = idle >= LONG_TRANSACTION && self.received.elapsed() < LONG_TRANSACTION && self.received > self.progressed;
        Ok(is_reading.then(|| format!("reading a long transaction for {} s", idle.as_secs())))
    }

    /// Applies a result of [`Self::next`].
    pub async fn consume(&mut self, session: &mut Session<'_>, events: Option<Vec<Event>>) -> Result<()> {
        let Some(events) = events else { return self.end(session).await };
        self.linger = Instant::now() + BATCH_INTERVAL;
        // The transactions before an event that ends the stream are still delivered.
        let converted = self.convert(session, events).await;
        let commit = self.commit.take();
        let ends = converted.is_err() || session.is_outdated;
        // The start of the next transaction waits for the next batch, which saves a write.
        let count = commit.as_ref().map_or(if ends { 0 } else { self.steps.len() }, |commit| commit.steps);
        let is_complete = self.write(session, count).await?;
        let is_catching_up = session.ledger.tables.iter().any(|table| table.state.copy.is_some());
        let is_due = self.has_written() || self.next_checkpoint <= Instant::now() || is_catching_up || ends;
        if let Some(commit) = commit.filter(|_| is_complete && is_due) {
            self.checkpoint(session, commit.position, commit.is_consistent).await?;
        }
        self.heard = Instant::now();
        converted
    }

    /// The driver's failure, unless a schema change that the polls have yet to see explains it.
    async fn end(&mut self, session: &mut Session<'_>) -> Result<()> {
        let Some(driver) = self.driver.take() else { return Ok(()) };
        let outcome = driver.await.map_err(|_| Failure::transient("the driver panicked: see the log"))?;
        let failure = outcome.err().unwrap_or_else(|| Failure::transient("the source has ended the stream"));
        session.is_outdated = failure.kind != FailureKind::Transient && session.describe().await.is_ok_and(|now| session.differs(&now));
        if session.is_outdated { Ok(()) } else { Err(failure) }
    }

    fn leave(&mut self, session: &mut Session<'_>, table: usize, reason: Option<String>) {
        self.leaving.entry(table).or_insert(reason);
        session.is_outdated = true;
    }

    /// Converts events until the session is outdated. After that, it only notes the tables that leave.
    async fn convert(&mut self, session: &mut Session<'_>, events: Vec<Event>) -> Result<()> {
        let (mut described, mut has_data) = (None, false);
        for event in events {
            has_data |= !matches!(event, Event::Commit { .. } | Event::Progress(_));
            if matches!(event, Event::Commit { .. }) && !session.is_outdated && std::mem::take(&mut self.has_new_layout) {
                describe_once(session, &mut described).await?;
            }
            match event {
                _ if table_of(&event).is_some_and(|table| !session.ledger.tables[table].is_followed()) => {}
                Event::Resnapshot(table) => self.leave(session, table, None),
                Event::PrivateRename(table, column) => {
                    session.ledger.tables[table].state.renamed_private = Some(column);
                    self.leave(session, table, None);
                }
                Event::Stop(table, reason) => self.leave(session, table, Some(reason)),
                _ if session.is_outdated => {}
                Event::Change(table, change) => {
                    let (edit, letter) = Edit::of(&session.mappers[table], change);
                    match letter {
                        Some(letter) if session.dead_letters.stops() => session.dead_letters.write(vec![letter]).await?,
                        letter => self.letters.extend(letter),
                    }
                    self.steps.push((table, Some(edit)));
                }
                Event::Truncate(table) => self.steps.push((table, None)),
                Event::Layout(table, layout) => self.follow_layout(session, table, *layout, &mut described).await?,
                Event::Origin(table, origin) => _ = self.origins[0].insert(table, origin),
                Event::Alive => {}
                Event::Progress(position) => self.note_commit(position, false),
                Event::Commit { position, time } => {
                    self.note_commit(position, true);
                    self.has_ticked |= self.commit_time.is_some() && time > self.commit_time;
                    self.commit_time = self.commit_time.max(time);
                }
            }
        }
        if has_data {
            self.received = Instant::now();
        }
        Ok(())
    }

    fn note_commit(&mut self, position: Position, is_consistent: bool) {
        let [open, committed] = &mut self.origins;
        committed.append(open);
        self.commit = Some(Commit { steps: self.steps.len(), position, is_consistent });
    }

    /// If the source's schema is still the known one, this layout is an earlier one, or one whose commit is not visible yet.
    ///
    /// `described` is the batch's description of the source, once it was needed.
    async fn follow_layout(
        &mut self,
        session: &mut Session<'_>,
        table: usize,
        layout: Layout,
        described: &mut Option<Vec<Result<Layout>>>,
    ) -> Result<()> {
        // After renames, the same names can stand for other columns.
        let is_private = session.ledger.tables[table].state.has_private_column();
        if !is_private && has_same_columns(&layout, &session.mappers[table].layout) {
            return Ok(());
        }
        describe_once(session, described).await?;
        if session.is_outdated {
            return Ok(());
        }
        let (state, is_known) = (&mut session.ledger.tables[table].state, described.as_ref().is_some_and(|all| all[table].is_ok()));
        let is_in_order = layout.columns.iter().filter_map(|column| state.columns.get(&column.name)).map(|known| known.place).is_sorted();
        if is_private && !(is_known && is_in_order) {
            self.leave(session, table, None);
            return Ok(());
        }
        state.skipped.extend(layout.columns.iter().map(|column| column.name.clone()).filter(|name| !state.columns.contains_key(name)));
        session.mappers[table] = Arc::new(session.mappers[table].with_columns(layout));
        self.has_new_layout = true;
        Ok(())
    }

    /// Makes the first steps and all dead letters durable. Tables are written concurrently. False if one needs a copy instead.
    async fn write(&mut self, session: &mut Session<'_>, count: usize) -> Result<bool> {
        let (mut work, is_log): (Vec<(bool, Vec<Edit>)>, _) =
            (self.buffers.iter().map(|_| Default::default()).collect(), session.source.is_log());
        for (table, edit) in self.steps.drain(..count) {
            self.written[table].steps += 1;
            match edit {
                Some(edit) => {
                    self.written[table].null_values += edit.null_values;
                    self.probe.touch(table, edit.keys());
                    work[table].1.push(edit);
                }
                None => {
                    self.probe.truncate(table);
                    work[table] = (true, Vec::new());
                }
            }
        }
        let mut writes = Vec::new();
        for ((buffer, table), (truncates, edits)) in self.buffers.iter_mut().zip(&session.ledger.tables).zip(work) {
            let is_fuzzy = !is_log && table.state.copy.as_ref().is_some_and(CopyState::is_fuzzy);
            writes.push(async move {
                if truncates {
                    buffer.truncate().await?;
                }
                buffer.apply(edits, is_fuzzy).await
            });
        }
        let (outcomes, mut is_complete) = (try_join_all(writes).await?, true);
        for (table, applied) in outcomes.into_iter().enumerate() {
            let is_done = match applied {
                Applied::Done(orphans) => refetch::run(session, table, &mut self.buffers[table], orphans).await?,
                Applied::NeedsCopy => false,
            };
            if !is_done {
                self.leave(session, table, None);
                is_complete = false;
            }
        }
        session.dead_letters.write(std::mem::take(&mut self.letters)).await?;
        Ok(is_complete)
    }

    async fn checkpoint(&mut self, session: &mut Session<'_>, position: Position, is_consistent: bool) -> Result<()> {
        if let Some((table, rows)) = self.probe.repair(session).await? {
            self.written[table].steps += rows;
        }
        let (Session { ledger, source, .. }, now) = (&mut *session, Instant::now());
        let (is_full, watermark) = (self.next_full_checkpoint <= now, ledger.watermark);
        let changed =
            ledger.tables.iter_mut().zip(&self.written).filter(|(table, written)| table.is_followed() && (is_full || written.steps > 0));
        let marks: Vec<_> = changed.map(|(table, _)| CapturedTable::mark(table)).collect();
        try_join_all(marks).await?;
        let mut has_advanced = std::mem::take(&mut self.has_ticked) || ledger.position.as_ref() != Some(&position);
        for table in ledger.tables.iter_mut().filter(|table| table.is_followed()) {
            has_advanced |=
                table.state.copy.take_if(|copy| copy.end.as_ref().is_some_and(|end| source.has_reached(&position, end))).is_some();
        }
        for (table, origin) in std::mem::take(&mut self.origins[1]) {
            ledger.tables[table].state.origin = Some(origin);
        }
        ledger.position = Some(position);
        let is_published = is_consistent && ledger.publish(self.commit_time, source.is_log());
        // A stream that fails at one change also reaches the commit before it, each time.
        if has_advanced || ledger.watermark != watermark {
            self.progressed = now;
            session.report_progress(if is_published { ConnectorState::Streaming } else { ConnectorState::CatchingUp });
        }
        for (table, written) in self.written.iter_mut().enumerate().filter(|(_, written)| written.steps > 0) {
            let Written { steps, null_values } = std::mem::take(written);
            session.count_rows(table, steps, null_values);
        }
        session.ledger.save().await?;
        if let Some(retained) = session.ledger.retained(session.source.as_ref()) {
            self.confirmed.send_replace(retained);
        }
        if let Some(table) = self.probe.checkpoint(session) {
            self.leave(session, table, None);
        }
        self.next_checkpoint = now + IDLE_CHECKPOINT_INTERVAL;
        if is_full {
            self.next_full_checkpoint = now + FULL_CHECKPOINT_INTERVAL;
        }
        Ok(())
    }
}

/// Outdates the session if the source's schema has changed. One description serves a batch, because it is newer than all its events.
async fn describe_once(session: &mut Session<'_>, described: &mut Option<Vec<Result<Layout>>>) -> Result<()> {
    if described.is_none() {
        let answers = session.describe().await?;
        session.is_outdated = session.differs(&answers);
        *described = Some(answers);
    }
    Ok(())
}

fn table_of(event: &Event) -> Option<usize> {
    match event {
        Event::Change(table, _) | Event::Layout(table, _) | Event::Stop(table, _) | Event::Origin(table, _) => Some(*table),
        Event::Truncate(table) | Event::Resnapshot(table) | Event::PrivateRename(table, _) => Some(*table),
        Event::Alive | Event::Commit { .. } | Event::Progress(_) => None,
    }
}

fn has_same_columns(a: &Layout, b: &Layout) -> bool {
    a.columns.iter().map(|column| (&column.name, column.ty)).eq(b.columns.iter().map(|column| (&column.name, column.ty)))
}
