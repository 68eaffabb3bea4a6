//! The source's server: its captured tables, and the replication slot and publication that Stele keeps there.

use super::catalog::Table;
use super::position::History;
use super::values::SESSION_SETTINGS;
use crate::connect::{Client, failure};
use connector_api::{Connection, Failure, Result, SourceConfig};
use parking_lot::Mutex;
use postgres_protocol::escape::escape_identifier;
use std::collections::VecDeque;
use std::time::Duration;
use tokio_postgres::types::PgLsn;

pub(super) const PUBLICATION_OPTION: &str = "publication";
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(50);
const RELEASE_POLLS: usize = 100;
const VISIBILITY_POLL_INTERVAL: Duration = Duration::from_millis(10);
const REMEMBERED_TRANSACTIONS: usize = 4_096;

/// Row filters and column lists exist from version 15 on, so they are read through JSON.
const PUBLISHED_TABLES: &str = "
    select format('%I.%I', t.schemaname, t.tablename) from pg_publication_tables t join pg_publication p using (pubname)
    where pubname = $1::text and p.pubinsert and p.pubupdate and p.pubdelete and p.pubtruncate and not exists (
        select from pg_publication_rel r join pg_class c on c.oid = r.prrelid
        where r.prpubid = p.oid and c.relname = t.tablename and coalesce(to_json(r) ->> 'prqual', to_json(r) ->> 'prattrs') is not null)";

const PUBLICATION_VERSION: &str = "
    select p.xmin::text::oid, (select coalesce(max(r.oid), 0) from pg_publication_rel r where r.prpubid = p.oid and r.prrelid = any($2))
    from pg_publication p where pubname = $1::text";

pub(super) struct Server {
    pub config: SourceConfig,
    pub client: Client,
    pub publication: String,
    /// The IDs of the last streamed transactions.
    streamed: Mutex<VecDeque<u32>>,
}

/// A connection whose values have the text that the decoder expects.
pub(super) async fn session(connection: &Connection) -> Result<Client> {
    let client = Client::connect(connection).await?;
    // The planner overestimates the catalog queries, and would spend a second on compiling them.
    client.run(&format!("{SESSION_SETTINGS}; set jit = off")).await?;
    Ok(client)
}

impl Server {
    pub async fn connect(config: SourceConfig) -> Result<Self> {
        let publication = config.connection.option(PUBLICATION_OPTION)?.unwrap_or_else(|| config.id.clone());
        Ok(Self { client: session(&config.connection).await?, publication, config, streamed: Mutex::default() })
    }

    pub fn record_streamed(&self, transaction: u32) {
        let mut streamed = self.streamed.lock();
        streamed.truncate(REMEMBERED_TRANSACTIONS - 1);
        streamed.push_front(transaction);
    }

    /// A transaction is streamed before queries see it, above all while it waits for a synchronous standby.
    pub async fn wait_until_streamed_is_visible(&self) -> Result<()> {
        let running = "select from pg_locks where granted and mode = 'ExclusiveLock' and transactionid::text::oid = any($1)";
        let streamed = Vec::from(self.streamed.lock().clone());
        while self.client.execute(running, &[&streamed]).await.map_err(failure)? > 0 {
            tokio::time::sleep(VISIBILITY_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Whether Stele creates, changes and drops the publication.
    pub fn owns_publication(&self) -> bool {
        self.publication == self.config.id
    }

    /// The captured tables, in the order of the source file.
    pub async fn tables(&self) -> Result<Vec<Table>> {
        let names: Vec<_> = self.config.tables.iter().map(|table| table.name.as_str()).collect();
        let mut found = Table::list(&self.client, Some(&names)).await?;
        let take = |name: &str| match found.iter().position(|table| table.is_named(name)) {
            Some(at) => Ok(found.swap_remove(at)),
            None => Err(Failure::incompatible(format!(
                "table '{name}' does not exist, or is listed under two names: `stele source discover` lists the tables"
            ))),
        };
        names.into_iter().map(take).collect()
    }

    /// The quoted names of the tables of which the publication sends every change.
    pub async fn published(&self) -> Result<Vec<String>> {
        Ok(self.client.query(PUBLISHED_TABLES, &[&self.publication]).await.map_err(failure)?.iter().map(|row| row.get(0)).collect())
    }

    /// Starts over with an empty publication and no slot. A slot cannot decode WAL from before its publication.
    pub async fn reset(&self) -> Result<()> {
        self.teardown().await?;
        self.manage_publication("create publication", "with (publish_via_partition_root = true)").await
    }

    pub async fn publish(&self, tables: &[&Table]) -> Result<()> {
        if self.client.execute("select from pg_publication where pubname = $1::text", &[&self.publication]).await.map_err(failure)? == 0 {
            return Err(Failure::history_lost(format!("the publication {} was dropped", self.publication)));
        }
        let published = self.published().await?;
        for table in tables.iter().filter(|table| !published.contains(&table.quoted)) {
            self.manage_publication("alter publication", &format!("add table {}", table.own_rows())).await?;
        }
        Ok(())
    }

    /// Removes other tables from the publication, and fails if it lacks one of these.
    pub async fn verify_publication(&self, tables: &[Table]) -> Result<()> {
        let published = self.published().await?;
        if let Some(Table { name, .. }) = tables.iter().find(|table| !published.contains(&table.quoted)) {
            // A dropped or renamed table is not lost history.
            self.tables().await?;
            return Err(Failure::history_lost(format!("the publication {} no longer has all changes of {name}", self.publication)));
        }
        for other in published.iter().filter(|name| tables.iter().all(|table| table.quoted != **name)) {
            self.manage_publication("alter publication", &format!("drop table only {other}")).await?;
        }
        Ok(())
    }

    /// The present history of these tables on the server with this identity.
    pub async fn history(&self, identity: &str, tables: &[Table]) -> Result<History> {
        let oids: Vec<_> = tables.iter().map(|table| table.oid).collect();
        let row = self.client.query_one(PUBLICATION_VERSION, &[&self.publication, &oids]).await.map_err(failure)?;
        Ok(History { server: identity.to_owned(), settings: row.get(0), newest_member: row.get(1) })
    }

    /// Fails if the publication may have omitted changes of these tables since `then`.
    pub async fn verify_history(&self, then: &History, tables: &[Table]) -> Result<()> {
        let now = self.history(&then.server, tables).await?;
        if now.settings != then.settings || now.newest_member > then.newest_member {
            return Err(Failure::history_lost(format!("the publication {} was changed", self.publication)));
        }
        Ok(())
    }

    async fn manage_publication(&self, command: &str, clause: &str) -> Result<()> {
        if self.owns_publication() {
            self.client.run(&format!("{command} {} {clause}", escape_identifier(&self.publication))).await?;
        }
        Ok(())
    }

    /// Fails unless the slot can stream from `lsn`. PostgreSQL would silently start at the confirmed position if that is later.
    pub async fn verify_slot(&self, lsn: PgLsn) -> Result<()> {
        let usable = "select from pg_replication_slots where slot_name = $1::text and database = current_database()
            and wal_status <> 'lost' and confirmed_flush_lsn <= $2 and $2 <= pg_current_wal_insert_lsn()";
        match self.client.execute(usable, &[&self.config.id, &lsn]).await.map_err(failure)? {
            0 => Err(Failure::history_lost(format!("the replication slot {} is gone, or lacks the WAL from {lsn}", self.config.id))),
            _ => Ok(()),
        }
    }

    /// Ends the connection of a fenced instance, which would hold the slot until `wal_sender_timeout`.
    pub async fn release_slot(&self) -> Result<()> {
        let terminate = "select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = $1::text and active";
        for _ in 0..RELEASE_POLLS {
            if self.client.execute(terminate, &[&self.config.id]).await.map_err(failure)? == 0 {
                return Ok(());
            }
            tokio::time::sleep(RELEASE_POLL_INTERVAL).await;
        }
        Err(Failure::transient(format!("another connection still uses the replication slot {}", self.config.id)))
    }

    pub async fn teardown(&self) -> Result<()> {
        self.release_slot().await?;
        let drop_slot = "select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $1::text";
        self.client.execute(drop_slot, &[&self.config.id]).await.map_err(failure)?;
        self.manage_publication("drop publication if exists", "").await
    }
}
