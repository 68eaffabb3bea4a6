//! Connection settings with their secrets, and the rule for which secrets a project file may name.

use crate::failure::{Failure, Result};
use crate::verification::{Verification, Verifier};
use common::connection::{Address, ConnectionSpec, SecretRef, TlsSpec};
use std::fmt;
use std::path::{Component, Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

const MIN_REDACTED_BYTES: usize = 7;

/// A text that `Debug` does not show.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// The text.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}

/// The secrets that connectors may read. Without this limit, a project file could send any secret of the process to any host.
#[derive(Clone, Debug)]
pub struct Secrets {
    /// Names of environment variables. A trailing `*` matches any ending.
    pub variables: Vec<String>,
    /// The folder of secret files.
    pub folder: PathBuf,
    /// The folders and object store URLs under which Parquet exports may write with this process's own permissions.
    pub locations: Vec<String>,
}

impl Secrets {
    /// Reads a secret. A file's trailing line break is dropped.
    ///
    /// # Errors
    /// If the secret is missing or not allowed.
    pub fn read(&self, secret: &SecretRef) -> Result<Secret> {
        let text = match secret {
            SecretRef::Env(name) => self.variable(name),
            SecretRef::File(name) => self.file(Path::new(name)),
        };
        text.map(Secret).map_err(Failure::transient)
    }

    fn variable(&self, name: &str) -> Result<String, String> {
        if !self.variables.iter().any(|pattern| pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start))) {
            let allowed = self.variables.join(", ");
            return Err(format!("connectors may read only the variables {allowed}: rename {name}, or add it to --connector-secret-env"));
        }
        std::env::var(name).map_err(|_| format!("the variable {name} is not set: set it for the process that runs the connector"))
    }

    fn file(&self, name: &Path) -> Result<String, String> {
        let relative = name.strip_prefix(&self.folder).unwrap_or(name);
        if !relative.components().all(|part| matches!(part, Component::Normal(_))) {
            let (folder, name) = (self.folder.display(), name.display());
            return Err(format!("connectors may read only files in {folder}: move '{name}' there, or set --connector-secrets-dir"));
        }
        let path = self.folder.join(relative);
        let text = std::fs::read_to_string(&path).map_err(|e| format!("cannot read the secret file '{}': {e}", path.display()))?;
        Ok(text.trim_end_matches(['\r', '\n']).to_owned())
    }

    /// Reads the secrets of a connection.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn resolve(&self, spec: &ConnectionSpec) -> Result<Connection> {
        let read = |secret: &Option<SecretRef>| secret.as_ref().map(|secret| self.read(secret)).transpose();
        let tls = |tls: &TlsSpec| -> Result<Tls> { Ok(Tls { ca: read(&tls.ca)?, identity: read(&tls.cert)?.zip(read(&tls.key)?) }) };
        let address = spec.address().map_err(Failure::incompatible)?;
        Ok(Connection {
            password: read(&spec.password)?,
            tls: Tls::with_files(spec.tls.as_ref().map(tls).transpose()?, &address, |name| self.read(&SecretRef::File(name.into())))?,
            address,
            locations: self.locations.clone(),
            schema_registry: spec.schema_registry.as_ref().map(|registry| self.resolve(registry).map(Box::new)).transpose()?,
        })
    }
}

/// Everything that a driver needs to connect. A driver reads no environment variables or files of its own.
#[derive(Clone, Debug)]
pub struct Connection {
    /// Hosts, user, database and options.
    pub address: Address,
    /// The user's password.
    pub password: Option<Secret>,
    /// If set, TLS is required and the server is verified. Otherwise the connection is not encrypted. A driver's options can change both.
    pub tls: Option<Tls>,
    /// See [`Secrets::locations`].
    pub locations: Vec<String>,
    /// The Schema Registry of a Kafka cluster.
    pub schema_registry: Option<Box<Connection>>,
}

impl Connection {
    /// The value of an option.
    ///
    /// # Errors
    /// If it is not a `T`.
    pub fn option<T: FromStr<Err: fmt::Display>>(&self, name: &str) -> Result<Option<T>> {
        let parse = |text: &String| text.parse().map_err(|e| Failure::incompatible(format!("option {name} is '{text}': {e}")));
        self.address.options.get(name).map(parse).transpose()
    }

    /// Removes the password from a failure, in case a library or a server has quoted it.
    ///
    /// A short password, or one like the user's name, is left alone. Replacing an ordinary word of the message would reveal it.
    #[must_use]
    pub fn redact(&self, failure: Failure) -> Failure {
        let failure = self.schema_registry.iter().fold(failure, |failure, registry| registry.redact(failure));
        let public = format!("{:?}", self.address);
        match self
            .password
            .as_ref()
            .map(Secret::expose)
            .filter(|password| password.len() >= MIN_REDACTED_BYTES && !public.contains(password))
        {
            Some(password) => Failure { message: failure.message.replace(password, "***"), ..failure },
            None => failure,
        }
    }
}

/// Certificates and keys, as PEM.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// The trusted certificates. `None` stands for the system's.
    pub ca: Option<Secret>,
    /// The client's certificate chain and private key.
    pub identity: Option<(Secret, Secret)>,
}

impl Tls {
    /// The URL options of libpq that name the files of [`Self::ca`] and [`Self::identity`].
    pub const FILE_OPTIONS: [&str; 3] = ["sslrootcert", "sslcert", "sslkey"];

    /// Adds the files that [`Self::FILE_OPTIONS`] name to the settings of a connection. `sslrootcert=system` names no file.
    ///
    /// # Errors
    /// If `read` fails, or the options are incomplete or repeat a setting.
    pub fn with_files(tls: Option<Self>, address: &Address, read: impl Fn(&str) -> Result<Secret>) -> Result<Option<Self>> {
        let [ca, cert, key] = Self::FILE_OPTIONS.map(|name| address.options.get(name).map(String::as_str));
        if [ca, cert, key] == [None; 3] {
            return Ok(tls);
        }
        let tls = tls.unwrap_or_default();
        if cert.is_some() != key.is_some() {
            return Err(Failure::incompatible("the url has only one of sslcert and sslkey: give both or neither"));
        }
        if (ca.is_some() && tls.ca.is_some()) || (cert.is_some() && tls.identity.is_some()) {
            return Err(Failure::incompatible("both `tls` and an option of the url name a certificate: remove one of them"));
        }
        let identity = cert.map(&read).transpose()?.zip(key.map(&read).transpose()?);
        Ok(Some(Self { ca: ca.filter(|name| *name != "system").map(&read).transpose()?.or(tls.ca), identity: identity.or(tls.identity) }))
    }

    /// The settings for rustls.
    ///
    /// # Errors
    /// If a certificate or the key is invalid.
    pub fn client_config(&self) -> Result<Arc<ClientConfig>> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.trusted()?);
        self.config(roots).map(Arc::new)
    }

    /// The settings for rustls, with a chosen verification of the server.
    ///
    /// # Errors
    /// As [`Self::client_config`].
    pub fn client_config_with(&self, verification: Verification) -> Result<Arc<ClientConfig>> {
        let mut config = self.config(RootCertStore::empty())?;
        let trusted = if verification == Verification::None { Vec::new() } else { self.trusted()? };
        let verifier = Verifier::new(verification, trusted, config.crypto_provider().signature_verification_algorithms);
        config.dangerous().set_certificate_verifier(Arc::new(verifier));
        Ok(Arc::new(config))
    }

    fn config(&self, roots: RootCertStore) -> Result<ClientConfig> {
        #[expect(deprecated, reason = "see `ring` in docs/design/dependencies.md")]
        let builder = ClientConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()));
        let builder = builder.with_safe_default_protocol_versions().map_err(Failure::transient)?.with_root_certificates(roots);
        let Some((chain, key)) = &self.identity else { return Ok(builder.with_no_client_auth()) };
        let key = PrivateKeyDer::from_pem_slice(key.0.as_bytes()).map_err(|_| Failure::transient("tls.key is not a private key in PEM"))?;
        builder.with_client_auth_cert(certificates(chain, "cert")?, key).map_err(|e| Failure::transient(e).context("tls.cert and tls.key"))
    }

    /// The certificates of `ca`, or else the system's. A vendored OpenSSL does not know where the system keeps them.
    ///
    /// # Errors
    /// If `ca` has no certificate.
    pub fn trusted(&self) -> Result<Vec<CertificateDer<'static>>> {
        self.ca.as_ref().map_or_else(|| Ok(rustls_native_certs::load_native_certs().certs), |ca| certificates(ca, "ca"))
    }
}

fn certificates(pem: &Secret, setting: &str) -> Result<Vec<CertificateDer<'static>>> {
    let parsed = CertificateDer::pem_slice_iter(pem.0.as_bytes()).collect::<Result<Vec<_>, _>>();
    parsed.ok().filter(|all| !all.is_empty()).ok_or_else(|| Failure::transient(format!("tls.{setting} is not a certificate in PEM")))
}
