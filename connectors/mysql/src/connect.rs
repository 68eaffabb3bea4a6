//! SQL sessions: TLS, session settings, errors and quoting.

use connector_api::{Connection, Failure, Result, Secret, Tls};
use mysql_async::prelude::Queryable;
use mysql_async::{ClientIdentity, Conn, Error, Opts, OptsBuilder, Row, SslOpts, Value};
use std::time::Duration;

const DEFAULT_PORT: u16 = 3306;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);
/// The protocol's limit. A binlog event can exceed the server's `max_allowed_packet`.
const MAX_PACKET_BYTES: usize = 1 << 30;
/// Access is denied to a database, a user, a table, a column or an operation.
const ACCESS_ERRORS: [u16; 5] = [1044, 1045, 1142, 1143, 1227];

/// Overrides the server's defaults that would change values, hide rows, or end a session under backpressure.
const SESSION_SETTINGS: [&str; 2] = [
    "set names utf8mb4, sql_mode = '', time_zone = '+00:00', autocommit = 1, sql_select_limit = 18446744073709551615, \
     sql_big_selects = 1, sql_quote_show_create = 1, net_write_timeout = 3600, wait_timeout = 604800",
    "set session transaction isolation level repeatable read",
];

pub(crate) fn options(connection: &Connection) -> Result<Opts> {
    let address = &connection.address;
    let (Some(user), [(host, port)]) = (&address.user, address.hosts.as_slice()) else {
        return Err(Failure::incompatible("the url needs a user and exactly one host: write mysql://USER@HOST/DATABASE"));
    };
    let options = OptsBuilder::default()
        .ip_or_hostname(host)
        .tcp_port(port.unwrap_or(DEFAULT_PORT))
        .user(Some(user))
        .pass(connection.password.as_ref().map(Secret::expose))
        .db_name(Some(&address.database).filter(|name| !name.is_empty()))
        .ssl_opts(connection.tls.as_ref().map(tls_options).transpose()?)
        // The client would otherwise move to whichever Unix socket the server names.
        .prefer_socket(false)
        .tcp_keepalive(Some(TCP_KEEPALIVE))
        .max_allowed_packet(Some(MAX_PACKET_BYTES))
        .init(SESSION_SETTINGS.to_vec());
    Ok(options.into())
}

fn tls_options(tls: &Tls) -> Result<SslOpts> {
    // Its errors name the setting that is invalid.
    tls.client_config()?;
    let bytes = |pem: &Secret| pem.expose().as_bytes().to_vec();
    let roots = match &tls.ca {
        Some(ca) => vec![bytes(ca).into()],
        None => rustls_native_certs::load_native_certs().certs.iter().map(|certificate| certificate.to_vec().into()).collect(),
    };
    let identity = tls.identity.as_ref().map(|(chain, key)| ClientIdentity::new(bytes(chain).into(), bytes(key).into()));
    Ok(SslOpts::default().with_disable_built_in_roots(true).with_root_certs(roots).with_client_identity(identity))
}

pub(crate) struct Session {
    pub conn: Conn,
    pub is_mariadb: bool,
    /// Tells apart the servers behind one address.
    pub identity: String,
}

impl Session {
    pub async fn open(options: &Opts) -> Result<Self> {
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, Conn::new(options.clone())).await;
        let conn = connected.map_err(|_| Failure::transient("MySQL did not answer in time: check the host and port"))?.map_err(failure)?;
        let mut session = Self { conn, is_mariadb: false, identity: String::new() };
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

    pub async fn row<const N: usize>(&mut self, sql: &str) -> Result<[String; N]> {
        self.rows(sql).await?.pop().ok_or_else(|| Failure::transient(format!("MySQL returned no row for: {sql}")))
    }
}

fn texts<const N: usize>(row: Row) -> [String; N] {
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
        Error::Server(error) => format!("MySQL error {}: {}", error.code, error.message),
        Error::Io(error) => format!("MySQL: {error}"),
        // The packet may hold row values.
        Error::Driver(mysql_async::DriverError::UnexpectedPacket { .. }) => "MySQL sent an unexpected packet".to_owned(),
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
