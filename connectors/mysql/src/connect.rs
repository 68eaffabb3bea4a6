//! SQL sessions: their settings, errors and quoting.

use crate::options::Endpoint;
use connector_api::{Failure, Result};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, DriverError, Error, Row, Value};

pub(crate) const LOCK_WAIT_TIMEOUT: u16 = 1205;
pub(crate) const NO_SUCH_TABLE: u16 = 1146;
const SKIPPED_FOR_DDL: u16 = 1684;
const LOCKED: &str = "another session has locked the table, as LOCK TABLES and DDL do: SHOW PROCESSLIST lists the sessions";
/// Access is denied to a database, a user, a table, a column or an operation.
const ACCESS_ERRORS: [u16; 5] = [1044, 1045, 1142, 1143, 1227];

/// Overrides the server's defaults that would change values, hide rows, wait for a lock for days, or end a session under backpressure.
const SESSION_SETTINGS: [&str; 2] = [
    "set names utf8mb4, sql_mode = '', time_zone = '+00:00', autocommit = 1, sql_select_limit = 18446744073709551615, \
     sql_big_selects = 1, sql_quote_show_create = 1, net_write_timeout = 3600, wait_timeout = 604800, lock_wait_timeout = 5",
    "set session transaction isolation level repeatable read",
];

async fn connect(endpoint: &Endpoint) -> Result<Conn, Error> {
    match (Conn::new(endpoint.options.clone()).await, &endpoint.unencrypted) {
        (Err(Error::Driver(DriverError::NoClientSslFlagFromServer)), Some(options)) => Conn::new(options.clone()).await,
        (outcome, _) => outcome,
    }
}

pub(crate) struct Session {
    pub conn: Conn,
    pub is_mariadb: bool,
    /// Tells apart the servers behind one address.
    pub identity: String,
}

impl Session {
    pub async fn open(endpoint: &Endpoint) -> Result<Self> {
        let connected = tokio::time::timeout(endpoint.timeout, connect(endpoint)).await;
        let conn = connected.map_err(|_| Failure::transient("MySQL did not answer in time: check the host and port"))?.map_err(failure)?;
        let mut session = Self { conn, is_mariadb: false, identity: String::new() };
        for setting in SESSION_SETTINGS {
            session.run(setting).await?;
        }
        let [version, identity] = session.row("select version(), concat(@@hostname, '/', @@global.server_id)").await?;
        (session.is_mariadb, session.identity) = (version.contains("MariaDB"), identity);
        session.run(if session.is_mariadb { "set max_statement_time = 0" } else { "set max_execution_time = 0" }).await?;
        Ok(session)
    }

    pub async fn run(&mut self, sql: &str) -> Result<()> {
        self.conn.query_drop(sql).await.map_err(failure)
    }

    /// The first `N` columns of each row, as text. Null is the empty string.
    pub async fn rows<const N: usize>(&mut self, sql: &str) -> Result<Vec<[String; N]>> {
        self.conn.query_map(sql, texts).await.map_err(failure)
    }

    /// Like [`Self::rows`], but `None` if the user lacks a privilege.
    pub async fn rows_if_allowed<const N: usize>(&mut self, sql: &str) -> Result<Option<Vec<[String; N]>>> {
        if_allowed(self.conn.query_map(sql, texts).await)
    }

    /// Like [`Self::rows`], for a view of `information_schema`. MariaDB leaves a locked table out of these, with only a warning.
    pub async fn catalog_rows<const N: usize>(&mut self, sql: &str) -> Result<Vec<[String; N]>> {
        let rows = self.rows(sql).await?;
        if self.is_mariadb && self.conn.get_warnings() > 0 {
            let is_lock = |[_, code]: &[String; 2]| code.parse().is_ok_and(|code| [LOCK_WAIT_TIMEOUT, SKIPPED_FOR_DDL].contains(&code));
            if self.rows("show warnings").await?.iter().any(is_lock) {
                return Err(Failure::transient(LOCKED));
            }
        }
        Ok(rows)
    }

    /// The user and the host of the account, each as a literal.
    pub async fn account(&mut self) -> Result<String> {
        let [account] = self.row("select current_user()").await?;
        let (user, host) = account.rsplit_once('@').unwrap_or((&account, "%"));
        Ok(format!("{}@{}", literal(user), literal(host)))
    }

    pub async fn row<const N: usize>(&mut self, sql: &str) -> Result<[String; N]> {
        self.rows(sql).await?.pop().ok_or_else(|| Failure::transient(format!("MySQL returned no row for: {sql}")))
    }
}

pub(crate) fn texts<const N: usize>(row: Row) -> [String; N] {
    std::array::from_fn(|at| match row.as_ref(at) {
        Some(Value::Bytes(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
        _ => String::new(),
    })
}

pub(crate) fn if_allowed<T>(result: Result<T, Error>) -> Result<Option<T>> {
    match result {
        Err(Error::Server(error)) if ACCESS_ERRORS.contains(&error.code) => Ok(None),
        other => other.map(Some).map_err(failure),
    }
}

pub(crate) fn failure(error: Error) -> Failure {
    Failure::transient(match error {
        Error::Server(error) if error.code == LOCK_WAIT_TIMEOUT => LOCKED.to_owned(),
        Error::Server(error) => format!("MySQL error {}: {}", error.code, error.message),
        Error::Io(error) => format!("MySQL: {error}"),
        Error::Driver(DriverError::NoClientSslFlagFromServer) => "the server offers no TLS: give it a certificate".to_owned(),
        // The packet may hold row values.
        Error::Driver(DriverError::UnexpectedPacket { .. }) => "MySQL sent an unexpected packet".to_owned(),
        other => format!("MySQL: {other}"),
    })
}

pub(crate) fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// A string literal, under the session's character set and SQL mode.
pub(crate) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}
