//! Snapshots: copies the tables that have no checkpoint, in parallel chunks. The list of remaining chunks is durable.

use super::ledger::{CapturedTable, CopyState};
use super::mapper::Mapper;
use super::session::Session;
use super::target::Target;
use crate::dead_letters::DeadLetters;
use crate::worker::within;
use connector_api::{Change, Event, EventReceiver, Failure, Result, Snapshot, event_queue};
use protocol::connectors::ConnectorState;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// How long rows wait for their batch to fill.
const LINGER: Duration = Duration::from_secs(1);
/// The longest time without a row of a chunk.
const READ_TIMEOUT: Duration = Duration::from_secs(600);

/// Afterwards every table has a checkpoint, and the source has a position.
pub(super) async fn copy_tables(session: &mut Session<'_>) -> Result<()> {
    let tables: Vec<usize> = (0..session.mappers.len()).filter(|at| session.ledger.tables[*at].versions.checkpoint.is_none()).collect();
    if tables.is_empty() {
        return Ok(());
    }
    let snapshot = begin(session, &tables).await?;
    let mut chunks = Vec::new();
    for &table in &tables {
        chunks.extend(plan(session, &snapshot, table).await?);
    }
    copy_chunks(session, chunks).await?;
    let end = snapshot.end().await?;
    for table in tables {
        let table = &mut session.ledger.tables[table];
        let start = table.state.copy.take().map_or_else(|| snapshot.start(), |copy| copy.start);
        table.state.copy = Some(CopyState { start, chunks: Vec::new(), end: Some(end.clone()) });
        table.mark().await?;
    }
    session.ledger.save().await
}

async fn begin(session: &mut Session<'_>, tables: &[usize]) -> Result<Arc<dyn Snapshot>> {
    let Session { context, ledger, source, .. } = session;
    if ledger.tables.iter().all(CapturedTable::is_discarded) {
        ledger.position = None;
    }
    context.claim.report(|report| {
        report.snapshots += u64::from(ledger.tables.iter().any(CapturedTable::is_discarded));
        report.state = if report.error.is_some() { report.state } else { ConnectorState::Snapshotting };
    });
    ledger.save().await?;
    tracing::info!(connector = %context.connector.id, tables = tables.len(), "taking a snapshot");
    let snapshot = source.snapshot(tables, ledger.position.as_ref()).await?;
    if ledger.position.is_none() || source.is_log() {
        ledger.position = Some(snapshot.start());
    }
    Ok(snapshot)
}

/// The remaining chunks of an interrupted copy, or else all chunks of the emptied table.
async fn plan(session: &mut Session<'_>, snapshot: &Arc<dyn Snapshot>, table: usize) -> Result<Vec<Chunk>> {
    let (CapturedTable { target, state, .. }, mapper) = (&mut session.ledger.tables[table], &session.mappers[table]);
    let is_new = state.copy.is_none();
    let ranges = match &state.copy {
        _ if session.source.is_log() => Vec::new(),
        Some(copy) => copy.chunks.clone(),
        None => {
            target.truncate().await?;
            let chunks = snapshot.chunks(table, &mapper.layout).await?;
            state.copy = (!mapper.has_private_key()).then(|| CopyState { start: snapshot.start(), chunks: chunks.clone(), end: None });
            chunks
        }
    };
    let chunk = |range| Chunk {
        table,
        range,
        is_new,
        snapshot: snapshot.clone(),
        mapper: mapper.clone(),
        target: target.clone(),
        dead_letters: session.dead_letters.clone(),
    };
    Ok(ranges.into_iter().map(chunk).collect())
}

async fn copy_chunks(session: &mut Session<'_>, chunks: Vec<Chunk>) -> Result<()> {
    let (claim, mut waiting, mut running) = (&session.context.claim, chunks.into_iter(), JoinSet::new());
    loop {
        for chunk in waiting.by_ref().take(session.settings.snapshot_parallelism - running.len()) {
            running.spawn(chunk.copy());
        }
        claim.report(|report| report.detail = Some(format!("chunks left: {}", waiting.len() + running.len())));
        session.ledger.save().await?;
        let Some(joined) = running.join_next().await else { return Ok(()) };
        let (chunk, rows) = joined.map_err(|_| Failure::transient("a snapshot task panicked: see the log"))??;
        if let Some(copy) = &mut session.ledger.tables[chunk.table].state.copy {
            copy.chunks.retain(|range| *range != chunk.range);
        }
        claim.report(|report| {
            report.enter(ConnectorState::Snapshotting);
            report.rows += rows;
        });
    }
}

/// One key range of a table.
struct Chunk {
    table: usize,
    range: String,
    /// Whether the table has no rows in the range.
    is_new: bool,
    snapshot: Arc<dyn Snapshot>,
    mapper: Arc<Mapper>,
    target: Target,
    dead_letters: Arc<DeadLetters>,
}

impl Chunk {
    /// Reads the next batch while the previous one is written. Returns the number of rows.
    async fn copy(self) -> Result<(Self, u64)> {
        let ((mut sender, receiver), chunk) = (event_queue(), &self);
        let read = async move { chunk.snapshot.read(chunk.table, &chunk.mapper.layout, &chunk.range, &mut sender).await };
        let ((), rows) = futures::future::try_join(read, self.write(receiver)).await?;
        Ok((self, rows))
    }

    async fn write(&self, mut receiver: EventReceiver) -> Result<u64> {
        let (mapper, mut rows) = (&self.mapper, 0);
        while let Some(events) = within(READ_TIMEOUT, async { Ok(receiver.take(Instant::now() + LINGER).await) }).await? {
            let (mut batch, mut letters) = (self.target.batch(), Vec::new());
            rows += events.len() as u64;
            for event in events {
                match event {
                    Event::Change(_, Change::Insert(row)) => {
                        let mut fields = mapper.fields(&row);
                        match mapper.key(&mut fields).and_then(|key| Ok((key, mapper.cells(&mut fields, row.as_bytes().len())?))) {
                            Ok((key, cells)) => batch.put(&key, &cells, self.is_new),
                            Err(reason) => letters.push(mapper.dead_letter(&row, reason)),
                        }
                    }
                    Event::Change(_, Change::Invalid { row, reason }) => letters.push(mapper.dead_letter(&row, reason)),
                    _ => return Err(Failure::incompatible("the driver's snapshot has an event other than an insert")),
                }
            }
            self.dead_letters.write(letters).await?;
            batch.send().await?;
        }
        Ok(rows)
    }
}
