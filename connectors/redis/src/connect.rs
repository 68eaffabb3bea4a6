//! The connection to one Redis server. It never reconnects, because a restarted server may have lost writes.

use common::connection::Address;
use connector_api::{Connection, Failure, Result, Secret};
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Client, ClientTlsConfig, ConnectionAddr, IntoConnectionInfo, RedisConnectionInfo, RedisError, RedisResult,
    TlsCertificates,
};
use std::time::Duration;

const DEFAULT_PORT: u16 = 6379;
const TIMEOUT: Duration = Duration::from_secs(30);

pub struct Server {
    host: String,
    port: u16,
    database: u16,
}

impl Server {
    pub fn of(address: &Address) -> Result<Self, String> {
        let [(host, port)] = address.hosts.as_slice() else { return Err("a redis url has one host: name only the primary".into()) };
        let database = match address.database.as_str() {
            "" => 0,
            text => text.parse().map_err(|_| format!("'{text}' is not a database number: write redis://HOST:6379/0"))?,
        };
        Ok(Self { host: host.clone(), port: port.unwrap_or(DEFAULT_PORT), database })
    }
}

pub async fn open(connection: &Connection) -> Result<MultiplexedConnection> {
    let cannot_connect = |error: RedisError| failure(error).context(format!("cannot connect to {}", connection.address));
    let client = client(Server::of(&connection.address).map_err(Failure::incompatible)?, connection).map_err(cannot_connect)?;
    let config = AsyncConnectionConfig::new().set_connection_timeout(Some(TIMEOUT)).set_response_timeout(Some(TIMEOUT));
    let mut redis = client.get_multiplexed_async_connection_with_config(&config).await.map_err(cannot_connect)?;
    // The user need not have the permission for INFO.
    let memory: String = redis::cmd("INFO").arg("memory").query_async(&mut redis).await.unwrap_or_default();
    if memory.contains("maxmemory_policy:allkeys") {
        tracing::warn!(url = %connection.address, "Redis may evict exported rows: set maxmemory-policy to noeviction or volatile-lru");
    }
    Ok(redis)
}

fn client(Server { host, port, database }: Server, connection: &Connection) -> RedisResult<Client> {
    let mut login = RedisConnectionInfo::default().set_db(database.into());
    if let Some(user) = &connection.address.user {
        // The client logs in only if it has a password, and a `nopass` user accepts any.
        login = login.set_username(user).set_password("");
    }
    if let Some(password) = &connection.password {
        login = login.set_password(password.expose());
    }
    let Some(tls) = &connection.tls else {
        return Client::open(ConnectionAddr::Tcp(host, port).into_connection_info()?.set_redis_settings(login));
    };
    let pem = |secret: &Secret| secret.expose().as_bytes().to_vec();
    let client_tls = tls.identity.as_ref().map(|(chain, key)| ClientTlsConfig { client_cert: pem(chain), client_key: pem(key) });
    let info = ConnectionAddr::TcpTls { host, port, insecure: false, tls_params: None }.into_connection_info()?;
    Client::build_with_tls(info.set_redis_settings(login), TlsCertificates { client_tls, root_cert: tls.ca.as_ref().map(pem) })
}

pub fn failure(error: RedisError) -> Failure {
    match error.code() {
        Some("MOVED" | "CROSSSLOT" | "CLUSTERDOWN") => {
            Failure::incompatible("Redis Cluster is not supported: use a server without cluster mode")
        }
        // The server's message can quote the key of a row.
        Some("NOPERM") => Failure::transient("the Redis user lacks a permission: see ACL LOG on the server"),
        _ => Failure::transient(error),
    }
}
