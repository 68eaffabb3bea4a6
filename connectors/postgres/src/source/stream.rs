//! The change stream of a slot: transactions and heartbeats come in, and confirmations go out.

use super::catalog::Table;
use super::decoder::TableDecoder;
use super::pgoutput::{self, Message};
use super::position::{self, History};
use super::replication::{Reader, Replication, Writer};
use super::server::Server;
use crate::connect::{Client, failure};
use common::time::Micros;
use connector_api::{Event, EventSender, Failure, HEARTBEAT_INTERVAL, Position, Result, StreamRequest};
use parking_lot::Mutex;
use postgres_protocol::escape::escape_identifier;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio_postgres::types::PgLsn;

const PUBLICATION_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const PROBE: &str = "select pg_current_wal_flush_lsn(), (extract(epoch from statement_timestamp()) * 1000000)::int8";

/// The end of the WAL at some time. A keepalive has the server's present time even if the stream lags, so only a probe that the stream
/// has passed can advance the watermark.
type Probe = Mutex<Option<(PgLsn, Micros)>>;

pub(super) async fn run(server: &Server, request: StreamRequest, events: &mut EventSender) -> Result<()> {
    let (replication, tables) = (Replication::connect(&server.config.connection).await?, server.tables().await?);
    let from = replication.locate(&request.from)?;
    server.release_slot().await?;
    server.verify_slot(from).await?;
    server.verify_publication(&tables).await?;
    let history = server.history(&replication.server, &tables).await?;
    for (table, state) in tables.iter().zip(&request.tables) {
        let (_, then) = position::parse(state.copied_at.as_ref().unwrap_or(&request.from))?;
        server.verify_history(&then, std::slice::from_ref(table)).await?;
    }
    let (slot, publication) = (escape_identifier(&server.config.id), escape_identifier(&server.publication).replace('\'', "''"));
    let command = format!("START_REPLICATION SLOT {slot} LOGICAL {from} (proto_version '1', publication_names '{publication}')");
    let (reader, writer) = replication.start(&command).await?;

    let decoders =
        tables.iter().zip(request.tables).enumerate().map(|(index, (table, state))| Ok((table.oid, TableDecoder::new(index, state)?)));
    let (decoders, probe) = (decoders.collect::<Result<_>>()?, Probe::default());
    let receiver = Receiver { server, probe: &probe, decoders, history: &history, reached: from, transaction: None };
    tokio::select! {
        failed = receiver.run(reader, events) => failed,
        failed = send_feedback(&server.client, writer, &request.confirmed, &probe) => failed,
        failed = watch_publication(server, &tables, &history) => failed,
    }
}

async fn send_feedback(client: &Client, mut writer: Writer, confirmed: &watch::Receiver<Position>, probe: &Probe) -> Result<()> {
    let statement = client.prepare(PROBE).await.map_err(failure)?;
    loop {
        let now = client.query_one(&statement, &[]).await.map_err(failure)?;
        probe.lock().get_or_insert((now.get(0), Micros(now.get(1))));
        let durable = position::parse(&confirmed.borrow())?.0;
        writer.confirm(durable).await?;
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    }
}

async fn watch_publication(server: &Server, tables: &[Table], history: &History) -> Result<()> {
    loop {
        tokio::time::sleep(PUBLICATION_CHECK_INTERVAL).await;
        server.verify_publication(tables).await?;
        server.verify_history(history, tables).await?;
    }
}

struct Receiver<'a> {
    server: &'a Server,
    probe: &'a Probe,
    decoders: BTreeMap<u32, TableDecoder>,
    history: &'a History,
    /// The server decodes from before the requested position, so its first keepalives can be behind this.
    reached: PgLsn,
    /// The commit record of the open transaction.
    transaction: Option<PgLsn>,
}

impl Receiver<'_> {
    async fn run(mut self, mut reader: Reader, events: &mut EventSender) -> Result<()> {
        let unknown = || Failure::incompatible("the stream has a message that Stele cannot read: run `stele source resnapshot`");
        loop {
            let bytes = reader.next().await?;
            match pgoutput::parse(&bytes).ok_or_else(unknown)? {
                Message::Begin(commit, id) => {
                    self.transaction = Some(commit);
                    self.server.record_streamed(id);
                }
                Message::Commit(end, time) => events.send(self.commit(end, Some(time))).await,
                Message::Keepalive(end) if self.transaction.is_none() => events.send(self.commit(end, None)).await,
                Message::Relation(table, columns) => {
                    if let Some(decoder) = self.decoders.get_mut(&table) {
                        decoder.set_columns(&self.server.client, &columns).await?;
                    }
                }
                Message::Change(table, change) => {
                    if let Some(decoder) = self.decoder(table) {
                        decoder.send(change, bytes.len(), events).await?;
                    }
                }
                Message::Truncate(tables) => {
                    for table in tables {
                        if let Some(decoder) = self.decoder(table) {
                            events.send(Event::Truncate(decoder.index)).await;
                        }
                    }
                }
                Message::Keepalive(_) | Message::Name => {}
            }
        }
    }

    fn decoder(&mut self, table: u32) -> Option<&mut TableDecoder> {
        self.decoders.get_mut(&table).filter(|decoder| decoder.wants(self.transaction))
    }

    fn commit(&mut self, end: PgLsn, time: Option<Micros>) -> Event {
        (self.transaction, self.reached) = (None, self.reached.max(end));
        let passed = self.probe.lock().take_if(|(lsn, _)| *lsn <= self.reached).map(|(_, time)| time);
        Event::Commit { position: position::format(self.reached, self.history), time: time.max(passed) }
    }
}
