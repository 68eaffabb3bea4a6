//! The source's server: its settings, sessions and captured tables.

use crate::catalog::{Table, TableName};
use crate::connect::{self, Session};
use connector_api::{Failure, Result, SourceConfig};
use mysql_async::Opts;
use std::collections::BTreeMap;
use std::num::{NonZeroU32, NonZeroU64};
use tokio::sync::Mutex;

const CHUNK_ROWS_OPTION: &str = "chunk_rows";
const SERVER_ID_OPTION: &str = "server_id";
pub(crate) const OPTIONS: &[&str] = &[CHUNK_ROWS_OPTION, SERVER_ID_OPTION];
const DEFAULT_CHUNK_ROWS: u64 = 200_000;

pub(crate) struct Server {
    pub config: SourceConfig,
    pub chunk_rows: u64,
    replica_id: Option<NonZeroU32>,
    options: Opts,
    identity: String,
    variables: BTreeMap<String, String>,
    /// The session for catalog queries. It is taken out while in use, so that a cancelled query closes it.
    idle: Mutex<Option<Session>>,
}

impl Server {
    pub async fn connect(config: SourceConfig) -> Result<Self> {
        let chunk_rows = config.connection.option(CHUNK_ROWS_OPTION)?.map_or(DEFAULT_CHUNK_ROWS, NonZeroU64::get);
        let (replica_id, options) = (config.connection.option(SERVER_ID_OPTION)?, connect::options(&config.connection)?);
        let mut session = Session::open(&options).await?;
        let variables = session.rows("show global variables").await?.into_iter().map(|[name, value]| (name, value)).collect();
        Ok(Self { config, chunk_rows, replica_id, options, variables, identity: session.identity.clone(), idle: Mutex::new(Some(session)) })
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
        let session = Session::open(&self.options).await?;
        if session.identity != self.identity {
            let (old, new) = (&self.identity, &session.identity);
            return Err(Failure::transient(format!("the address led to the servers {old} and {new}: do not use a load balancer")));
        }
        Ok(session)
    }

    /// The captured tables, in the order of the source file.
    pub async fn tables(&self) -> Result<Vec<Table>> {
        let mut idle = self.idle.lock().await;
        let mut session = match idle.take() {
            Some(session) => session,
            None => self.session().await?,
        };
        let mut tables: Vec<Table> = Vec::new();
        for captured in &self.config.tables {
            let name = TableName::parse(&captured.name, &self.config.connection.address.database)?;
            let Some(table) = Table::load(&mut session, &name, &captured.excluded).await? else {
                let remedy = "GRANT SELECT on it, or correct `from`; `stele source discover` lists the tables";
                return Err(Failure::incompatible(format!("table '{name}' does not exist, or the user cannot see it: {remedy}")));
            };
            if tables.iter().any(|other| other.name == table.name) {
                return Err(Failure::incompatible(format!("table '{name}' is listed under two names: remove one")));
            }
            tables.push(table);
        }
        *idle = Some(session);
        Ok(tables)
    }
}
