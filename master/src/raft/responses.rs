//! The time of each peer's last response to a Raft RPC. openraft reports that time only for the quorum as a whole.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The most peers that are remembered. Node ids are never reused, so those of removed members must expire.
const MAX_PEERS: usize = 64;

/// The last response of each peer. Clones share the data.
#[derive(Clone, Debug, Default)]
pub struct PeerResponses {
    /// By node id. Never held across an await.
    last: Arc<Mutex<BTreeMap<u64, Instant>>>,
}

impl PeerResponses {
    pub(super) fn record(&self, peer: u64) {
        let mut last = self.last.lock();
        last.insert(peer, Instant::now());
        if last.len() > MAX_PEERS {
            let oldest = last.iter().min_by_key(|(_, at)| **at).map(|(id, _)| *id);
            last.retain(|id, _| Some(*id) != oldest);
        }
    }

    /// The time since `peer` last responded to this node, or `None` if it never has.
    pub(crate) fn silence(&self, peer: u64) -> Option<Duration> {
        self.last.lock().get(&peer).map(Instant::elapsed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silence_counts_from_the_last_response_and_the_oldest_peer_is_forgotten() {
        let responses = PeerResponses::default();
        assert_eq!(responses.silence(1), None);
        responses.record(1);
        tokio::time::advance(Duration::from_secs(3)).await;
        assert_eq!(responses.silence(1), Some(Duration::from_secs(3)));
        (2..=MAX_PEERS as u64 + 1).for_each(|peer| responses.record(peer));
        assert_eq!((responses.silence(1), responses.silence(2)), (None, Some(Duration::ZERO)));
    }
}
