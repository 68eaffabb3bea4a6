//! The marker of an export: the last committed message of a compacted topic with one partition. All calls block.
//!
//! The offsets of a consumer group could be committed in a transaction too, but Kafka deletes them after a week without a commit.

use crate::client::{Cluster, MARKER_PREFIX, Scanner, TIMEOUT};
use connector_api::{Failure, Result};
use rdkafka::{Message, Offset};
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

pub(super) const KEY: &[u8] = b"marker";
/// The offsets at the topic's end that are read first, and the factor by which they grow.
const TAIL: i64 = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Marker {
    pub owner: String,
    pub epoch: u64,
    pub checkpoint: Option<String>,
    /// The ids of the Avro schemas that the topic was written with.
    pub schema_ids: Option<[u32; 2]>,
    /// For each partition that keys are spread over, the offset after its last message. It is empty before the first write.
    pub ends: Vec<i64>,
    /// Their first offsets. Compaction does not move them, but retention does.
    pub beginnings: Vec<i64>,
    /// The ends of all partitions when the last snapshot began.
    pub snapshot_from: Vec<i64>,
}

pub(super) struct MarkerTopic {
    pub name: String,
    /// The last stable offset at the last read, with the marker before it.
    cache: Option<(i64, Option<Marker>)>,
}

impl MarkerTopic {
    pub fn of(topic: &str) -> Self {
        Self { name: format!("{MARKER_PREFIX}{topic}"), cache: None }
    }

    /// The marker before the first open transaction.
    pub fn read(&mut self, cluster: &Cluster, scanner: &Scanner) -> Result<Option<Marker>> {
        if cluster.find(&self.name)?.is_none() {
            return Ok(None);
        }
        let end = cluster.stable_offsets(&self.name)?.first().copied().unwrap_or(0);
        if let Some((_, marker)) = self.cache.as_ref().filter(|(known, _)| *known == end) {
            return Ok(marker.clone());
        }
        let (mut last, mut tail, mut from) = (None, TAIL, end);
        while last.is_none() && from > 0 {
            (from, tail) = (end.saturating_sub(tail).max(0), tail.saturating_mul(TAIL));
            let outcome = scanner.scan(&self.name, 0..1, Offset::Offset(from), |message| {
                if message.key() == Some(KEY) {
                    last = Some(message.payload().map(serde_json::from_slice::<Marker>));
                }
                Ok(true)
            });
            outcome.map_err(|failure| failure.context(&self.name))?;
        }
        let damaged =
            |_| Failure::incompatible(format!("the marker in {} is damaged: delete that topic, and set `overwrite: true`", self.name));
        let marker = last.flatten().transpose().map_err(damaged)?;
        self.cache = Some((end, marker.clone()));
        Ok(marker)
    }

    /// The marker after all transactions that have begun.
    pub fn read_settled(&mut self, cluster: &Cluster, scanner: &Scanner) -> Result<Option<Marker>> {
        if cluster.find(&self.name)?.is_some() {
            settle(cluster, &self.name)?;
        }
        self.read(cluster, scanner)
    }
}

/// Waits until consumers can read all present messages of a topic. A commit returns before its partitions show it.
pub(super) fn settle(cluster: &Cluster, topic: &str) -> Result<()> {
    let (ends, started) = (cluster.offsets(topic, Offset::End)?, Instant::now());
    while cluster.stable_offsets(topic)?.iter().zip(&ends).any(|(stable, end)| stable < end) {
        if started.elapsed() >= TIMEOUT {
            return Err(Failure::transient(format!("another producer has an open transaction in {topic}")));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
