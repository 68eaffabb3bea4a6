//! Connections to other databases, as project files declare them. They name secrets, and never contain one.

use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;

/// How to reach another database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConnectionSpec {
    /// `SCHEME://USER@HOST:PORT/DATABASE`, without a password. Several hosts are separated by commas.
    pub url: String,
    /// The user's password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretRef>,
    /// Turns TLS on. `{}` verifies the server against the system's root certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsSpec>,
    /// Options of the database's driver. They can also be query parameters of `url`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "scalars")]
    #[schemars(with = "BTreeMap<String, Value>")]
    pub options: BTreeMap<String, String>,
    /// The Schema Registry of a Kafka cluster: an `http` or `https` URL, or a map with `url`, `password` and `tls`.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "registry")]
    pub schema_registry: Option<Box<ConnectionSpec>>,
}

/// The TLS settings of a connection. The server's certificate and host name are verified, unless the URL says otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TlsSpec {
    /// The trusted certificates, as PEM. Default: the system's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<SecretRef>,
    /// The client's certificate chain, as PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert: Option<SecretRef>,
    /// The client's private key, as PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<SecretRef>,
}

/// Where the process that runs a connector finds a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SecretRef {
    /// The name of an environment variable.
    Env(String),
    /// The path of a file in the secrets folder.
    File(String),
}

// The derived implementation would quote a password that was written in place of the reference.
impl<'de> Deserialize<'de> for SecretRef {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut map = BTreeMap::<String, String>::deserialize(deserializer).unwrap_or_default();
        match map.pop_first().filter(|(_, name)| map.is_empty() && !name.is_empty()) {
            Some((kind, name)) if kind == "env" => Ok(Self::Env(name)),
            Some((kind, name)) if kind == "file" => Ok(Self::File(name)),
            _ => Err(D::Error::custom("a project file cannot hold a secret: write {env: VARIABLE} or {file: NAME}")),
        }
    }
}

/// Reads a map of strings, numbers and booleans as text.
///
/// # Errors
/// If a value is a list, a map or null.
pub fn scalars<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, String>, D::Error> {
    let as_text = |(name, value): (String, Value)| match value {
        Value::String(text) => Ok((name, text)),
        Value::Bool(_) | Value::Number(_) => Ok((name, value.to_string())),
        _ => Err(D::Error::custom(format!("option '{name}' must be a string, a number or a boolean"))),
    };
    BTreeMap::deserialize(deserializer)?.into_iter().map(as_text).collect()
}

/// Reads a [`ConnectionSpec`], or only its URL, and checks it.
///
/// # Errors
/// As [`ConnectionSpec::address`].
pub fn checked<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ConnectionSpec, D::Error> {
    let spec = match Value::deserialize(deserializer)? {
        Value::String(url) => ConnectionSpec { url, ..ConnectionSpec::default() },
        other => serde_json::from_value(other).map_err(D::Error::custom)?,
    };
    spec.address().map_err(D::Error::custom)?;
    Ok(spec)
}

fn registry<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<ConnectionSpec>>, D::Error> {
    checked(deserializer).map(|spec| Some(Box::new(spec))).map_err(|e| D::Error::custom(format!("schema_registry: {e}")))
}

impl ConnectionSpec {
    /// The parts of the URL, with the options added.
    ///
    /// # Errors
    /// A message that does not quote the URL, if the settings are invalid or contain a secret.
    pub fn address(&self) -> Result<Address, String> {
        let (mut address, password) = Address::parse(&self.url)?;
        address.options.extend(self.options.clone());
        if password.is_some() || address.options.keys().any(|name| name.to_lowercase().contains("password")) {
            return Err("the connection contains a password: remove it, and add `password: {env: VARIABLE}` or `{file: NAME}`".into());
        }
        if self.tls.as_ref().is_some_and(|tls| tls.cert.is_some() != tls.key.is_some()) {
            return Err("tls has only one of cert and key: give both or neither".into());
        }
        if let Some(registry) = &self.schema_registry {
            address.check_registry(&registry.address()?, registry.tls.is_some())?;
        }
        Ok(address)
    }
}

/// The decoded parts of a connection URL. It is displayed without the user and the options.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Address {
    /// The scheme, in lower case.
    pub scheme: String,
    /// The user name.
    pub user: Option<String>,
    /// Host names or IP addresses, with their ports. Only `file` URLs have none.
    pub hosts: Vec<(String, Option<u16>)>,
    /// The path without its first slash. It may be empty.
    pub database: String,
    /// The query parameters.
    pub options: BTreeMap<String, String>,
}

impl Address {
    /// Splits a URL into the address and the password.
    ///
    /// # Errors
    /// A message that does not quote the URL.
    pub fn parse(url: &str) -> Result<(Self, Option<String>), String> {
        let form = "the url is invalid: write SCHEME://USER@HOST:PORT/DATABASE, and percent-encode special characters";
        Self::split(url).ok_or_else(|| form.to_owned())
    }

    /// Checks that this database can have a Schema Registry at that address.
    ///
    /// # Errors
    /// What is wrong, and what to write instead.
    pub fn check_registry(&self, registry: &Self, has_tls: bool) -> Result<(), String> {
        let problem = match registry.scheme.as_str() {
            _ if self.scheme != "kafka" => "only a kafka connection has a schema registry: remove it",
            _ if !registry.options.is_empty() => "the schema registry has no options: remove them",
            "http" if has_tls => "the schema registry has TLS settings: begin its url with https://",
            "http" | "https" => return Ok(()),
            _ => "the url of the schema registry must begin with http:// or https://",
        };
        Err(problem.into())
    }

    fn split(url: &str) -> Option<(Self, Option<String>)> {
        let is_scheme = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '+');
        let (scheme, rest) = url.split_once("://").filter(|(scheme, _)| is_scheme(scheme))?;
        // The last `@` counts, so that no part of a password with `/` or `?` is taken for a host.
        let (login, rest) = rest.rsplit_once('@').filter(|_| scheme != "file").unwrap_or(("", rest));
        if login.split(':').next()?.contains(['/', '?']) {
            return None;
        }
        let (user, password) = match login.split_once(':') {
            Some((user, password)) => (user, Some(decode(password)?)),
            None => (login, None),
        };
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (hosts, database) = rest.split_once('/').unwrap_or((rest, ""));
        let option = |pair: &str| pair.split_once('=').and_then(|(name, value)| decode(name).zip(decode(value)));
        let address = Self {
            scheme: scheme.to_lowercase(),
            user: Some(decode(user)?).filter(|user| !user.is_empty()),
            hosts: if scheme == "file" && hosts.is_empty() { Vec::new() } else { hosts.split(',').map(host).collect::<Option<_>>()? },
            database: decode(database)?,
            options: query.split('&').filter(|pair| !pair.is_empty()).map(option).collect::<Option<_>>()?,
        };
        Some((address, password))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = |(name, port): &(String, Option<u16>)| {
            let port = port.map(|port| format!(":{port}")).unwrap_or_default();
            if name.contains(':') { format!("[{name}]{port}") } else { format!("{name}{port}") }
        };
        write!(f, "{}://{}/{}", self.scheme, self.hosts.iter().map(host).collect::<Vec<_>>().join(","), self.database)
    }
}

fn host(text: &str) -> Option<(String, Option<u16>)> {
    let (name, port) = match text.strip_prefix('[') {
        Some(bracketed) => bracketed.split_once(']')?,
        None => text.split_at(text.find(':').unwrap_or(text.len())),
    };
    let port = if port.is_empty() { None } else { Some(port.strip_prefix(':')?.parse().ok()?) };
    let is_valid = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:".contains(c));
    is_valid.then(|| (name.to_owned(), port))
}

fn decode(text: &str) -> Option<String> {
    percent_encoding::percent_decode_str(text).decode_utf8().ok().map(Into::into)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_url_has_several_hosts_and_encoded_parts() {
        let (address, password) = Address::parse("mongodb://a%40b:p/w@one:1,[::1]/shop?replicaSet=rs0").unwrap();
        assert_eq!((address.user.as_deref(), password.as_deref()), (Some("a@b"), Some("p/w")));
        assert_eq!(address.to_string(), "mongodb://one:1,[::1]/shop");
        assert_eq!(address.options["replicaSet"], "rs0");
    }

    #[test]
    fn errors_do_not_quote_passwords() {
        let literal = json!({"url": "mysql://u@h/d", "password": "hunter2"});
        for spec in [json!("mysql://u:hunter2@h/d"), json!("u:hunter2@h"), json!("mysql://h/d?password=hunter2"), literal] {
            assert!(!checked(spec).unwrap_err().to_string().contains("hunter2"));
        }
    }
}
