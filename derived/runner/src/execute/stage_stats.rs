//! Per-stage statistics of a run: duration, rows, CPU time, bytes read and object store requests.

use cluster_client::Cluster;
use cpu_time::ProcessTime;
use protocol::catalog::{Cost, RunStage};
use std::mem::replace;
use std::sync::Arc;
use std::time::Duration;

/// Measures one stage after the other. What the process does beside the run counts too: a worker does nothing.
pub struct Stages {
    cluster: Arc<Cluster>,
    ended: Vec<RunStage>,
    now: RunStage,
    /// What the process had cost when the stage began.
    before: Cost,
}

impl Stages {
    /// Begins the first stage.
    #[must_use]
    pub fn begin(cluster: &Arc<Cluster>, name: &str) -> Self {
        let now = RunStage { name: name.into(), started_at: cluster.clock().now(), ..RunStage::default() };
        Self { cluster: cluster.clone(), ended: Vec::new(), now, before: so_far(cluster) }
    }

    /// Ends the stage, which has given so many rows, and begins the next one.
    pub fn next(&mut self, rows: u64, name: &str) {
        let (at, cost) = (self.cluster.clock().now(), so_far(&self.cluster));
        let next = RunStage { name: name.into(), started_at: at, ..RunStage::default() };
        let ended = replace(&mut self.now, next);
        let before = replace(&mut self.before, cost);
        self.ended.push(RunStage { ended_at: at, rows, cost: since(before, cost), ..ended });
    }

    /// As [`Self::next`], after a stage whose work was done by the `remote` stages. They are listed behind it, with its times.
    pub fn next_after_remote(&mut self, rows: u64, remote: Vec<RunStage>, name: &str) {
        let started_at = self.now.started_at;
        self.next(rows, name);
        let ended_at = self.now.started_at;
        self.ended.extend(remote.into_iter().map(|stage| RunStage { started_at, ended_at, ..stage }));
    }

    /// All stages, of which the last one has ended now, with so many rows.
    #[must_use]
    pub fn end(mut self, rows: u64) -> Vec<RunStage> {
        self.next(rows, "");
        self.ended
    }
}

/// What this process has cost since its start, here and on tablet servers.
fn so_far(cluster: &Cluster) -> Cost {
    // A machine that does not say has none.
    let cpu = ProcessTime::try_now().map_or(Duration::ZERO, |t| t.as_duration());
    cluster.received() + Cost { cpu_us: u64::try_from(cpu.as_micros()).unwrap_or(u64::MAX), ..Cost::default() }
}

fn since(before: Cost, now: Cost) -> Cost {
    Cost {
        cpu_us: now.cpu_us.saturating_sub(before.cpu_us),
        bytes_read: now.bytes_read.saturating_sub(before.bytes_read),
        object_requests: now.object_requests.saturating_sub(before.object_requests),
    }
}
