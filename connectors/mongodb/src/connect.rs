//! The MongoDB client of a connection, and the classification of its errors.

use common::connection::Address;
use connector_api::{Connection, Failure, Result, TRANSACTION_WAIT_OPTION, Tls};
use mongodb::Client;
use mongodb::error::{Error, ErrorKind};
use mongodb::options::{ClientOptions, TlsOptions};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;
use tempfile::NamedTempFile;

pub(crate) const UPDATES_OPTION: &str = "updates";
pub(crate) const CHUNK_ROWS_OPTION: &str = "chunk_rows";
const MECHANISM_OPTION: &str = "authMechanism";
/// The options that go to the client.
const CLIENT_OPTIONS: [&str; 7] =
    [MECHANISM_OPTION, "authSource", "replicaSet", "directConnection", "appName", "connectTimeoutMS", "serverSelectionTimeoutMS"];
pub(crate) const OPTIONS: &[&str] = &[
    UPDATES_OPTION,
    CHUNK_ROWS_OPTION,
    TRANSACTION_WAIT_OPTION,
    MECHANISM_OPTION,
    "authSource",
    "replicaSet",
    "directConnection",
    "appName",
    "connectTimeoutMS",
    "serverSelectionTimeoutMS",
    "tls",
    "ssl",
    "tlsAllowInvalidCertificates",
    "tlsInsecure",
    // The URLs of applications have these. They have no effect: the driver only reads, from the primary, with its own connections.
    "compressors",
    "journal",
    "maxIdleTimeMS",
    "maxPoolSize",
    "maxStalenessSeconds",
    "minPoolSize",
    "readConcernLevel",
    "readPreference",
    "readPreferenceTags",
    "retryReads",
    "retryWrites",
    "retrywrites",
    "socketTimeoutMS",
    "uuidRepresentation",
    "w",
    "waitQueueTimeoutMS",
    "wtimeoutMS",
];
/// The other mechanisms would use the credentials of the process.
const MECHANISMS: [&str; 4] = ["SCRAM-SHA-256", "SCRAM-SHA-1", "MONGODB-X509", "PLAIN"];
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

const UNAUTHORIZED: i32 = 13;
const CHANGE_STREAM_FATAL_ERROR: i32 = 280;
const CHANGE_STREAM_HISTORY_LOST: i32 = 286;
const OBJECT_TOO_LARGE: i32 = 10334;

pub(crate) async fn client(connection: &Connection) -> Result<Client> {
    if connection.address.options.get(MECHANISM_OPTION).is_some_and(|name| !MECHANISMS.contains(&name.as_str())) {
        return Err(Failure::incompatible(format!("option {MECHANISM_OPTION} must be one of {}", MECHANISMS.join(", "))));
    }
    let mut options = ClientOptions::parse(url(connection).as_str()).await.map_err(failure)?;
    options.app_name.get_or_insert_with(|| "stele".into());
    options.connect_timeout.get_or_insert(CONNECT_TIMEOUT);
    options.server_selection_timeout.get_or_insert(CONNECT_TIMEOUT);
    let mut files = Vec::new();
    let is_encrypted = connection.option::<bool>("tls")?.or(connection.option("ssl")?);
    let is_unverified =
        connection.option::<bool>("tlsAllowInvalidCertificates")? == Some(true) || connection.option("tlsInsecure")? == Some(true);
    let is_implied = connection.tls.is_some() || connection.address.scheme.ends_with("+srv") || is_unverified;
    if is_encrypted == Some(false) && is_implied {
        return Err(Failure::incompatible("the options turn TLS off, but `tls`, mongodb+srv or another option needs it: remove one"));
    } else if is_unverified && connection.tls.as_ref().is_some_and(|tls| tls.ca.is_some()) {
        return Err(Failure::incompatible("the options accept any certificate, but `tls.ca` names an authority: remove one"));
    } else if is_implied || is_encrypted == Some(true) {
        let mut tls = tls_options(&connection.tls.clone().unwrap_or_default(), &mut files)?;
        tls.allow_invalid_certificates = Some(is_unverified);
        options.tls = tls.into();
    }
    Client::with_options(options).map_err(failure)
}

fn url(Connection { address, password, .. }: &Connection) -> String {
    let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let password = password.as_ref().map(|password| format!(":{}", encode(password.expose()))).unwrap_or_default();
    let login = address.user.as_ref().map(|user| format!("{}{password}@", encode(user))).unwrap_or_default();
    let mut url = Address { database: encode(&address.database), ..address.clone() }.to_string().replacen("://", &format!("://{login}"), 1);
    let options = address.options.iter().filter(|(name, _)| CLIENT_OPTIONS.contains(&name.as_str()));
    url.extend(options.enumerate().map(|(at, (name, value))| format!("{}{name}={}", if at == 0 { '?' } else { '&' }, encode(value))));
    url
}

/// The client takes certificates only from files, which it reads when it is created. Only this user can read them.
fn tls_options(tls: &Tls, files: &mut Vec<NamedTempFile>) -> Result<TlsOptions> {
    // The client would skip invalid certificates without an error.
    tls.client_config()?;
    let mut store = |pem: &str| -> Result<PathBuf> {
        let mut file = NamedTempFile::new().map_err(|e| Failure::transient(e).context("TLS needs a writable TMPDIR"))?;
        file.write_all(pem.as_bytes())?;
        let path = file.path().to_owned();
        files.push(file);
        Ok(path)
    };
    let ca = tls.ca.as_ref().map(|ca| store(ca.expose())).transpose()?;
    let identity = tls.identity.as_ref().map(|(chain, key)| store(&format!("{}\n{}\n", chain.expose(), key.expose()))).transpose()?;
    Ok(TlsOptions::builder().ca_file_path(ca).cert_key_file_path(identity).build())
}

/// The server's own messages are left out, because they can quote documents.
pub(crate) fn failure(error: Error) -> Failure {
    match *error.kind {
        ErrorKind::Command(error) => match error.code {
            UNAUTHORIZED => Failure::transient("not authorized: connect as a user who has the role `read` on the database"),
            CHANGE_STREAM_HISTORY_LOST | CHANGE_STREAM_FATAL_ERROR => Failure::history_lost("the oplog no longer has the stored position"),
            OBJECT_TOO_LARGE => Failure::history_lost("a change event exceeds MongoDB's limit of 16 MB"),
            code => Failure::transient(format!("MongoDB has answered with error {code} ({}): see its log", error.code_name)),
        },
        ErrorKind::Authentication { message, .. } => Failure::transient(message).context("check the user, the password and authSource"),
        other => Failure::transient(other),
    }
}

pub(crate) fn malformed(_: mongodb::bson::error::Error) -> Failure {
    Failure::incompatible("the server's reply does not have the form of MongoDB's")
}
