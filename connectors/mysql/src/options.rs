//! Connection options: Stele's own, and those of MySQL's and MariaDB's clients. They go in, and the client's settings come out.

use connector_api::{Connection, Failure, Result, Secret, Tls};
use mysql_async::{ClientIdentity, Opts, OptsBuilder, SslOpts};
use std::time::Duration;

pub(crate) const CHUNK_ROWS: &str = "chunk_rows";
pub(crate) const SERVER_ID: &str = "server_id";
pub(crate) const IGNORE_STATEMENTS_ON: &str = "ignore_statements_on";
pub(crate) const ALL: &[&str] = &[
    CHUNK_ROWS,
    SERVER_ID,
    IGNORE_STATEMENTS_ON,
    "ssl-mode",
    "ssl_mode",
    "sslMode",
    "sslmode",
    "ssl",
    "tls",
    "useSSL",
    "connect-timeout",
    "connect_timeout",
    "connectTimeout",
    // The URLs of applications have these. They have no effect, because the driver sets up its own sessions.
    "allowPublicKeyRetrieval",
    "autoReconnect",
    "characterEncoding",
    "charset",
    "collation",
    "connectionTimeZone",
    "default-character-set",
    "get-server-public-key",
    "loc",
    "parseTime",
    "reconnect",
    "serverTimezone",
    "useUnicode",
];
/// The names that clients have for the TLS mode.
const MODE_OPTIONS: [&str; 7] = ["ssl-mode", "ssl_mode", "sslMode", "sslmode", "ssl", "tls", "useSSL"];

const DEFAULT_PORT: u16 = 3306;
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);
/// The protocol's limit. A binlog event can exceed the server's `max_allowed_packet`.
const MAX_PACKET_BYTES: usize = 1 << 30;
/// `mysql_async` skips the check of the host name only if rustls's error has the text `NotValidForName`. That error quotes the expected
/// name, and comes after the chain was verified.
const UNCHECKED_HOST_NAME: &str = "NotValidForName.invalid";

/// MySQL's `--ssl-mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TlsMode {
    Disabled,
    Preferred,
    Required,
    VerifyCa,
    VerifyIdentity,
}

impl TlsMode {
    fn parse(option: &str, value: &str) -> Result<Self> {
        Ok(match value.to_ascii_lowercase().replace('-', "_").as_str() {
            "disabled" | "disable" | "false" | "0" => Self::Disabled,
            "preferred" | "prefer" => Self::Preferred,
            "required" | "require" | "trust" | "skip_verify" => Self::Required,
            // Connector/J reads it so. The other clients verify the server if TLS is just switched on.
            "true" if option == "useSSL" => Self::Required,
            "verify_ca" => Self::VerifyCa,
            "verify_identity" | "verify_full" | "true" | "1" => Self::VerifyIdentity,
            _ => {
                let modes = "DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY";
                return Err(Failure::incompatible(format!("option {option} is '{value}': write ssl-mode={modes}")));
            }
        })
    }

    fn of(connection: &Connection) -> Result<Self> {
        let mut given = MODE_OPTIONS.iter().filter_map(|name| Some((*name, connection.address.options.get(*name)?)));
        let Some((option, value)) = given.next() else {
            return Ok(if connection.tls.is_some() { Self::VerifyIdentity } else { Self::Disabled });
        };
        let mode = Self::parse(option, value)?;
        for (other, value) in given {
            if Self::parse(other, value)? != mode {
                return Err(Failure::incompatible(format!("the options {option} and {other} name different TLS modes: remove one")));
            }
        }
        match (mode, &connection.tls) {
            (Self::Disabled | Self::Preferred, Some(_)) => {
                Err(Failure::incompatible(format!("option {option} is '{value}', but `tls` requires TLS: remove one of them")))
            }
            (Self::Required, Some(Tls { ca: Some(_), .. })) => Ok(Self::VerifyCa),
            (Self::Required, Some(_)) => Ok(Self::VerifyIdentity),
            _ => Ok(mode),
        }
    }
}

/// How to open a session.
pub(crate) struct Endpoint {
    pub options: Opts,
    /// The options for a server that offers no TLS, if that is allowed.
    pub unencrypted: Option<Opts>,
    pub timeout: Duration,
}

impl Endpoint {
    pub fn of(connection: &Connection) -> Result<Self> {
        let (address, mode) = (&connection.address, TlsMode::of(connection)?);
        let (Some(user), [(host, port)]) = (&address.user, address.hosts.as_slice()) else {
            return Err(Failure::incompatible("the url needs a user and exactly one host: write mysql://USER@HOST/DATABASE"));
        };
        let plain = OptsBuilder::default()
            .ip_or_hostname(host)
            .tcp_port(port.unwrap_or(DEFAULT_PORT))
            .user(Some(user))
            .pass(connection.password.as_ref().map(Secret::expose))
            .db_name(Some(&address.database).filter(|name| !name.is_empty()))
            // The client would otherwise move to whichever Unix socket the server names.
            .prefer_socket(false)
            .tcp_keepalive(Some(TCP_KEEPALIVE))
            .max_allowed_packet(Some(MAX_PACKET_BYTES));
        let tls = (mode != TlsMode::Disabled).then(|| tls_options(&connection.tls.clone().unwrap_or_default(), mode)).transpose()?;
        Ok(Self {
            unencrypted: (mode == TlsMode::Preferred).then(|| plain.clone().into()),
            options: plain.ssl_opts(tls).into(),
            timeout: connect_timeout(connection)?,
        })
    }
}

fn connect_timeout(connection: &Connection) -> Result<Duration> {
    let seconds = connection.option::<u32>("connect-timeout")?.or(connection.option("connect_timeout")?);
    let millis = seconds.map(|seconds| u64::from(seconds) * 1000).or(connection.option::<u32>("connectTimeout")?.map(u64::from));
    Ok(millis.filter(|millis| *millis > 0).map_or(DEFAULT_CONNECT_TIMEOUT, Duration::from_millis))
}

fn tls_options(tls: &Tls, mode: TlsMode) -> Result<SslOpts> {
    // Its errors name the setting that is invalid.
    tls.client_config()?;
    let bytes = |pem: &Secret| pem.expose().as_bytes().to_vec();
    let identity = tls.identity.as_ref().map(|(chain, key)| ClientIdentity::new(bytes(chain).into(), bytes(key).into()));
    let options = SslOpts::default().with_client_identity(identity);
    let roots = match (mode, &tls.ca) {
        (TlsMode::Preferred | TlsMode::Required, _) => return Ok(options.with_danger_accept_invalid_certs(true)),
        (_, Some(ca)) => vec![bytes(ca).into()],
        // Anybody can get a certificate from the system's authorities.
        (TlsMode::VerifyCa, None) => return Err(Failure::incompatible("VERIFY_CA needs the authority: add `tls.ca`, or --tls-ca")),
        (_, None) => rustls_native_certs::load_native_certs().certs.iter().map(|certificate| certificate.to_vec().into()).collect(),
    };
    let options = options.with_disable_built_in_roots(true).with_root_certs(roots);
    Ok(match mode {
        TlsMode::VerifyCa => options.with_danger_skip_domain_validation(true).with_danger_tls_hostname_override(Some(UNCHECKED_HOST_NAME)),
        _ => options,
    })
}
