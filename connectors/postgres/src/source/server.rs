//! The source's server: its connections, and the last reading of each captured table.

use super::catalog::{Catalog, PLANNER_SETTINGS, Reading, Wanted};
use super::values::SESSION_SETTINGS;
use super::visibility::Visibility;
use crate::connect::{Client, Endpoint, failure};
use connector_api::{Result, SourceConfig};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::Instant;
use tokio_postgres::Statement;

const PUBLICATION_OPTION: &str = "publication";
/// The stream depends on the shared connection, so that must not wait for a table.
const SHARED_SETTINGS: &str = "set lock_timeout = '200ms'";
/// For more tables, it pays to ask first whether anything can have changed.
const MAX_CHEAP_TABLES: usize = 16;
const VISIBILITY_POLL_INTERVAL: Duration = Duration::from_millis(10);
const REMEMBERED_TRANSACTIONS: usize = 4_096;

pub(super) struct Server {
    pub config: SourceConfig,
    /// It is never replaced. While it answers, the server has been neither restarted nor restored.
    pub client: Client,
    pub catalog: Catalog,
    statement: OnceCell<Statement>,
    /// Held during a read, so that no reading replaces a newer one.
    readings: tokio::sync::Mutex<Vec<Option<Reading>>>,
    /// Held while a slot is created.
    pub slot_creation: tokio::sync::Mutex<()>,
    /// Whether a stream has verified the stored positions against this server's WAL.
    pub is_verified: AtomicBool,
    /// The IDs of the last streamed transactions.
    streamed: Mutex<VecDeque<u32>>,
}

/// A connection whose values have the text that the decoder expects.
pub(super) async fn session(endpoint: &Arc<Endpoint>) -> Result<Client> {
    let client = Client::open(endpoint.clone()).await?;
    client.run(SESSION_SETTINGS).await?;
    Ok(client)
}

impl Server {
    pub async fn connect(config: SourceConfig) -> Result<Self> {
        let publication: String = config.connection.option(PUBLICATION_OPTION)?.unwrap_or_else(|| config.id.clone());
        let (client, owns_publication) = (Client::connect(&config.connection).await?, publication == config.id);
        client.run(&format!("{SESSION_SETTINGS}; {PLANNER_SETTINGS}; {SHARED_SETTINGS}")).await?;
        Ok(Self {
            catalog: Catalog::open(&client, publication, owns_publication).await?,
            client,
            statement: OnceCell::new(),
            readings: tokio::sync::Mutex::new(vec![None; config.tables.len()]),
            config,
            slot_creation: tokio::sync::Mutex::default(),
            is_verified: AtomicBool::new(false),
            streamed: Mutex::default(),
        })
    }

    pub async fn session(&self) -> Result<Client> {
        session(&self.client.endpoint).await
    }

    pub async fn statement(&self) -> Result<&Statement> {
        self.statement.get_or_try_init(|| self.catalog.prepare(&self.client)).await
    }

    pub fn wanted<'a>(&'a self, index: usize, known: Option<&'a Reading>) -> Wanted<'a> {
        let table = &self.config.tables[index];
        Wanted::named(&table.name, &table.mentioned, known)
    }

    /// Readings of the tables with these indexes. If one is `max_age` old, all are read again.
    pub async fn read(&self, indexes: &[usize], max_age: Duration) -> Result<Vec<Reading>> {
        let (statement, mut known) = (self.statement().await?, self.readings.lock().await);
        let recent = indexes.iter().map(|index| known[*index].clone().filter(|reading| reading.at.elapsed() < max_age));
        if let Some(readings) = recent.collect::<Option<Vec<_>>>() {
            return Ok(readings);
        }
        if indexes.len() > MAX_CHEAP_TABLES {
            let now = Visibility::parse(self.client.query_one("select txid_current_snapshot()::text", &[]).await.map_err(failure)?.get(0))?;
            // No transaction has ended since these readings.
            known.iter_mut().flatten().filter(|reading| *reading.visibility == now).for_each(|reading| reading.at = Instant::now());
            let current = indexes.iter().map(|index| known[*index].clone().filter(|reading| *reading.visibility == now));
            if let Some(readings) = current.collect::<Option<Vec<_>>>() {
                return Ok(readings);
            }
        }
        let wanted: Vec<_> = indexes.iter().map(|index| self.wanted(*index, known[*index].as_ref())).collect();
        let readings = self.catalog.read(&self.client, statement, &wanted).await?;
        for (index, reading) in indexes.iter().zip(&readings) {
            known[*index] = Some(reading.clone());
        }
        Ok(readings)
    }

    /// As [`Self::read`], for all tables in the order of the source file.
    pub async fn read_all(&self, max_age: Duration) -> Result<Vec<Reading>> {
        self.read(&Vec::from_iter(0..self.config.tables.len()), max_age).await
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
}
