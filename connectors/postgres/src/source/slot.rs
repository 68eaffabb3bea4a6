//! The source's replication slot, the temporary ones of its copies, and the WAL that they retain.

use super::position::{Anchor, History, WalPosition};
use super::replay;
use super::replication::Replication;
use super::server::Server;
use crate::connect::failure;
use connector_api::{Failure, Health, Result};
use postgres_protocol::escape::escape_identifier;
use std::time::Duration;
use tokio_postgres::types::PgLsn;

const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(50);
const RELEASE_POLLS: usize = 100;
/// The slots of the source `$1`. The name of a temporary one has seven more digits, which makes at most 63 bytes.
const OWN_SLOTS: &str =
    "pg_replication_slots where (slot_name = $1::text or temporary and slot_name ~ ('^' || $1::text || '_[0-9a-f]{7}$'))";
/// The idle slots that other clusters have for a source of the same name as `$1`, and whether each has a publication of its own.
/// The last eight digits of a source's ID stand for its cluster.
const LEFTOVERS: &str = "
    select slot_name::text, exists (select from pg_publication where pubname = slot_name) from pg_replication_slots
    where database = current_database() and not active and slot_name <> $1::text
        and $1::text ~ '_[0-9a-f]{8}$' and slot_name ~ ('^' || left($1::text, -8) || '[0-9a-f]{8}$')
    order by 1";
const STARTED: &str = "(extract(epoch from pg_postmaster_start_time()) * 1000000)::int8";
/// The lock that the process `$1` waits for, and a process that holds it.
const BLOCKER: &str = "
    select l.relation::regclass::text, l.transactionid::text, b.pid, b.datname::text
    from pg_locks l left join pg_stat_activity b on b.pid = (pg_blocking_pids($1))[1] where l.pid = $1 and not l.granted";

/// The slot at the start of a stream.
pub(super) struct SlotState {
    pub confirmed: PgLsn,
    /// The end of the WAL.
    pub end: PgLsn,
    /// The server's start time.
    pub started: i64,
}

/// Fails unless the slot can stream from `lsn`. PostgreSQL would silently start at the confirmed position if that is later.
pub(super) async fn verify(server: &Server, lsn: PgLsn) -> Result<SlotState> {
    let usable = format!(
        "select confirmed_flush_lsn, pg_current_wal_insert_lsn(), {STARTED} from pg_replication_slots
         where slot_name = $1::text and database = current_database() and wal_status <> 'lost' and confirmed_flush_lsn <= $2"
    );
    let Some(row) = server.client.query_opt(&usable, &[&server.config.id, &lsn]).await.map_err(failure)? else {
        return Err(Failure::history_lost(format!("the replication slot {} is gone, or lacks the WAL from {lsn}", server.config.id)));
    };
    let state = SlotState { confirmed: row.get(0), end: row.get(1), started: row.get(2) };
    if state.end < lsn { Err(replay::restored()) } else { Ok(state) }
}

/// Creates the source's slot or a temporary one, once the server's open write transactions have ended. Returns its first position, and
/// the name of its snapshot, which lasts while `exporter` stays idle.
pub(super) async fn create(
    server: &Server,
    exporter: &mut Replication,
    history: History,
    is_temporary: bool,
) -> Result<(WalPosition, String)> {
    let (id, _only_creator) = (&server.config.id, server.slot_creation.lock().await);
    // A process that waits for a transaction does not notice that its client has gone, and keeps its slot.
    let abandoned = format!("select pg_terminate_backend(active_pid) from {OWN_SLOTS} and temporary and confirmed_flush_lsn is null");
    server.client.execute(&abandoned, &[id]).await.map_err(failure)?;
    let slot = match is_temporary {
        true => format!("{} TEMPORARY", escape_identifier(&format!("{id}_{:07x}", rand::random::<u32>() >> 4))),
        false => escape_identifier(id),
    };
    let [_, lsn, name] = exporter.command(&format!("CREATE_REPLICATION_SLOT {slot} LOGICAL pgoutput EXPORT_SNAPSHOT")).await?;
    let lsn: PgLsn = lsn.parse().map_err(|_| Failure::transient("the new replication slot has no position"))?;
    let time = server.client.query_one(&format!("select {STARTED}"), &[]).await.map_err(failure)?.get(0);
    Ok((WalPosition { lsn, history, anchor: Some(Anchor { end: lsn, transaction: None, time }) }, name))
}

/// Ends the connection of an earlier stream, which could hold the slot until `wal_sender_timeout`.
pub(super) async fn release(server: &Server) -> Result<()> {
    let terminate = "select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = $1::text and active";
    for _ in 0..RELEASE_POLLS {
        if server.client.execute(terminate, &[&server.config.id]).await.map_err(failure)? == 0 {
            return Ok(());
        }
        tokio::time::sleep(RELEASE_POLL_INTERVAL).await;
    }
    Err(Failure::transient(format!("another connection still uses the replication slot {}", server.config.id)))
}

pub(super) async fn drop_all(server: &Server) -> Result<()> {
    let temporary = format!("select pg_terminate_backend(active_pid) from {OWN_SLOTS} and temporary");
    server.client.execute(&temporary, &[&server.config.id]).await.map_err(failure)?;
    release(server).await?;
    let drop_slot = "select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $1::text";
    server.client.execute(drop_slot, &[&server.config.id]).await.map(drop).map_err(failure)
}

/// Warnings about the slots that a restore has left behind. They are never dropped, because their cluster may only be paused or down.
pub(super) async fn leftovers(server: &Server) -> Result<Vec<String>> {
    let rows = server.client.query(LEFTOVERS, &[&server.config.id]).await.map_err(failure)?;
    Ok(rows.iter().map(|row| leftover_warning(row.get(0), row.get(1))).collect())
}

fn leftover_warning(slot: &str, has_publication: bool) -> String {
    let publication = if has_publication { format!("; DROP PUBLICATION {slot}") } else { String::new() };
    format!(
        "the idle replication slot {slot} retains WAL for this source in another cluster, as after a restore: \
         if that cluster is gone, run SELECT pg_drop_replication_slot('{slot}'){publication}"
    )
}

/// Whether the slot's process is decoding. It can do so for long without sending or answering anything.
pub(super) async fn is_decoding(server: &Server) -> Result<bool> {
    let busy = "select from pg_replication_slots s join pg_stat_activity a on a.pid = s.active_pid
        where slot_name = $1::text and coalesce(wait_event_type, '') not in ('Client', 'Activity', 'Lock')";
    Ok(server.client.execute(busy, &[&server.config.id]).await.map_err(failure)? > 0)
}

/// The comment that starts the statements of a source's copies.
pub(super) fn tag(id: &str) -> String {
    format!("/* {id} */")
}

pub(super) async fn health(server: &Server) -> Result<Health> {
    let usage = format!(
        "select (select (pg_current_wal_lsn() - min(restart_lsn))::int8 from {OWN_SLOTS}),
            (select min(pid) from pg_stat_activity
             where wait_event_type = 'Lock' and (starts_with(query, $2) or pid in (select active_pid from {OWN_SLOTS})))"
    );
    let row = server.client.query_one(&usage, &[&server.config.id, &tag(&server.config.id)]).await.map_err(failure)?;
    let retained_bytes = Some(row.get::<_, Option<i64>>(0).and_then(|bytes| u64::try_from(bytes).ok()).unwrap_or(0));
    let Some(waiter) = row.get::<_, Option<i32>>(1) else { return Ok(Health { retained_bytes, waits_for: None }) };
    let waits_for = server.client.query(BLOCKER, &[&waiter]).await.map_err(failure)?.first().map(|row| {
        let what = match (row.get::<_, Option<&str>>(0), row.get::<_, Option<&str>>(1)) {
            (Some(table), _) => format!("a lock on {table}"),
            (None, Some(id)) => format!("transaction {id}"),
            (None, None) => "a lock".to_owned(),
        };
        match (row.get::<_, Option<i32>>(2), row.get::<_, Option<&str>>(3)) {
            (Some(process), database) => format!("{what} of process {process} in database {:?}", database.unwrap_or_default()),
            (None, _) => format!("{what}: see pg_prepared_xacts"),
        }
    });
    Ok(Health { retained_bytes, waits_for })
}
