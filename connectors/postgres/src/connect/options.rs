//! The connection options of libpq, as far as they apply to a service.

use connector_api::{Connection, Failure, Result, Verification};
use std::net::IpAddr;
use std::time::Duration;
use tokio_postgres::config::ChannelBinding;

const DEFAULT_APPLICATION_NAME: &str = "stele";
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// The options of a source. An export has all but the first.
pub(crate) static NAMES: [&str; 25] = [
    "publication",
    "application_name",
    "channel_binding",
    "client_encoding",
    "connect_timeout",
    "fallback_application_name",
    "gssencmode",
    "hostaddr",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "load_balance_hosts",
    "options",
    "ssl",
    "ssl_min_protocol_version",
    "sslcert",
    "sslcompression",
    "sslkey",
    "sslmode",
    "sslnegotiation",
    "sslrootcert",
    "sslsni",
    "target_session_attrs",
    "tcp_user_timeout",
];

/// TCP keepalives. `None` is the system's default.
#[derive(Clone, Copy, Debug)]
pub(super) struct Keepalives {
    pub idle: Option<Duration>,
    pub interval: Option<Duration>,
    pub count: Option<u32>,
}

#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub application_name: String,
    /// Command-line options of the server process, such as `-c search_path=app`.
    pub server_options: Option<String>,
    pub channel_binding: ChannelBinding,
    /// The limit of one login.
    pub connect_timeout: Duration,
    /// The logins to try, in order. `None` is not encrypted.
    pub(super) encryptions: Vec<Option<Verification>>,
    pub(super) is_tls_direct: bool,
    pub(super) needs_tls13: bool,
    pub(super) sends_server_name: bool,
    /// Whether a server that accepts no writes is passed over.
    pub(super) needs_writes: bool,
    pub(super) host_address: Option<IpAddr>,
    pub(super) keepalives: Option<Keepalives>,
    pub(super) tcp_user_timeout: Option<Duration>,
}

impl Options {
    pub fn parse(connection: &Connection) -> Result<Self> {
        let choice = |name: &str, values: &[&'static str]| choice(connection, name, values);
        let positive = |name: &str| connection.option::<u32>(name).map(|number| number.filter(|number| *number > 0));
        let seconds = |name: &str| positive(name).map(|number| number.map(|number| Duration::from_secs(number.into())));
        // These change nothing: text arrives as UTF-8, only the primary is used, and neither GSSAPI nor compression is offered.
        choice("client_encoding", &["UTF8", "UTF-8", "auto"])?;
        choice("load_balance_hosts", &["disable", "random"])?;
        choice("gssencmode", &["disable", "prefer"])?;
        choice("sslcompression", &["0", "1"])?;
        let has_target = choice("target_session_attrs", &["any", "primary", "read-write"])?.is_some_and(|target| target != "any");
        let keepalives = Keepalives {
            idle: seconds("keepalives_idle")?,
            interval: seconds("keepalives_interval")?,
            count: positive("keepalives_count")?,
        };
        let name = connection.option::<String>("application_name")?.or(connection.option("fallback_application_name")?);
        let options = Self {
            application_name: name.unwrap_or_else(|| DEFAULT_APPLICATION_NAME.into()),
            server_options: connection.option("options")?,
            channel_binding: match choice("channel_binding", &["disable", "prefer", "require"])? {
                Some("require") => ChannelBinding::Require,
                Some("prefer") => ChannelBinding::Prefer,
                _ => ChannelBinding::Disable,
            },
            connect_timeout: match connection.option::<u32>("connect_timeout")? {
                None => DEFAULT_CONNECT_TIMEOUT,
                Some(0) => Duration::MAX,
                Some(seconds) => Duration::from_secs(seconds.into()),
            },
            encryptions: encryptions(connection)?,
            is_tls_direct: choice("sslnegotiation", &["postgres", "direct"])? == Some("direct"),
            needs_tls13: choice("ssl_min_protocol_version", &["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"])? == Some("TLSv1.3"),
            sends_server_name: choice("sslsni", &["0", "1"])? != Some("0"),
            needs_writes: has_target || connection.address.hosts.len() > 1,
            host_address: connection.option("hostaddr")?,
            keepalives: (choice("keepalives", &["0", "1"])? != Some("0")).then_some(keepalives),
            tcp_user_timeout: positive("tcp_user_timeout")?.map(|millis| Duration::from_millis(millis.into())),
        };
        if options.is_tls_direct && options.encryptions.contains(&None) {
            return Err(Failure::incompatible("sslnegotiation=direct needs TLS: set sslmode to require, verify-ca or verify-full"));
        }
        if options.host_address.is_some() && connection.address.hosts.len() > 1 {
            return Err(Failure::incompatible("option hostaddr needs a url with one host: remove the option or the other hosts"));
        }
        Ok(options)
    }
}

fn choice(connection: &Connection, name: &str, values: &[&'static str]) -> Result<Option<&'static str>> {
    let Some(text) = connection.address.options.get(name) else { return Ok(None) };
    let found = values.iter().find(|value| value.eq_ignore_ascii_case(text)).copied();
    found.map(Some).ok_or_else(|| Failure::incompatible(format!("option {name} is '{text}': write one of {}", values.join(", "))))
}

/// `sslmode` as in libpq. A connection that has certificates, or an empty `tls`, never falls back to less than they ask for.
fn encryptions(connection: &Connection) -> Result<Vec<Option<Verification>>> {
    let mode = choice(connection, "sslmode", &["disable", "allow", "prefer", "require", "verify-ca", "verify-full"])?;
    let wants_binding = choice(connection, "channel_binding", &["disable", "prefer", "require"])? == Some("require");
    let mode =
        mode.or((choice(connection, "ssl", &["true"])?.is_some() || (wants_binding && connection.tls.is_none())).then_some("require"));
    let trusts_system = connection.address.options.get("sslrootcert").is_some_and(|name| name == "system");
    let least = connection.tls.as_ref().map(|tls| match (&tls.ca, &tls.identity) {
        (Some(_), _) => Verification::Ca,
        (None, Some(_)) if !trusts_system => Verification::None,
        (None, _) => Verification::Full,
    });
    Ok(match (mode, least) {
        (None | Some("disable"), None) => vec![None],
        (Some("disable"), Some(_)) => return Err(Failure::incompatible("sslmode is disable, and the connection has `tls`: remove one")),
        (None | Some("verify-full"), _) => vec![Some(Verification::Full)],
        (Some("verify-ca"), None | Some(Verification::None)) => {
            return Err(Failure::incompatible("sslmode=verify-ca needs the authority's certificate: add `tls.ca`, or --tls-ca"));
        }
        (_, Some(least)) => vec![Some(least)],
        (Some("allow"), None) => vec![None, Some(Verification::None)],
        (Some("prefer"), None) => vec![Some(Verification::None), None],
        (Some(_), None) => vec![Some(Verification::None)],
    })
}
