//! Reads the committed messages of a topic up to its present end.

use super::cluster::{Cluster, TIMEOUT};
use super::observer::{self, Client, failure, is_harmless};
use super::settings;
use connector_api::{Failure, Result};
use rdkafka::consumer::Consumer;
use rdkafka::error::KafkaError;
use rdkafka::message::{BorrowedMessage, OwnedMessage};
use rdkafka::{Offset, TopicPartitionList};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Instant;

const SAMPLE_MESSAGES: usize = 1000;
const SAMPLE_BYTES: usize = 16 << 20;
/// The fewest offsets that are sampled of a partition. Its last ones may be transaction markers.
const MIN_TAIL: usize = 10;

pub(crate) struct Scanner(Client);

impl Scanner {
    pub fn new(cluster: &Cluster) -> Result<Self> {
        let mut settings = settings::consumer(&cluster.settings);
        settings.set("enable.partition.eof", "true").set("auto.offset.reset", "earliest").set("fetch.wait.max.ms", "10");
        observer::create(&settings).map(Self)
    }

    /// Fails unless the user may read the topic.
    pub fn check(&self, topic: &str) -> Result<()> {
        self.scan(topic, 0..1, Offset::End, |_| Ok(false))
    }

    /// Some of the last messages.
    pub fn sample(&self, topic: &str, partitions: i32) -> Result<Vec<OwnedMessage>> {
        let from = Offset::OffsetTail(MIN_TAIL.max(SAMPLE_MESSAGES / partitions.max(1) as usize) as i64);
        let (mut messages, mut bytes, started) = (Vec::new(), 0, Instant::now());
        let outcome = self.scan(topic, 0..partitions, from, |message| {
            bytes += message.key_len() + message.payload_len();
            messages.push(message.detach());
            Ok(messages.len() < SAMPLE_MESSAGES && bytes < SAMPLE_BYTES && started.elapsed() < TIMEOUT)
        });
        if messages.is_empty() { outcome.map(|()| messages) } else { Ok(messages) }
    }

    /// Calls `visit` until it returns false, or all partitions are at their last stable offset.
    pub fn scan(
        &self,
        topic: &str,
        partitions: Range<i32>,
        from: Offset,
        visit: impl FnMut(&BorrowedMessage<'_>) -> Result<bool>,
    ) -> Result<()> {
        let mut assignment = TopicPartitionList::new();
        partitions.clone().try_for_each(|partition| assignment.add_partition_offset(topic, partition, from)).map_err(failure)?;
        self.0.fetch_metadata(Some(topic), TIMEOUT).and_then(|_| self.0.assign(&assignment)).map_err(failure)?;
        let outcome = self.read(partitions.collect(), visit);
        outcome.and(self.0.unassign().map_err(failure))
    }

    fn read(&self, mut unread: BTreeSet<i32>, mut visit: impl FnMut(&BorrowedMessage<'_>) -> Result<bool>) -> Result<()> {
        let mut heard_at = Instant::now();
        while !unread.is_empty() {
            match TIMEOUT.checked_sub(heard_at.elapsed()).and_then(|left| self.0.poll(left)) {
                Some(Ok(message)) => {
                    if !visit(&message)? {
                        break;
                    }
                    heard_at = Instant::now();
                }
                Some(Err(KafkaError::PartitionEOF(partition))) => _ = unread.remove(&partition),
                Some(Err(error)) if is_harmless(&error) => {}
                Some(Err(error)) => return Err(failure(error)),
                None => return Err(Failure::transient("its leader does not answer: check advertised.listeners")),
            }
        }
        Ok(())
    }
}
