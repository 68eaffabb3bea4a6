//! Manual flushes, major compactions and scrubs: runs the requests in the assignments in the background, and records their results.
//!
//! The reconciler never waits for these tasks. A tablet that closes aborts its compaction and reports no result, so the request
//! passes to its next owner. A withdrawn request does not start, but work that has started runs to its end.

use crate::host::Host;
use crate::reconcile_plan::AssignedTablets;
use common::Result;
use common::ids::ProcedureId;
use protocol::rpc::master::Maintenance;
use std::sync::Arc;
use storage::Tablet;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

/// Manual flushes that run concurrently. Each mostly waits for the object store.
const MAX_CONCURRENT_FLUSHES: usize = 8;
/// Major compactions that run concurrently. They compete with automatic compactions for the engine's threads.
const MAX_CONCURRENT_COMPACTIONS: usize = 2;

/// The queue of manual flushes and compactions of one server.
#[derive(Debug)]
pub struct MaintenanceQueue {
    host: Arc<Host>,
    assignments: watch::Receiver<Option<Arc<AssignedTablets>>>,
    stop: CancellationToken,
    flushes: Semaphore,
    compactions: Semaphore,
    /// One at a time, because they share a rate limit.
    scrubs: Semaphore,
}

impl MaintenanceQueue {
    /// A queue whose work starts only while `assignments` request it, and not after `stop`.
    pub fn new(host: Arc<Host>, assignments: watch::Receiver<Option<Arc<AssignedTablets>>>, stop: CancellationToken) -> Arc<Self> {
        let (flushes, compactions) = (Semaphore::new(MAX_CONCURRENT_FLUSHES), Semaphore::new(MAX_CONCURRENT_COMPACTIONS));
        Arc::new(Self { host, assignments, stop, flushes, compactions, scrubs: Semaphore::new(1) })
    }

    /// Queues each new request of an open tablet.
    pub fn enqueue(self: &Arc<Self>, tablets: &AssignedTablets) {
        for assigned in tablets.values() {
            if let Some((procedure, work)) = assigned.desired.maintenance
                && let Some(tablet) = self.host.registry.begin_maintenance(assigned, procedure)
            {
                tokio::spawn(self.clone().run(tablet, procedure, work));
            }
        }
    }

    async fn run(self: Arc<Self>, tablet: Tablet, procedure: ProcedureId, work: Maintenance) {
        let slots = match work {
            Maintenance::Flush => &self.flushes,
            Maintenance::Compact => &self.compactions,
            Maintenance::Scrub => &self.scrubs,
        };
        let _slot = slots.acquire().await;
        if !self.is_requested(&tablet, procedure) {
            return self.host.registry.skip_maintenance(&tablet, procedure);
        }
        let error = perform(&tablet, work).await.err().map(|e| self.host.refuse(&tablet, e).message);
        tracing::info!(tablet = tablet.id().0, procedure = procedure.0, ?work, error = error.as_deref(), "manual maintenance ended");
        self.host.registry.end_maintenance(&tablet, procedure, error);
    }

    fn is_requested(&self, tablet: &Tablet, procedure: ProcedureId) -> bool {
        let tablets = self.assignments.borrow().clone();
        let desired = tablets.as_ref().and_then(|tablets| tablets.get(&tablet.id())).map(|assigned| &assigned.desired);
        !self.stop.is_cancelled() && desired.is_some_and(|d| d.epoch == tablet.epoch() && d.maintenance.is_some_and(|m| m.0 == procedure))
    }
}

async fn perform(tablet: &Tablet, work: Maintenance) -> Result<()> {
    match work {
        Maintenance::Flush => tablet.flush().await,
        Maintenance::Compact => {
            tablet.flush().await?;
            tablet.compact().await
        }
        Maintenance::Scrub => tablet.scrub().await,
    }
}
