//! Readiness checks for a process that holds a [`Cluster`], and detection of masters that belong to another cluster.

mod links;

pub(super) use links::LinkState;

use super::Cluster;
use common::{Error, Result};
use std::sync::atomic::Ordering;

impl Cluster {
    /// Checks that a master leader is in reach, so that the catalog is current.
    ///
    /// # Errors
    /// `Unavailable`, with the reason.
    pub fn check_masters(&self) -> Result<()> {
        self.contact.borrow().check()
    }

    /// Checks that a gateway has not been without a leader for so long that its tokens, policies and erasures are outdated.
    ///
    /// # Errors
    /// `Unavailable`.
    pub fn check_catalog_age(&self) -> Result<()> {
        if !self.links.is_outdated.load(Ordering::Relaxed) || self.check_masters().is_ok() {
            return Ok(());
        }
        let (seconds, masters) = (self.links.limit.lock().unwrap_or_default().as_secs(), self.masters().join(", "));
        Err(Error::unavailable(format!("this gateway has reached no master leader for over {seconds} s: check the masters at {masters}")))
    }

    /// Whether this process reaches the masters and the tablet servers, which a run of a derived table needs.
    #[must_use]
    pub fn can_run(&self) -> bool {
        self.links.unfit.borrow().is_none() && (self._watcher.is_none() || self.check_masters().is_ok())
    }

    /// Resolves, with the problem, once this gateway misses tablets that another one reaches.
    pub async fn until_unfit(&self) -> String {
        self.links.unfit.subscribe().wait_for(Option::is_some).await.ok().and_then(|problem| problem.clone()).unwrap_or_default()
    }

    /// Checks that this process lacks no link that its peers have, and that its other roles are ready. Closed tablets do not count.
    ///
    /// # Errors
    /// `Unavailable`, with the reason.
    pub async fn check_ready(&self) -> Result<()> {
        self.check_catalog_age()?;
        if !self.links.rides_out.load(Ordering::Relaxed) {
            self.check_masters()?;
        }
        if let Some(problem) = self.links.unfit.borrow().clone() {
            return Err(Error::unavailable(format!("this gateway {problem}")));
        }
        let Some(offers) = self.channels.net().local_services() else { return Ok(()) };
        for role in offers.readiness() {
            role.check().await.map_err(|e| Error::unavailable(e.message))?;
        }
        // A tablet server of this process that is restarting has no check registered.
        if !self.catalog().servers.values().any(|server| offers.find(&server.address).is_some()) {
            return Err(Error::unavailable("the tablet server of this process is not running"));
        }
        Ok(())
    }

    /// Resolves once all configured masters belong to other clusters. The process should then exit with this error.
    pub async fn rejected(&self) -> Error {
        let mut contact = self.contact.clone();
        let rejection = contact.wait_for(|contact| contact.rejection.is_some()).await.ok().and_then(|contact| contact.rejection.clone());
        match rejection {
            Some(error) => error,
            None => std::future::pending().await,
        }
    }
}
