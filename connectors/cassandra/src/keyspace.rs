//! A session for one keyspace.

use crate::options::Options;
use connector_api::{Connection, Failure, Result, Tls};
use openssl::error::ErrorStack;
use openssl::pkey::PKey;
use openssl::ssl::{SslConnector, SslConnectorBuilder, SslMethod};
use openssl::x509::X509;
use openssl::x509::store::X509StoreBuilder;
use scylla::client::execution_profile::ExecutionProfile;
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::deserialize::row::DeserializeRow;
use scylla::frame::types::{Consistency, SerialConsistency};
use scylla::response::query_result::QueryResult;
use scylla::serialize::row::SerializeRow;
use scylla::statement::prepared::PreparedStatement;
use std::time::Duration;

const DEFAULT_PORT: u16 = 9042;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Keyspace {
    pub session: Session,
    name: String,
}

/// A column of an existing table.
pub struct Column {
    pub name: String,
    /// `partition_key`, `clustering`, `static` or `regular`.
    pub kind: String,
    pub type_name: String,
}

impl Keyspace {
    pub async fn connect(connection: &Connection, options: &Options) -> Result<Self> {
        let address = &connection.address;
        let mut builder = SessionBuilder::new().known_nodes(address.hosts.iter().map(node)).connection_timeout(CONNECT_TIMEOUT);
        let mut profile = ExecutionProfile::builder().consistency(Consistency::Quorum).serial_consistency(Some(SerialConsistency::Serial));
        if let Some(datacenter) = &options.datacenter {
            builder = builder.prefer_datacenter(datacenter.clone());
            profile = profile.consistency(Consistency::LocalQuorum).serial_consistency(Some(SerialConsistency::LocalSerial));
        }
        if let Some(password) = &connection.password {
            let missing = || Failure::incompatible(format!("the password has no user: write {}://USER@HOST/KEYSPACE", address.scheme));
            builder = builder.user(address.user.clone().ok_or_else(missing)?, password.expose());
        }
        if let Some(tls) = &connection.tls {
            let context = tls_context(tls, &tls.trusted()?);
            builder =
                builder.tls_context(Some(context.map_err(|e| Failure::transient(e).context("tls.ca, tls.cert or tls.key is invalid"))?));
        }
        builder = builder.keyspaces_to_fetch([address.database.clone()]).default_execution_profile_handle(profile.build().into_handle());
        let session = Box::pin(builder.build()).await.map_err(|e| Failure::transient(e).context(format!("cannot connect to {address}")))?;
        Ok(Self { session, name: address.database.clone() })
    }

    /// The name of a table in a statement.
    pub fn qualify(&self, table: &str) -> String {
        format!("{}.{}", quote(&self.name), quote(table))
    }

    pub async fn query(&self, cql: &str, values: &[&str]) -> Result<QueryResult> {
        Box::pin(self.session.query_unpaged(cql, values)).await.map_err(Failure::transient)
    }

    pub async fn prepare(&self, cql: String) -> Result<PreparedStatement> {
        Box::pin(self.session.prepare(cql)).await.map_err(Failure::transient)
    }

    pub async fn execute(&self, statement: &PreparedStatement, values: impl SerializeRow) -> Result<QueryResult> {
        Box::pin(self.session.execute_unpaged(statement, values)).await.map_err(Failure::transient)
    }

    pub async fn create_if_missing(&self, replication_factor: Option<usize>) -> Result<()> {
        let name = self.name.as_str();
        let found = self.query("SELECT keyspace_name FROM system_schema.keyspaces WHERE keyspace_name = ?", &[name]).await?;
        if !rows::<(String,)>(found)?.is_empty() {
            return Ok(());
        }
        let Some(factor) = replication_factor else {
            return Err(Failure::transient(format!("the keyspace {name} does not exist: create it, or set the option replication_factor")));
        };
        let replication = format!("{{'class': 'NetworkTopologyStrategy', 'replication_factor': {factor}}}");
        self.query(&format!("CREATE KEYSPACE IF NOT EXISTS {} WITH replication = {replication}", quote(name)), &[]).await.map(drop)
    }

    /// The columns of a table. A missing table has none.
    pub async fn columns(&self, table: &str) -> Result<Vec<Column>> {
        let cql = "SELECT column_name, kind, type FROM system_schema.columns WHERE keyspace_name = ? AND table_name = ?";
        let found: Vec<(String, String, String)> = rows(self.query(cql, &[self.name.as_str(), table]).await?)?;
        Ok(found.into_iter().map(|(name, kind, type_name)| Column { name, kind, type_name }).collect())
    }

    pub async fn is_empty(&self, table: &str) -> Result<bool> {
        let found = self.query(&format!("SELECT * FROM {} LIMIT 1", self.qualify(table)), &[]).await?;
        Ok(found.into_rows_result().map_err(Failure::transient)?.rows_num() == 0)
    }
}

pub fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub fn rows<R: for<'frame> DeserializeRow<'frame, 'frame>>(result: QueryResult) -> Result<Vec<R>> {
    let result = result.into_rows_result().map_err(Failure::transient)?;
    result.rows::<R>().map_err(Failure::transient)?.map(|row| row.map_err(Failure::transient)).collect()
}

fn node((host, port): &(String, Option<u16>)) -> String {
    let port = port.unwrap_or(DEFAULT_PORT);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// The driver checks each node's certificate against the node's IP address.
fn tls_context(tls: &Tls, trusted: &[impl AsRef<[u8]>]) -> Result<SslConnectorBuilder, ErrorStack> {
    let mut builder = SslConnector::builder(SslMethod::tls_client())?;
    let mut roots = X509StoreBuilder::new()?;
    for certificate in trusted {
        roots.add_cert(X509::from_der(certificate.as_ref())?)?;
    }
    builder.set_cert_store(roots.build());
    if let Some((chain, key)) = &tls.identity {
        let leaf = X509::from_pem(chain.expose().as_bytes())?;
        builder.set_certificate(&leaf)?;
        for issuer in X509::stack_from_pem(chain.expose().as_bytes())?.into_iter().skip(1) {
            builder.add_extra_chain_cert(issuer)?;
        }
        // Without a passphrase, OpenSSL would prompt for that of an encrypted key.
        let key = PKey::private_key_from_pem_passphrase(key.expose().as_bytes(), b"")?;
        builder.set_private_key(&key)?;
    }
    Ok(builder)
}
