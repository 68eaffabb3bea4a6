//! The change stream of a slot: it verifies the stored state, starts a receiver, and sends confirmations.

use super::catalog::Reading;
use super::decoder::TableDecoder;
use super::origin::Origin;
use super::position::{Anchor, WalPosition};
use super::receiver::{Progress, Receiver};
use super::replay::{self, Replay};
use super::replication::{Replication, Writer};
use super::server::Server;
use super::slot::{self, SlotState};
use super::watch::Watch;
use super::{checks, publication};
use crate::connect::failure;
use common::time::Micros;
use connector_api::{EventSender, Failure, HEARTBEAT_INTERVAL, Position, Result, StreamRequest, StreamTable};
use postgres_protocol::escape::escape_identifier;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio_postgres::types::PgLsn;

const PROBE: &str = "select pg_current_wal_flush_lsn(), (extract(epoch from statement_timestamp()) * 1000000)::int8,
    current_setting('synchronous_standby_names')";

pub(super) async fn run(server: &Server, request: StreamRequest, events: &mut EventSender) -> Result<()> {
    let mut replication = Replication::connect(&server.client.endpoint, server.catalog.encoding).await?;
    let from = replication.locate(&request.from)?;
    slot::release(server).await?;
    let (slot, readings) = (slot::verify(server, from.lsn).await?, server.read_all(Duration::ZERO).await?);
    let history = publication::history(server, &replication.server, &readings)?;
    readings.iter().try_for_each(|reading| publication::verify(server, &from.history, reading))?;

    let mut start = Start { server, from: &from, slot: &slot, replay: Replay::default() };
    if !start.expect(&from) {
        return Err(replay::restored());
    }
    let mut first = if start.replay.is_done() { from.lsn } else { slot.confirmed };
    let (mut watch, mut decoders) = (Watch::new(server, history.clone()), BTreeMap::new());
    for (index, (table, reading)) in request.tables.into_iter().zip(&readings).enumerate() {
        if table.is_skipped {
            continue;
        }
        let is_stored = table.origin.is_some();
        match start.follow(index, table, reading) {
            Ok((origin, decoder)) => {
                if reading.table.as_ref().is_some_and(|table| table.is_partitioned) {
                    let positions = decoder.copied_at.into_iter().chain([from.lsn]).map(u64::from);
                    watch.add_barriers(positions.chain(origin.empty_since()));
                }
                decoders.insert(origin.table, decoder);
                watch.add(index, origin, is_stored);
            }
            Err(reason) => watch.give_up(index, &reason, events).await,
        }
    }
    watch.pass_barriers(first.into());
    watch.when_idle(events).await?;

    let (name, publication) = (escape_identifier(&server.config.id), escape_identifier(&server.catalog.publication).replace('\'', "''"));
    let anchor = from.anchor.or(Some(Anchor { end: from.lsn, transaction: None, time: 0 }));
    let progress = Progress::default();
    let mut receiver = Receiver::new(server, &progress, decoders, watch, start.replay, WalPosition { lsn: from.lsn, history, anchor });
    loop {
        let command = format!("START_REPLICATION SLOT {name} LOGICAL {first} (proto_version '1', publication_names '{publication}')");
        let (reader, writer) = replication.start(&command).await?;
        first = tokio::select! {
            next = receiver.run(reader, events) => next?,
            failed = send_feedback(writer, &request.confirmed, &progress) => return failed,
            failed = probe(server, &progress) => return failed,
        };
        replication = Replication::connect(&server.client.endpoint, server.catalog.encoding).await?;
        replication.locate(&request.from)?;
        slot::release(server).await?;
        slot::verify(server, first).await?;
    }
}

/// Verifies what the runtime has stored.
struct Start<'a> {
    server: &'a Server,
    from: &'a WalPosition,
    slot: &'a SlotState,
    replay: Replay,
}

impl Start<'_> {
    /// Returns whether the position can be of this server's WAL.
    fn expect(&mut self, position: &WalPosition) -> bool {
        self.server.is_verified.load(Ordering::Relaxed)
            || (position.history.server == self.from.history.server
                && position.lsn <= self.slot.end
                && self.replay.expect(position, self.slot.confirmed, self.slot.started))
    }

    /// Fails with the reason for a new copy.
    fn follow(&mut self, index: usize, state: StreamTable, reading: &Reading) -> Result<(Origin, TableDecoder), String> {
        let table = checks::suitable_one(self.server, index, reading).map_err(|obstacle| obstacle.message)?;
        let copied_at = state.copied_at.as_deref().map(WalPosition::parse).transpose().map_err(|failure| failure.message)?;
        if copied_at.as_ref().is_some_and(|position| position.lsn > self.from.lsn && !self.expect(position)) {
            return Err("the server has restarted or was restored since its copy".into());
        }
        let then = &copied_at.as_ref().unwrap_or(self.from).history;
        let origin = match &state.origin {
            Some(text) => serde_json::from_str(text).map_err(|e| format!("its stored origin cannot be read: {e}"))?,
            None if table.member.is_none() || publication::listed_entry(&table) > Some(then.newest_member) => {
                return Err("it has left the publication".into());
            }
            None => Origin::of(&table, reading.visibility.horizon, &[]),
        };
        let copied_at = copied_at.map(|position| position.lsn);
        Ok((origin, TableDecoder::new(index, &table, state.layout, copied_at, self.server.catalog.encoding)))
    }
}

/// Confirms nothing before the start is verified, because a confirmed position counts as verified.
async fn send_feedback(mut writer: Writer, confirmed: &watch::Receiver<Position>, progress: &Progress) -> Result<()> {
    loop {
        let durable = WalPosition::parse(&confirmed.borrow())?.lsn;
        writer.confirm(if progress.has_started.load(Ordering::Relaxed) { durable } else { PgLsn::from(0) }).await?;
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    }
}

/// Its failure also ends the stream of a server that shuts down, which would otherwise wait for all its WAL to be confirmed.
async fn probe(server: &Server, progress: &Progress) -> Result<()> {
    let statement = server.client.prepare(PROBE).await.map_err(failure)?;
    loop {
        let now = server.client.query_one(&statement, &[]).await.map_err(failure)?;
        if let Some(problem) = checks::standby_problem(server, now.get(2)) {
            return Err(Failure::transient(problem));
        }
        progress.probe.lock().get_or_insert((now.get(0), Micros(now.get(1))));
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    }
}
