//! The settings of librdkafka. A project file cannot set them directly, because some load libraries or read files.

use base64::Engine;
use common::value::text::BASE64;
use connector_api::{Connection, Failure, Result, Tls};
use rdkafka::ClientConfig;

pub(crate) const MECHANISM_OPTION: &str = "sasl_mechanism";
const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];
const DEFAULT_PORT: u16 = 9092;
/// The bytes that give one line of 64 characters.
const PEM_LINE_BYTES: usize = 48;

/// The settings that all clients of a connector share.
pub(crate) fn client(connection: &Connection, id: &str) -> Result<ClientConfig> {
    let Connection { address, tls, .. } = connection;
    if !address.database.is_empty() {
        return Err(Failure::incompatible("a kafka url has no path: name the topics in `tables`, or with --tables for discovery"));
    }
    let mut settings = ClientConfig::new();
    let protocol = format!("{}{}", if address.user.is_some() { "sasl_" } else { "" }, if tls.is_some() { "ssl" } else { "plaintext" });
    settings
        .set("bootstrap.servers", address.hosts.iter().map(endpoint).collect::<Vec<_>>().join(","))
        .set("client.id", id)
        .set("security.protocol", protocol)
        .set("allow.auto.create.topics", "false")
        .set("enable.metrics.push", "false")
        .set("socket.keepalive.enable", "true")
        .set("reconnect.backoff.max.ms", "1000");
    set_login(connection, &mut settings)?;
    if let Some(tls) = tls {
        settings.set("ssl.ca.pem", trusted_pem(tls)?);
    }
    if let Some((chain, key)) = tls.as_ref().and_then(|tls| tls.identity.as_ref()) {
        settings.set("ssl.certificate.pem", chain.expose()).set("ssl.key.pem", key.expose());
    }
    Ok(settings)
}

fn trusted_pem(tls: &Tls) -> Result<String> {
    let mut pem = String::new();
    for certificate in tls.trusted()? {
        pem.push_str("-----BEGIN CERTIFICATE-----\n");
        pem.extend(certificate.chunks(PEM_LINE_BYTES).map(|line| BASE64.encode(line) + "\n"));
        pem.push_str("-----END CERTIFICATE-----\n");
    }
    if pem.is_empty() {
        return Err(Failure::transient("the system has no CA certificates: install the package `ca-certificates`, or set tls.ca"));
    }
    Ok(pem)
}

fn endpoint((host, port): &(String, Option<u16>)) -> String {
    let port = port.unwrap_or(DEFAULT_PORT);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn set_login(connection: &Connection, settings: &mut ClientConfig) -> Result<()> {
    let mechanism = connection.option::<String>(MECHANISM_OPTION)?.map(|name| name.to_uppercase());
    let (user, password) = match (&connection.address.user, &connection.password) {
        (Some(user), Some(password)) => (user, password),
        (None, None) if mechanism.is_none() => return Ok(()),
        _ => return Err(Failure::incompatible("SASL needs both a user in the url and a password")),
    };
    let mechanism = mechanism.as_deref().unwrap_or(MECHANISMS[0]);
    if !MECHANISMS.contains(&mechanism) {
        return Err(Failure::incompatible(format!("option {MECHANISM_OPTION} must be one of {}", MECHANISMS.join(", "))));
    }
    settings.set("sasl.mechanism", mechanism).set("sasl.username", user).set("sasl.password", password.expose());
    Ok(())
}

/// The settings of a client that reads messages.
pub(crate) fn consumer(client: &ClientConfig) -> ClientConfig {
    let mut settings = client.clone();
    settings
        // librdkafka assigns partitions only if it has a group's name. It never joins the group.
        .set("group.id", "stele")
        .set("enable.auto.commit", "false")
        .set("enable.auto.offset.store", "false")
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "error")
        .set("check.crcs", "true")
        .set("queued.max.messages.kbytes", "16384")
        .set("fetch.queue.backoff.ms", "10")
        .set("fetch.wait.max.ms", "100");
    settings
}
