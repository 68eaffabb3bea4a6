//! The gate of one listener: its authenticator, audit log and limiters, and whether it is enforced.

use super::credentials::{BASIC_CHALLENGE, bearer_challenge};
use super::rules::Rule;
use auth::audit::AuditLog;
use auth::{Authenticator, Limiters, bootstrap};
use axum::http::{HeaderValue, Method};
use cluster_client::Cluster;
use common::Result;
use protocol::config::AuthConfig;
use query::Sql;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const BOOTSTRAP_RETRY_DELAY: Duration = Duration::from_secs(1);
/// A failing bootstrap is logged once in so many attempts.
const ATTEMPTS_PER_WARNING: u64 = 30;
/// How long a shutdown waits for the audit log.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two looks at a changing catalog.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);

/// Authentication, authorization, quotas and auditing for one listener.
pub struct Gate {
    pub(super) cluster: Arc<Cluster>,
    pub(super) sql: Arc<Sql>,
    pub(super) authenticator: Authenticator,
    pub(super) audit: AuditLog,
    pub(super) limiters: Limiters,
    challenge: HeaderValue,
    /// It never changes back to false.
    is_enforced: AtomicBool,
    /// Set once the catalog shows that no restore holds reads back.
    pub(super) serves_rows: AtomicBool,
    /// Whether the settings leave the decision to the cluster.
    follows_cluster: bool,
}

impl Gate {
    /// The gate of the process called `server` in the audit log. The caller must poll [`Self::run`].
    ///
    /// # Errors
    /// `InvalidArgument` for a setting or the admin token file.
    pub fn new(config: &AuthConfig, cluster: Arc<Cluster>, sql: Arc<Sql>, server: String) -> Result<Arc<Self>> {
        let gate = Self {
            challenge: bearer_challenge(config)?,
            authenticator: Authenticator::new(config, cluster.clone())?,
            audit: AuditLog::new(cluster.clone(), server),
            limiters: Limiters::default(),
            is_enforced: config.is_enabled().into(),
            serves_rows: AtomicBool::new(false),
            follows_cluster: config.auth.is_none(),
            cluster,
            sql,
        };
        gate.follow_cluster();
        Ok(Arc::new(gate))
    }

    /// Whether clients must authenticate.
    pub fn is_enforced(&self) -> bool {
        self.is_enforced.load(Ordering::Relaxed)
    }

    /// Closes the gate of a process without settings if its catalog has authentication on, so that a forgotten setting opens no port.
    pub fn follow_cluster(&self) {
        if self.follows_cluster && bootstrap::is_enabled(&self.cluster.catalog()) && !self.is_enforced.swap(true, Ordering::Relaxed) {
            tracing::warn!("the cluster has authentication on, so this process requires tokens too: set `auth` to true, or to false");
        }
    }

    /// The `WWW-Authenticate` header for a 401 of this route.
    pub fn challenge(&self, template: Option<&str>) -> HeaderValue {
        match template.and_then(|template| Rule::of(&Method::GET, template)) {
            Some(Rule::ApiDocs) => HeaderValue::from_static(BASIC_CHALLENGE),
            _ => self.challenge.clone(),
        }
    }

    /// Waits until the gate is enforced. Then turns authentication on for the cluster, and writes the audit log until dropped.
    ///
    /// The first admin token is generated into `token_folder`, if there is one.
    pub async fn run(self: Arc<Self>, token_folder: Option<PathBuf>) {
        let mut version = 0;
        while !self.is_enforced() {
            tokio::time::sleep(WATCH_INTERVAL).await;
            version = self.cluster.catalog_after(version).await.version;
            self.follow_cluster();
            if !self.follows_cluster && bootstrap::is_enabled(&self.cluster.catalog()) {
                return tracing::warn!(
                    "`auth` is false in a cluster that has authentication on: every client of this process has all rights"
                );
            }
        }
        tokio::join!(self.audit.run(), self.bootstrap(token_folder.as_deref()));
    }

    async fn bootstrap(&self, token_folder: Option<&Path>) {
        for attempt in 1.. {
            let outcome = match (bootstrap::enable(&self.cluster).await, token_folder) {
                (Ok(()), Some(folder)) => bootstrap::generate_first_token(&self.cluster, folder).await,
                (outcome, _) => outcome,
            };
            let Err(e) = outcome else { return };
            if attempt % ATTEMPTS_PER_WARNING == 0 {
                tracing::warn!(error = %e, "cannot bootstrap authentication; retrying");
            }
            tokio::time::sleep(BOOTSTRAP_RETRY_DELAY).await;
        }
    }

    /// Waits briefly until all audit events of this process are durable.
    pub async fn flush_audit(self: Arc<Self>) {
        if !self.audit.is_durable_within(self.audit.flush(), FLUSH_TIMEOUT).await {
            tracing::warn!("audit events are lost, because system.audit cannot be written during the shutdown");
        }
    }
}

impl std::fmt::Debug for Gate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gate").field("is_enforced", &self.is_enforced()).finish_non_exhaustive()
    }
}
