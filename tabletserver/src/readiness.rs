//! The tablet server's readiness check: it holds a lease, its WAL and its links work, and it has recovered its first tablets.

use crate::host::Host;
use crate::reconciler::AssignmentWatch;
use common::{Error, Result};
use protocol::rpc::readiness::Readiness;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

const RECOVERY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The check of one incarnation.
#[derive(Debug)]
pub struct ServerReadiness {
    /// Weak, so that an idle probe connection does not keep an ended engine in memory.
    host: Weak<Host>,
    assignments: AssignmentWatch,
    /// Startup recovery has finished. Tablets that are assigned later do not make the server unready.
    recovered: AtomicBool,
}

impl ServerReadiness {
    /// The check of `host`, which follows `assignments`.
    #[must_use]
    pub fn new(host: Weak<Host>, assignments: AssignmentWatch) -> Self {
        Self { host, assignments, recovered: AtomicBool::new(false) }
    }

    /// Notes the end of startup recovery when it happens, so that the result does not depend on the time of the first probe.
    pub async fn await_recovery(self: Arc<Self>) {
        while self.host.upgrade().is_some_and(|host| self.check_recovered(&host).is_err()) {
            tokio::time::sleep(RECOVERY_POLL_INTERVAL).await;
        }
    }

    /// Passes once each assigned tablet has opened or has failed to open: a damaged tablet must not block the others.
    fn check_recovered(&self, host: &Host) -> Result<()> {
        if self.recovered.load(Ordering::Acquire) {
            return Ok(());
        }
        if host.assigning.load(Ordering::Acquire) {
            return Err(Error::unavailable("the tablet server waits for the master to assign its tablets"));
        }
        let assigned = self.assignments.borrow().clone().unwrap_or_default();
        let pending = assigned.keys().filter(|id| !host.registry.open_was_attempted(**id)).count();
        if pending > 0 {
            return Err(Error::unavailable(format!("the tablet server is opening {pending} of its {} tablets", assigned.len())));
        }
        host.replication.check_joined()?;
        self.recovered.store(true, Ordering::Release);
        Ok(())
    }
}

#[async_trait::async_trait]
impl Readiness for ServerReadiness {
    async fn check(&self) -> Result<()> {
        let serving = self.host.upgrade().filter(|host| !host.leaving.load(Ordering::Acquire));
        let host = serving.ok_or_else(|| Error::unavailable("the tablet server is shutting down"))?;
        if let Some(failure) = host.engine.log_failure() {
            return Err(failure);
        }
        if let Some(problem) = host.assessment.lock().unfit.clone() {
            return Err(Error::unavailable(format!("the tablet server {problem}")));
        }
        if !host.lease.holds() {
            return Err(Error::unavailable("the tablet server has no lease from a master leader"));
        }
        self.check_recovered(&host)
    }
}
