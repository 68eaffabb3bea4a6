//! Streaming: applies the driver's events in batches, and takes a checkpoint at the last commit of each batch.
//!
//! A transaction can span any number of batches. Readers do not see its rows before its checkpoint.

use super::buffer::{Applied, Buffer, Edit};
use super::ledger::{CapturedTable, CopyState};
use super::refetch;
use super::session::{CALL_TIMEOUT, Session, report_warnings};
use crate::dead_letters::DeadLetter;
use crate::worker::{Context, within};
use common::time::Micros;
use connector_api::{Event, EventReceiver, Failure, Layout, Position, Result, Source, StreamRequest, StreamTable, event_queue};
use futures::future::try_join_all;
use protocol::connectors::ConnectorState;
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
const SCHEMA_POLL_INTERVAL: Duration = Duration::from_secs(3);
const WARNING_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Why a stream ends.
enum Stop {
    Failed(Failure),
    SchemaChanged,
    /// The table with this index must be copied again.
    Copy(usize),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// Follows the log. Returns `Ok` if the next attempt must adapt a schema or copy a table.
pub(super) async fn follow(session: &mut Session<'_>) -> Result<()> {
    let (context, source, layouts) = (session.context, session.source.clone(), session.layouts.clone());
    let watch_schemas = async {
        loop {
            tokio::time::sleep(SCHEMA_POLL_INTERVAL).await;
            check_schemas(source.as_ref(), &layouts).await?;
        }
    };
    let outcome = tokio::select! {
        outcome = watch_schemas => outcome,
        outcome = watch_warnings(context, source.as_ref()) => outcome,
        outcome = Stream::run(session) => outcome,
    };
    match outcome {
        Ok(()) => Err(Failure::transient("the source has ended the stream")),
        Err(Stop::Failed(failure)) => Err(failure),
        Err(Stop::SchemaChanged) => Ok(()),
        Err(Stop::Copy(table)) => {
            session.ledger.tables[table].discard();
            session.ledger.save().await
        }
    }
}

async fn watch_warnings(context: &Context, source: &dyn Source) -> Result<(), Stop> {
    loop {
        tokio::time::sleep(WARNING_POLL_INTERVAL).await;
        // A refused connection is no reason to end a working stream.
        if let Ok(Some(warnings)) = within(CALL_TIMEOUT, source.warnings()).await {
            report_warnings(context, warnings);
        }
    }
}

async fn check_schemas(source: &dyn Source, layouts: &[Layout]) -> Result<(), Stop> {
    if within(CALL_TIMEOUT, source.describe()).await? == layouts { Ok(()) } else { Err(Stop::SchemaChanged) }
}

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

struct Stream<'s, 'a> {
    session: &'s mut Session<'a>,
    confirmed: watch::Sender<Position>,
    buffers: Vec<Buffer>,
    steps: Vec<Step>,
    letters: Vec<DeadLetter>,
    commit: Option<Commit>,
    commit_time: Option<Micros>,
    /// For each table, the steps that were written since the last checkpoint.
    written: Vec<u64>,
    next_checkpoint: Instant,
    next_full_checkpoint: Instant,
}

impl<'s, 'a> Stream<'s, 'a> {
    async fn run(session: &'s mut Session<'a>) -> Result<(), Stop> {
        let (source, from) = (session.source.clone(), session.ledger.position.clone().unwrap_or_default());
        check_schemas(source.as_ref(), &session.layouts).await?;
        let (mut tables, mut buffers) = (Vec::new(), Vec::new());
        for (table, layout) in session.ledger.tables.iter().zip(&session.layouts) {
            let copied_at = table.state.copy.as_ref().map(|copy| copy.start.clone());
            tables.push(StreamTable { layout: layout.clone(), copied_at, is_skipped: false, origin: None });
            buffers.push(Buffer::new(table.target.clone(), layout.deferred_key));
        }
        let (confirmed, (mut sender, receiver)) = (watch::Sender::new(from.clone()), event_queue());
        let request = StreamRequest { from: from.clone(), tables, confirmed: confirmed.subscribe() };
        let driver = AbortOnDropHandle::new(tokio::spawn(async move { source.stream(request, &mut sender).await }));
        let mut stream = Self {
            session,
            confirmed,
            written: vec![0; buffers.len()],
            buffers,
            steps: Vec::new(),
            letters: Vec::new(),
            commit: None,
            commit_time: None,
            next_checkpoint: Instant::now(),
            next_full_checkpoint: Instant::now(),
        };
        // An exact snapshot is published without waiting for an event.
        if stream.session.ledger.tables.iter().all(|table| table.state.copy.as_ref().is_some_and(|copy| copy.end.as_ref() == Some(&from))) {
            stream.checkpoint(from, true).await?;
        }
        stream.consume(receiver).await?;
        Ok(driver.await.map_err(|_| Failure::transient("the driver panicked: see the log"))??)
    }

    fn is_catching_up(&self) -> bool {
        self.session.ledger.tables.iter().any(|table| table.state.copy.is_some())
    }

    async fn consume(&mut self, mut receiver: EventReceiver) -> Result<(), Stop> {
        let mut linger = Instant::now();
        while let Some(events) = within(CALL_TIMEOUT, async { Ok(receiver.take(linger).await) }).await? {
            linger = Instant::now() + BATCH_INTERVAL;
            // The transactions before an event that ends the stream are still delivered.
            let converted = self.convert(events).await;
            let commit = self.commit.take();
            // The start of the next transaction waits for the next batch, which saves a write.
            self.write(commit.as_ref().map_or(self.steps.len(), |commit| commit.steps)).await?;
            let is_due = self.written.iter().any(|steps| *steps > 0) || self.next_checkpoint <= Instant::now() || self.is_catching_up();
            if let Some(commit) = commit.filter(|_| is_due) {
                self.checkpoint(commit.position, commit.is_consistent).await?;
            }
            converted?;
        }
        Ok(())
    }

    async fn convert(&mut self, events: Vec<Event>) -> Result<(), Stop> {
        let mut is_schema_checked = false;
        for event in events {
            let Session { ledger, mappers, dead_letters, .. } = &*self.session;
            match event {
                Event::Change(table, change) => {
                    let (edit, letter) = Edit::of(&mappers[table], change);
                    match letter {
                        Some(letter) if dead_letters.stops() => dead_letters.write(vec![letter]).await?,
                        letter => self.letters.extend(letter),
                    }
                    self.steps.push((table, Some(edit)));
                }
                Event::Truncate(table) => self.steps.push((table, None)),
                Event::Layout(table, layout) => {
                    // After renames, the same names can stand for other columns.
                    if ledger.tables[table].state.has_private_column() || !has_same_columns(&layout, &mappers[table].layout) {
                        if !std::mem::replace(&mut is_schema_checked, true) {
                            check_schemas(self.session.source.as_ref(), &self.session.layouts).await?;
                        }
                        self.adopt_layout(table, *layout)?;
                    }
                }
                Event::Progress(position) => self.commit = Some(Commit { steps: self.steps.len(), position, is_consistent: false }),
                Event::Resnapshot(table) => return Err(Stop::Copy(table)),
                Event::Stop(_, reason) => return Err(Failure::incompatible(reason).into()),
                Event::Alive | Event::Origin(..) => {}
                Event::Commit { position, time } => {
                    self.commit = Some(Commit { steps: self.steps.len(), position, is_consistent: true });
                    self.commit_time = self.commit_time.max(time);
                }
            }
        }
        Ok(())
    }

    /// The source's schema is still the known one, so this layout may be an earlier one, or one whose commit is not visible yet.
    fn adopt_layout(&mut self, table: usize, layout: Layout) -> Result<(), Stop> {
        let (state, mapper) = (&mut self.session.ledger.tables[table].state, &mut self.session.mappers[table]);
        let places = layout.columns.iter().filter_map(|column| state.columns.get(&column.name)).map(|known| known.place);
        if state.has_private_column() && !places.is_sorted() {
            return Err(Stop::Copy(table));
        }
        state.skipped.extend(layout.columns.iter().map(|column| column.name.clone()).filter(|name| !state.columns.contains_key(name)));
        *mapper = Arc::new(mapper.with_columns(layout));
        Ok(())
    }

    /// Makes the first steps and all dead letters durable. Tables are written concurrently.
    async fn write(&mut self, count: usize) -> Result<(), Stop> {
        let mut work: Vec<(bool, Vec<Edit>)> = self.buffers.iter().map(|_| Default::default()).collect();
        for (table, edit) in self.steps.drain(..count) {
            self.written[table] += 1;
            match edit {
                Some(edit) => work[table].1.push(edit),
                None => work[table] = (true, Vec::new()),
            }
        }
        let mut writes = Vec::new();
        for ((buffer, table), (truncates, edits)) in self.buffers.iter_mut().zip(&self.session.ledger.tables).zip(work) {
            writes.push(async move {
                if truncates {
                    buffer.truncate().await?;
                }
                buffer.apply(edits, table.state.copy.as_ref().is_some_and(CopyState::is_fuzzy)).await
            });
        }
        let outcomes = try_join_all(writes).await?;
        for (table, applied) in outcomes.into_iter().enumerate() {
            let Applied::Done(orphans) = applied else { return Err(Stop::Copy(table)) };
            refetch::run(self.session, table, &mut self.buffers[table], orphans).await?;
        }
        Ok(self.session.dead_letters.write(std::mem::take(&mut self.letters)).await?)
    }

    async fn checkpoint(&mut self, position: Position, is_consistent: bool) -> Result<()> {
        let (Session { context, ledger, source, .. }, now) = (&mut *self.session, Instant::now());
        let is_full = self.next_full_checkpoint <= now;
        let changed = ledger.tables.iter_mut().zip(&self.written).filter(|(_, steps)| is_full || **steps > 0);
        let marks: Vec<_> = changed.map(|(table, _)| CapturedTable::mark(table)).collect();
        try_join_all(marks).await?;
        for table in &mut ledger.tables {
            table.state.copy.take_if(|copy| copy.end.as_ref().is_some_and(|end| source.has_reached(&position, end)));
        }
        ledger.position = Some(position.clone());
        let state = if is_consistent && ledger.publish(self.commit_time) { ConnectorState::Streaming } else { ConnectorState::CatchingUp };
        context.claim.report(|report| {
            report.enter(state);
            report.rows += self.written.iter_mut().map(std::mem::take).sum::<u64>();
        });
        ledger.save().await?;
        self.confirmed.send_replace(position);
        self.next_checkpoint = now + IDLE_CHECKPOINT_INTERVAL;
        if is_full {
            self.next_full_checkpoint = now + FULL_CHECKPOINT_INTERVAL;
        }
        Ok(())
    }
}

fn has_same_columns(a: &Layout, b: &Layout) -> bool {
    a.columns.iter().map(|column| (&column.name, column.ty)).eq(b.columns.iter().map(|column| (&column.name, column.ty)))
}
