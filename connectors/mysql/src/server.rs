//! The source's server: its settings, sessions and captured tables.

use crate::catalog::{Table, TableName};
use crate::catalog_cache::CatalogCache;
use crate::connect::Session;
use crate::options::{self, Endpoint};
use connector_api::{Failure, Result, SourceConfig};
use std::collections::BTreeMap;
use std::num::{NonZeroU32, NonZeroU64};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::sync::Mutex;
use tokio::time::Instant;

const CATALOG_SETTINGS: &str = "set lock_wait_timeout = 1";
const DEFAULT_CHUNK_ROWS: u64 = 200_000;

pub(crate) struct Server {
    pub config: SourceConfig,
    pub chunk_rows: u64,
    replica_id: Option<NonZeroU32>,
    pub cache: CatalogCache,
    /// Whether a stream has verified the stored positions. A restart of the server ends `idle`, and with it this connection.
    pub is_verified: AtomicBool,
    endpoint: Endpoint,
    identity: String,
    variables: BTreeMap<String, String>,
    /// The session for catalog queries. It is taken out while in use, so that a cancelled query closes it.
    idle: Mutex<Option<Session>>,
}

impl Server {
    pub async fn connect(config: SourceConfig) -> Result<Self> {
        let chunk_rows = config.connection.option(options::CHUNK_ROWS)?.map_or(DEFAULT_CHUNK_ROWS, NonZeroU64::get);
        let (replica_id, endpoint) = (config.connection.option(options::SERVER_ID)?, Endpoint::of(&config.connection)?);
        let mut session = Session::open(&endpoint).await?;
        session.run(CATALOG_SETTINGS).await?;
        let variables = session.rows("show global variables").await?.into_iter().map(|[name, value]| (name, value)).collect();
        let (cache, identity) = (CatalogCache::new(config.tables.len()), session.identity.clone());
        Ok(Self {
            config,
            chunk_rows,
            replica_id,
            cache,
            is_verified: AtomicBool::new(false),
            endpoint,
            variables,
            identity,
            idle: Mutex::new(Some(session)),
        })
    }

    /// A global variable at the time of the connection. It is empty if the server has no such variable.
    pub fn variable(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }

    /// The server disconnects a replica when another one has its ID. With a random ID, a fenced instance cannot disturb its successor.
    pub fn replica_id(&self) -> u32 {
        self.replica_id.map_or_else(|| rand::random_range(1 << 30..1 << 31), NonZeroU32::get)
    }

    pub async fn session(&self) -> Result<Session> {
        let session = Session::open(&self.endpoint).await?;
        if session.identity != self.identity {
            let (old, new) = (&self.identity, &session.identity);
            return Err(Failure::transient(format!("the address led to the servers {old} and {new}: do not use a load balancer")));
        }
        Ok(session)
    }

    pub async fn catalog_session(&self) -> Result<Session> {
        let mut session = self.session().await?;
        session.run(CATALOG_SETTINGS).await?;
        Ok(session)
    }

    /// The name of a captured table, as the source file spells it.
    pub fn name(&self, index: usize) -> Result<TableName> {
        TableName::parse(&self.config.tables[index].name, &self.config.connection.address.database)
    }

    /// Reads the present definition of a captured table. The inner failure concerns only that table.
    pub async fn table(&self, index: usize) -> Result<Result<Arc<Table>>> {
        let mut idle = self.idle.lock().await;
        let mut session = match idle.take() {
            Some(session) => session,
            None => self.catalog_session().await?,
        };
        let (read_at, table) = (Instant::now(), self.load(&mut session, index).await);
        match &table {
            Ok(table) => self.cache.put(index, read_at, table.clone()),
            Err(_) => {
                self.cache.invalidate([index]);
                session.run("do 0").await?;
            }
        }
        *idle = Some(session);
        Ok(table)
    }

    async fn load(&self, session: &mut Session, index: usize) -> Result<Arc<Table>> {
        let name = self.name(index)?;
        let Some(table) = Table::load(session, &name, &self.config.tables[index].excluded).await? else {
            let remedy = "GRANT SELECT on it, or correct `from`; `stele source discover` lists the tables";
            return Err(Failure::incompatible(format!("table '{name}' does not exist, or the user cannot see it: {remedy}")));
        };
        Ok(Arc::new(table))
    }

    /// The captured tables in the order of the source file, from the cache if possible.
    pub async fn tables(&self) -> Result<Vec<Result<Arc<Table>>>> {
        let mut tables: Vec<Result<Arc<Table>>> = Vec::new();
        for index in 0..self.config.tables.len() {
            let table = match self.cache.get(index) {
                Some(table) => Ok(table),
                None => self.table(index).await?,
            };
            let table = table.and_then(|table| match tables.iter().flatten().any(|other| other.name == table.name) {
                true => Err(Failure::incompatible(format!("table '{}' is listed under two names: remove one", table.name))),
                false => Ok(table),
            });
            tables.push(table);
        }
        Ok(tables)
    }
}
