//! The owner's side of read replicas: answers their polls, and forgets those that stop polling.

use common::Result;
use common::ids::{Seq, TabletId};
use parking_lot::Mutex;
use protocol::rpc::tablet::{FollowRequest, FollowResponse};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::{ReplicaCursor, ReplicaFeed, Tablet};
use tokio::time::Instant;

/// How long a poll waits for a commit. The replica of an idle tablet counts as up to this stale.
const IDLE_INTERVAL: Duration = Duration::from_millis(250);
/// How long a silent replica keeps SSTables from garbage collection.
const FEED_TTL: Duration = Duration::from_secs(10);

/// A tablet and the server of its replica.
type FeedId = (TabletId, u64);

/// Each feed with the time of its last poll. The lock is held for map operations only.
#[derive(Debug, Default)]
pub struct Feeds(Mutex<BTreeMap<FeedId, (Arc<ReplicaFeed>, Instant)>>);

impl Feeds {
    /// The next update. The caller must confirm its ownership afterwards, or a deposed owner would vouch for an old state.
    ///
    /// # Errors
    /// As [`ReplicaFeed::update`].
    pub async fn answer(&self, tablet: &Tablet, request: &FollowRequest) -> Result<FollowResponse> {
        if let Some(tail) = &request.tail {
            return Ok(FollowResponse {
                update: self.renew((tablet.id(), request.server)).tail(tablet, Seq(tail.after)).await?,
                waited_us: 0,
            });
        }
        let (arrived, cursor) = (Instant::now(), ReplicaCursor::decode(&request.cursor)?);
        if cursor.digest.is_some() {
            tablet.reaches(cursor.seq.next(), IDLE_INTERVAL).await;
        }
        let waited_us = arrived.elapsed().as_micros() as u64;
        Ok(FollowResponse { update: self.renew((tablet.id(), request.server)).update(tablet, &cursor)?.encode()?, waited_us })
    }

    fn renew(&self, id: FeedId) -> Arc<ReplicaFeed> {
        let (mut feeds, now) = (self.0.lock(), Instant::now());
        let (feed, polled) = feeds.entry(id).or_insert_with(|| (Arc::default(), now));
        *polled = now;
        feed.clone()
    }

    pub(super) fn expire(&self) {
        self.0.lock().retain(|_, (_, polled)| polled.elapsed() < FEED_TTL);
    }
}
