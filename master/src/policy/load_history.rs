//! Load history: the recent loads of the tablet servers, by which the balancer tells a lasting imbalance from a burst.

use common::ids::ServerId;
use std::collections::{BTreeMap, VecDeque};

/// One minute, at one sample in each [`crate::timing::REBALANCE_INTERVAL`]. A large burst stays in the reported rates for half of that.
const MAX_SAMPLES: usize = 60;

/// Newest first.
#[derive(Debug, Default)]
pub(super) struct LoadHistory(VecDeque<BTreeMap<ServerId, f64>>);

impl LoadHistory {
    pub(super) fn record(&mut self, loads: BTreeMap<ServerId, f64>) {
        self.0.truncate(MAX_SAMPLES - 1);
        self.0.push_front(loads);
    }

    /// The loads of a server since it last became a candidate for tablets.
    pub(super) fn of(&self, server: ServerId) -> impl Iterator<Item = f64> {
        self.0.iter().map_while(move |loads| loads.get(&server).copied())
    }
}
