//! Load estimates for tablets that were recently moved, split or merged.
//!
//! A tablet reports no load while it is closed, and its new owner's moving average starts at zero. Without an estimate, the
//! balancer would consider that owner idle and send it more tablets, only to move them back a minute later.

use crate::state::ClusterState;
use common::ids::TabletId;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long an estimate outlives its procedure: five half-lives of the tablet servers' moving average.
const ESTIMATE_TTL: Duration = Duration::from_secs(20);

/// The size and request rate of a tablet.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TabletLoad {
    pub(super) bytes: u64,
    /// Rows read and written per second.
    pub(super) rows: u64,
}

/// The load that tablets had when their procedure began, with the time at which the estimate expires.
#[derive(Debug, Default)]
pub(super) struct CarriedLoad(BTreeMap<TabletId, (TabletLoad, Duration)>);

impl CarriedLoad {
    /// Records the tablets of running procedures and expires old estimates. New tablets share the load of their sources evenly.
    pub(super) fn update(&mut self, state: &ClusterState, reported: impl Fn(TabletId) -> TabletLoad, now: Duration) {
        self.0.retain(|_, (_, expires)| *expires > now);
        for procedure in state.procedures.values() {
            let mut total = TabletLoad::default();
            for id in procedure.tablets() {
                let load = self.carry(id, reported(id), now);
                total = TabletLoad { bytes: total.bytes + load.bytes, rows: total.rows + load.rows };
            }
            let parts = procedure.makes.len() as u64;
            for id in &procedure.makes {
                self.carry(*id, TabletLoad { bytes: total.bytes / parts, rows: total.rows / parts }, now);
            }
        }
    }

    /// Extends the estimate of a tablet, or starts one at `load`.
    fn carry(&mut self, id: TabletId, load: TabletLoad, now: Duration) -> TabletLoad {
        let (carried, expires) = self.0.entry(id).or_insert((load, now));
        *expires = now + ESTIMATE_TTL;
        *carried
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (TabletId, TabletLoad)> {
        self.0.iter().map(|(id, (load, _))| (*id, *load))
    }
}
