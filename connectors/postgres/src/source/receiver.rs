//! The receiving side of a stream: `pgoutput` messages go in, and events come out.

use super::decoder::{TableDecoder, identity};
use super::pgoutput::{self, Column, Message, RowChange};
use super::position::{Anchor, WalPosition};
use super::replay::Replay;
use super::replication::Reader;
use super::server::Server;
use super::slot;
use super::watch::Watch;
use bytes::Bytes;
use common::time::Micros;
use connector_api::{Event, EventSender, Failure, Result};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use tokio_postgres::types::PgLsn;

const ALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// What the receiver shares with the other tasks of its stream.
#[derive(Default)]
pub(super) struct Progress {
    /// The end of the WAL at some time. A keepalive has the server's present time even if the stream lags, so only a probe that the
    /// stream has passed can advance the watermark.
    pub probe: Mutex<Option<(PgLsn, Micros)>>,
    /// Whether the stream has reached the position that was asked for.
    pub has_started: AtomicBool,
}

#[derive(Clone, Copy)]
struct Transaction {
    /// The start of its commit record.
    commit: PgLsn,
    id: u32,
    /// Before version 15, the server also sends transactions without published changes.
    has_changes: bool,
}

pub(super) struct Receiver<'a> {
    server: &'a Server,
    progress: &'a Progress,
    /// By the OID of their table.
    decoders: BTreeMap<u32, TableDecoder>,
    watch: Watch<'a>,
    replay: Replay,
    /// The server decodes from before the requested position, so its first messages can be behind this.
    position: WalPosition,
    transaction: Option<Transaction>,
    /// The last table that was announced since a change, with its replica identity. The first change of a partition follows the
    /// announcements of its root and of the partition.
    announced: Option<(u32, Vec<String>)>,
    /// When to report a sign of life, and the bytes that had been received at the last one.
    alive: (Instant, u64),
}

impl<'a> Receiver<'a> {
    pub fn new(
        server: &'a Server,
        progress: &'a Progress,
        decoders: BTreeMap<u32, TableDecoder>,
        watch: Watch<'a>,
        replay: Replay,
        position: WalPosition,
    ) -> Self {
        let alive = (Instant::now() + ALIVE_INTERVAL, 0);
        Self { server, progress, decoders, watch, replay, position, transaction: None, announced: None, alive }
    }

    /// Returns at a barrier (see `watch`), with the LSN at which a new session must go on.
    pub async fn run(&mut self, mut reader: Reader, events: &mut EventSender) -> Result<PgLsn> {
        loop {
            let bytes = match reader.buffered() {
                Some(bytes) => bytes,
                None => self.receive(&mut reader, events).await?,
            };
            match pgoutput::parse(&bytes).ok_or_else(unreadable)? {
                Message::Begin(commit, id) => {
                    if commit >= self.position.lsn && self.watch.pass_barriers(commit.into()) {
                        return Ok(commit);
                    }
                    self.transaction = Some(Transaction { commit, id, has_changes: false });
                    self.server.record_streamed(id);
                }
                Message::Commit(end, time) => self.commit(end, time, events).await?,
                Message::Keepalive(end) if self.transaction.is_none() => self.reach(end, None, events).await?,
                Message::Relation(table, columns) => self.announce(table, &columns).await?,
                Message::Change(table, change) => self.change(table, change, bytes.len(), events).await?,
                Message::Truncate(tables) => self.truncate(tables, events).await?,
                Message::Keepalive(_) | Message::Name => {}
            }
        }
    }

    /// Waits for the next message. A transaction can take any time without an event, so this reports that the server is at work.
    async fn receive(&mut self, reader: &mut Reader, events: &mut EventSender) -> Result<Bytes> {
        loop {
            if self.alive.0 <= Instant::now() {
                if reader.received != self.alive.1 || slot::is_decoding(self.server).await? {
                    events.send(Event::Alive).await;
                }
                self.alive = (Instant::now() + ALIVE_INTERVAL, reader.received);
            }
            if let Ok(message) = tokio::time::timeout_at(self.alive.0, reader.next()).await {
                return message;
            }
        }
    }

    async fn announce(&mut self, table: u32, columns: &[Column<'_>]) -> Result<()> {
        self.announced = Some((table, identity(columns, self.server.catalog.encoding)));
        if let Some(decoder) = self.decoders.get_mut(&table) {
            self.watch.announce(decoder.index);
            decoder.set_columns(self.server, columns).await?;
        }
        Ok(())
    }

    /// Records that the open transaction has a change, and returns its commit record.
    fn open_commit(&mut self) -> Result<PgLsn> {
        let transaction = self.transaction.as_mut().ok_or_else(unreadable)?;
        transaction.has_changes = true;
        Ok(transaction.commit)
    }

    async fn change(&mut self, table: u32, change: RowChange<'_>, bytes: usize, events: &mut EventSender) -> Result<()> {
        let (commit, partition) = (self.open_commit()?, self.announced.take().filter(|(announced, _)| *announced != table));
        let Some(decoder) = self.decoders.get_mut(&table) else { return Ok(()) };
        if commit < self.position.lsn || !decoder.wants(commit) {
            if let Some((partition, _)) = partition {
                self.watch.pass_over(decoder.index, partition);
            }
            return Ok(());
        }
        if let Some(names) = decoder.new_names() {
            self.watch.name_columns(decoder.index, names, events).await;
        }
        let Some(observed) = self.watch.change(decoder.index) else { return Ok(()) };
        let outcome = match partition {
            Some((_, identity)) if !decoder.has_key(&identity) => Err("the replica identity of a partition did not have its key"),
            _ => {
                if let Some((partition, _)) = &partition {
                    observed.partitions.entry(*partition).or_insert(commit.into());
                }
                decoder.send(change, bytes, observed, events).await
            }
        };
        if let Err(reason) = outcome {
            self.watch.give_up(decoder.index, reason, events).await;
        }
        Ok(())
    }

    async fn truncate(&mut self, tables: Vec<u32>, events: &mut EventSender) -> Result<()> {
        let commit = self.open_commit()?;
        self.announced = None;
        for table in tables {
            let Some(decoder) = self.decoders.get(&table) else { continue };
            if commit >= self.position.lsn && decoder.wants(commit) && self.watch.truncate(decoder.index) {
                events.send(Event::Truncate(decoder.index)).await;
            }
        }
        Ok(())
    }

    async fn commit(&mut self, end: PgLsn, time: Micros, events: &mut EventSender) -> Result<()> {
        let Transaction { commit, id, has_changes } = self.transaction.take().ok_or_else(unreadable)?;
        if has_changes {
            let anchor = Anchor { end, transaction: Some(id), time: time.0 };
            self.replay.transaction(commit, anchor)?;
            if commit >= self.position.lsn {
                self.watch.before_commit(id, events).await?;
                self.position.anchor = Some(anchor);
            }
        }
        self.reach(end, Some(time), events).await
    }

    /// Sends a commit only if it is progress, so that a stream which always fails at the same place never looks healthy.
    async fn reach(&mut self, end: PgLsn, time: Option<Micros>, events: &mut EventSender) -> Result<()> {
        self.replay.reach(end)?;
        if end < self.position.lsn && !self.replay.is_done() {
            return Ok(());
        }
        self.progress.has_started.store(true, Ordering::Relaxed);
        self.server.is_verified.fetch_or(self.replay.is_done(), Ordering::Relaxed);
        let has_advanced = end > self.position.lsn;
        self.position.lsn = self.position.lsn.max(end);
        let passed = self.progress.probe.lock().take_if(|(lsn, _)| *lsn <= self.position.lsn).map(|(_, time)| time);
        if has_advanced || passed.is_some() {
            self.watch.when_idle(events).await?;
            events.send(Event::Commit { position: self.position.to_string(), time: time.max(passed) }).await;
        }
        Ok(())
    }
}

fn unreadable() -> Failure {
    Failure::incompatible("the stream has a message that Stele cannot read: run `stele source resnapshot`")
}
