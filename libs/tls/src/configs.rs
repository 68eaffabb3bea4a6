//! Builds and validates the rustls configurations.
//!
//! A master serves roles and browsers on one port. ALPN tells them apart, so that a browser is never asked for a certificate.

use crate::pem;
use crate::settings::ClusterTlsMode;
use common::{Error, Result};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::{ServerName, UnixTime};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};

/// The ALPN id of HTTP/2 between roles.
pub(crate) const ALPN_CLUSTER: &[u8] = b"stele-rpc";
/// The same between roles that both refuse callers without a certificate.
pub(crate) const ALPN_CLUSTER_STRICT: &[u8] = b"stele-rpc-strict";

/// The rules of mutual TLS that stay fixed while a process runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ClusterPolicy {
    pub name: String,
    pub mode: ClusterTlsMode,
    /// Whether peers must have the mode `require` too. Authentication is useless while any role has an open port.
    pub strict_peers: bool,
}

impl ClusterPolicy {
    fn protocols(&self) -> Vec<Vec<u8>> {
        let offers = [(ALPN_CLUSTER_STRICT, self.mode == ClusterTlsMode::Require), (ALPN_CLUSTER, !self.strict_peers)];
        offers.into_iter().filter(|(_, is_offered)| *is_offered).map(|(id, _)| id.to_vec()).collect()
    }
}

/// TLS for clients.
pub(crate) struct ServerTls {
    pub config: Arc<ServerConfig>,
    /// In seconds since the Unix epoch.
    pub expiry: Option<i64>,
}

impl ServerTls {
    pub fn build([chain, key]: &[String; 2]) -> Result<Self> {
        Self::with_key(pem::certified_key("tls", chain, key, &provider())?)
    }

    fn with_key(key: Arc<CertifiedKey>) -> Result<Self> {
        let expiry = key.cert.first().and_then(|leaf| pem::expiry(leaf));
        let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().map_err(internal)?;
        let mut config = builder.with_no_client_auth().with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Self { config: Arc::new(config), expiry })
    }
}

/// Mutual TLS between roles.
pub(crate) struct ClusterTls {
    pub name: ServerName<'static>,
    pub server: Arc<ServerConfig>,
    pub client: Arc<ClientConfig>,
    /// HTTPS with the cluster certificate, for scrapes of a role that has no certificate for clients.
    pub https: ServerTls,
}

impl ClusterTls {
    /// Fails unless a peer with the same files would accept the certificate, both as a server's and as a client's.
    pub fn build(policy: &ClusterPolicy, [authorities, chain, key]: &[String; 3]) -> Result<Self> {
        let name = ServerName::try_from(policy.name.clone())
            .map_err(|_| Error::invalid(format!("cluster_tls_name '{}' is not a DNS name", policy.name)))?;
        let (roots, key) = (roots(authorities)?, pem::certified_key("cluster", chain, key, &provider())?);
        let of_clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider()).build().map_err(internal)?;
        let of_servers = WebPkiServerVerifier::builder_with_provider(roots, provider()).build().map_err(internal)?;

        let (leaf, intermediates) = key.cert.split_first().ok_or_else(|| internal("the chain is empty"))?;
        let as_server = of_servers.verify_server_cert(leaf, intermediates, &name, &[], UnixTime::now());
        as_server.and_then(|_| of_clients.verify_client_cert(leaf, intermediates, UnixTime::now())).map_err(|e| {
            Error::invalid(format!(
                "other roles would refuse cluster_cert_file ({e}): it must be signed by a CA of cluster_ca_file, have the DNS name \
                 '{}', and allow server and client authentication",
                policy.name
            ))
        })?;

        let resolver = Arc::new(SingleCertAndKey::from(key.clone()));
        let server = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]).map_err(internal)?;
        let mut server = server.with_client_cert_verifier(of_clients).with_cert_resolver(resolver.clone());
        // A resumed session would skip the check of the peer's expiry.
        server.send_tls13_tickets = 0;
        let client = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]).map_err(internal)?;
        let mut client = client.with_webpki_verifier(of_servers).with_client_cert_resolver(resolver);
        (server.alpn_protocols, client.alpn_protocols) = (policy.protocols(), policy.protocols());
        Ok(Self { name, server: Arc::new(server), client: Arc::new(client), https: ServerTls::with_key(key)? })
    }
}

fn roots(authorities: &str) -> Result<Arc<RootCertStore>> {
    let mut roots = RootCertStore::empty();
    for authority in pem::certificates("cluster_ca_file", authorities)? {
        roots.add(authority).map_err(|e| Error::invalid(format!("cluster_ca_file has an invalid certificate: {e}")))?;
    }
    Ok(Arc::new(roots))
}

#[expect(deprecated, reason = "see `ring` in docs/design/dependencies.md")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn internal(error: impl std::fmt::Display) -> Error {
    Error::internal(format!("cannot configure TLS: {error}"))
}
