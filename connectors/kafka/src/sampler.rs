//! Reads the last messages of topics. All calls block.

use crate::brokers::{Brokers, TIMEOUT};
use crate::observer::{self, Client, failure, is_harmless};
use crate::settings;
use connector_api::{Failure, Result};
use rdkafka::consumer::Consumer;
use rdkafka::error::KafkaError;
use rdkafka::message::OwnedMessage;
use rdkafka::{Offset, TopicPartitionList};
use std::collections::BTreeSet;
use std::time::Instant;

const SAMPLE_MESSAGES: usize = 1000;
const SAMPLE_BYTES: usize = 16 << 20;
/// The fewest offsets that are read of a partition. Its last ones may be transaction markers.
const MIN_TAIL: usize = 10;

pub(crate) struct Sampler<'a> {
    brokers: &'a Brokers,
    consumer: Client,
}

impl<'a> Sampler<'a> {
    pub fn new(brokers: &'a Brokers) -> Result<Self> {
        let mut settings = settings::consumer(&brokers.settings);
        settings.set("enable.partition.eof", "true").set("auto.offset.reset", "earliest").set("fetch.wait.max.ms", "10");
        Ok(Self { brokers, consumer: observer::create(&settings)? })
    }

    /// Fails unless the topic exists and the user may read it.
    pub fn check(&self, topic: &str) -> Result<()> {
        self.brokers.partition_count(topic)?;
        self.read(topic, 1, Offset::End).map(drop)
    }

    pub fn sample(&self, topic: &str) -> Result<Vec<OwnedMessage>> {
        let partitions = self.brokers.partition_count(topic)?;
        self.read(topic, partitions, Offset::OffsetTail(MIN_TAIL.max(SAMPLE_MESSAGES / partitions.max(1) as usize) as i64))
    }

    fn read(&self, topic: &str, partitions: i32, from: Offset) -> Result<Vec<OwnedMessage>> {
        let (mut assignment, mut unread) = (TopicPartitionList::new(), BTreeSet::from_iter(0..partitions));
        unread.iter().try_for_each(|partition| assignment.add_partition_offset(topic, *partition, from)).map_err(failure)?;
        self.consumer.fetch_metadata(Some(topic), TIMEOUT).and_then(|_| self.consumer.assign(&assignment)).map_err(failure)?;
        let (mut messages, mut bytes, started) = (Vec::new(), 0, Instant::now());
        while !unread.is_empty() && messages.len() < SAMPLE_MESSAGES && bytes < SAMPLE_BYTES {
            match self.consumer.poll(TIMEOUT.saturating_sub(started.elapsed())) {
                Some(Ok(message)) => {
                    bytes += message.key_len() + message.payload_len();
                    messages.push(message.detach());
                }
                Some(Err(KafkaError::PartitionEOF(partition))) => _ = unread.remove(&partition),
                Some(Err(error)) if is_harmless(&error) => {}
                Some(Err(error)) => return Err(failure(error)),
                None if messages.is_empty() => return Err(Failure::transient("its leader does not answer: check advertised.listeners")),
                None => break,
            }
        }
        Ok(messages)
    }
}
