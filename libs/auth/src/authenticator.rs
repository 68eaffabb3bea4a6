//! The authenticator: a bearer token goes in, and an identity or the reason for a 401 comes out. No error quotes a token.

use crate::directory::Directory;
use crate::identity::{ADMIN, Identity};
use crate::oidc::{Relay, Verifier};
use crate::secret::{self, TokenHash};
use crate::token_file::TokenFile;
use arc_swap::ArcSwap;
use cluster_client::Cluster;
use common::{Error, Result};
use protocol::catalog::Catalog;
use protocol::config::AuthConfig;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

const MAX_TOKEN_BYTES: usize = 16 << 10;
/// An unknown API token is looked up once more after this time, because it may just have been issued through another process.
const PROPAGATION_DELAY: Duration = Duration::from_millis(250);

/// Checks the credentials of one process's clients.
pub struct Authenticator {
    cluster: Arc<Cluster>,
    directory: ArcSwap<Directory>,
    admin_file: Option<Arc<TokenFile>>,
    /// The identity of the tokens in `admin_file`.
    admin: Arc<Identity>,
    oidc: Option<Arc<Verifier>>,
    _reloads: Vec<AbortOnDropHandle<()>>,
}

/// A token that has been authenticated, and that can be checked again without hashing it.
pub struct KnownToken {
    identity: Arc<Identity>,
    /// The hash of a token from the admin token file or the OIDC provider. An API token changes only with the catalog.
    external: Option<TokenHash>,
}

impl KnownToken {
    /// The identity that the token proves.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.identity
    }
}

impl Authenticator {
    /// Reads the admin token file. The OIDC provider is contacted in the background, so it need not be up. Must be called on a runtime.
    ///
    /// # Errors
    /// `InvalidArgument` for a setting or the file.
    pub fn new(config: &AuthConfig, cluster: Arc<Cluster>) -> Result<Self> {
        let admin_file = config.admin_token_file.as_deref().map(TokenFile::open).transpose()?.map(Arc::new);
        let oidc = Verifier::new(config)?.map(Arc::new);
        let reloads = [admin_file.clone().map(|file| tokio::spawn(file.watch())), oidc.clone().map(|oidc| tokio::spawn(oidc.watch()))];
        Ok(Self {
            directory: ArcSwap::from_pointee(Directory::of(&cluster.catalog(), None)),
            cluster,
            admin_file,
            admin: Arc::new(Identity::with_roles(ADMIN.into(), vec![ADMIN.into()], "file".into(), None)),
            oidc,
            _reloads: reloads.into_iter().flatten().map(AbortOnDropHandle::new).collect(),
        })
    }

    /// The origins of the OIDC provider that a login in a browser calls.
    pub fn provider_origins(&self) -> Vec<String> {
        self.oidc.as_ref().map(|oidc| oidc.origins()).unwrap_or_default()
    }

    /// The relay to the OIDC provider, if its client has a secret.
    pub fn relay(&self) -> Option<&Relay> {
        self.oidc.as_ref()?.relay.as_ref()
    }

    /// The tokens and quotas of `catalog`.
    pub fn directory(&self, catalog: &Catalog) -> Arc<Directory> {
        let known = self.directory.load_full();
        if known.is_current(catalog) {
            return known;
        }
        let current = Arc::new(Directory::of(catalog, Some(&known)));
        self.directory.store(current.clone());
        current
    }

    /// Authenticates a bearer token. A token that has been seen before costs one SHA-256 and no I/O.
    ///
    /// # Errors
    /// `Unauthenticated`; `Unavailable` if a JWT needs a key that cannot be fetched.
    pub async fn authenticate(&self, directory: &Directory, token: &str) -> Result<Arc<Identity>> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(Error::unauthenticated(format!("the token is longer than {MAX_TOKEN_BYTES} bytes")));
        }
        let hash = secret::hash(token);
        let identity = match self.known(directory, &hash) {
            Some(identity) => identity,
            // Boxed, so that the future of every request stays small.
            None => Box::pin(self.resolve(token, hash)).await?,
        };
        match identity.expires_at.filter(|end| *end <= self.cluster.clock().now()) {
            Some(end) => Err(Error::unauthenticated(format!("the token expired at {}: log in with a new one", end.to_rfc3339()))),
            None => Ok(identity),
        }
    }

    /// Finds a token whose identity an earlier request has [used](Identity::mark_used). It does no I/O, and does not check the expiry.
    pub fn recognize(&self, directory: &Directory, token: &str) -> Option<KnownToken> {
        let hash = (token.len() <= MAX_TOKEN_BYTES).then(|| secret::hash(token))?;
        let identity = self.known(directory, &hash).filter(|identity| identity.is_used())?;
        Some(KnownToken { identity, external: directory.token(&hash).is_none().then_some(hash) })
    }

    /// Whether [`Self::authenticate`] would return the same identity, given the directory in which the token was recognized.
    pub fn is_still_valid(&self, token: &KnownToken) -> bool {
        let is_listed = |hash: &TokenHash| self.known_externally(hash).is_some_and(|identity| Arc::ptr_eq(&identity, &token.identity));
        token.external.as_ref().is_none_or(is_listed) && token.identity.expires_at.is_none_or(|end| end > self.cluster.clock().now())
    }

    fn known(&self, directory: &Directory, hash: &TokenHash) -> Option<Arc<Identity>> {
        directory.token(hash).cloned().or_else(|| self.known_externally(hash))
    }

    fn known_externally(&self, hash: &TokenHash) -> Option<Arc<Identity>> {
        let from_file = self.admin_file.as_ref().filter(|file| file.contains(hash)).map(|_| self.admin.clone());
        from_file.or_else(|| self.oidc.as_ref()?.cached(hash))
    }

    async fn resolve(&self, token: &str, hash: TokenHash) -> Result<Arc<Identity>> {
        let unknown = || Error::unauthenticated("the token is unknown or revoked: log in with a valid one");
        if token.starts_with(secret::PREFIX) {
            tokio::time::sleep(PROPAGATION_DELAY).await;
            return self.known(&self.directory(&self.cluster.catalog()), &hash).ok_or_else(unknown);
        }
        self.oidc.as_ref().filter(|_| token.contains('.')).ok_or_else(unknown)?.verify(token, hash).await
    }
}
