//! The blocking consumer, which turns messages into batches of events.
//!
//! The watermark does not come from message timestamps. It is the time of the newest [`Head`] that all partitions have reached, so a
//! silent partition never holds it back.

use crate::brokers::{Brokers, Offsets, TIMEOUT};
use crate::observer::{self, Client, failure, is_harmless};
use crate::position::{Cursor, LogPosition, have_reached};
use crate::rows::Format;
use crate::settings;
use common::time::Micros;
use connector_api::{Event, Failure, Result};
use rdkafka::consumer::Consumer;
use rdkafka::{Message, Offset, TopicPartitionList};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

const BATCH_INTERVAL: Duration = Duration::from_millis(50);
const BATCH_MESSAGES: usize = 4096;
const BATCH_BYTES: usize = 1 << 20;
/// The heads that a lagging reader remembers.
const MAX_HEADS: usize = 64;

/// The ends of all partitions. They include every message that was acknowledged before `time`.
#[derive(Clone)]
pub(crate) struct Head {
    pub time: Micros,
    pub ends: Offsets,
}

struct Topic {
    table: usize,
    format: Format,
    cursors: Vec<Cursor>,
    /// The number of partitions that the consumer reads.
    assigned: usize,
}

pub(crate) struct Reader {
    consumer: Client,
    cluster: String,
    topics: BTreeMap<String, Topic>,
    /// The heads that are not reached yet, oldest first.
    heads: VecDeque<Head>,
}

impl Reader {
    /// `cursors` has one entry for each captured topic.
    pub fn new(brokers: &Brokers, cursors: Vec<Vec<Cursor>>) -> Result<Self> {
        let consumer = observer::create(settings::consumer(&brokers.settings).set("statistics.interval.ms", "2000"))?;
        let topics = brokers.tables.iter().zip(cursors).enumerate().map(|(table, (source, cursors))| {
            (source.name.clone(), Topic { table, format: Format::new(source, brokers.key_type), cursors, assigned: 0 })
        });
        Ok(Self { consumer, cluster: brokers.cluster_id.clone(), topics: topics.collect(), heads: VecDeque::new() })
    }

    /// Remembers a head, and starts to read its new partitions.
    pub fn add_head(&mut self, head: Head) -> Result<()> {
        for (name, topic) in self.topics.iter_mut().filter(|(_, topic)| topic.assigned < head.ends[topic.table].len()) {
            topic.cursors.resize(head.ends[topic.table].len().max(topic.cursors.len()), Cursor::default());
            let mut added = TopicPartitionList::new();
            for (partition, cursor) in (0..).zip(&topic.cursors).skip(topic.assigned) {
                added.add_partition_offset(name, partition, Offset::Offset(cursor.resume_offset())).map_err(failure)?;
            }
            // The consumer rejects partitions that its own metadata lacks.
            self.consumer.fetch_metadata(Some(name), TIMEOUT).and_then(|_| self.consumer.incremental_assign(&added)).map_err(failure)?;
            topic.assigned = topic.cursors.len();
        }
        self.heads.truncate(MAX_HEADS - 1);
        self.heads.push_back(head);
        Ok(())
    }

    /// Some changes and their commit.
    pub fn next_batch(&mut self) -> Result<Vec<Event>> {
        let (mut events, mut bytes, started) = (Vec::new(), 0, Instant::now());
        while events.len() < BATCH_MESSAGES && bytes < BATCH_BYTES {
            let message = match BATCH_INTERVAL.checked_sub(started.elapsed()).and_then(|left| self.consumer.poll(left)) {
                Some(Ok(message)) => message,
                Some(Err(error)) if is_harmless(&error) => continue,
                Some(Err(error)) => return Err(failure(error)),
                None => break,
            };
            bytes += message.key_len() + message.payload_len();
            events.extend(self.topics.get_mut(message.topic()).ok_or_else(unassigned)?.accept(&message)?);
        }
        self.skip_empty_offsets()?;
        events.push(self.commit());
        Ok(events)
    }

    /// Moves past offsets without a message. The consumer's position covers transaction markers and aborted messages, and only its
    /// statistics cover an end that compaction has removed.
    fn skip_empty_offsets(&mut self) -> Result<()> {
        let (positions, statistics) = (self.consumer.position().map_err(failure)?, self.consumer.context().statistics.lock().take());
        for entry in positions.elements() {
            let topic = self.topics.get_mut(entry.topic()).ok_or_else(unassigned)?;
            let cursor = topic.cursors.get_mut(entry.partition() as usize).ok_or_else(unassigned)?;
            let end = statistics.as_ref().and_then(|statistics| statistics.drained_end(entry.topic(), entry.partition()));
            cursor.next = cursor.next.max(entry.offset().to_raw().max(end).unwrap_or(0));
        }
        Ok(())
    }

    fn commit(&mut self) -> Event {
        let is_reached =
            |head: &&Head| self.topics.values().all(|topic| have_reached(&topic.cursors, head.ends[topic.table].iter().copied()));
        let reached = self.heads.iter().take_while(is_reached).count();
        let time = self.heads.drain(..reached).next_back().map(|head| head.time);
        let topics = self.topics.iter().map(|(name, topic)| (name.clone(), topic.cursors.clone())).collect();
        Event::Commit { position: LogPosition { cluster: self.cluster.clone(), topics }.to_text(), time }
    }
}

impl Topic {
    fn accept(&mut self, message: &impl Message) -> Result<Option<Event>> {
        let cursor = self.cursors.get_mut(message.partition() as usize).ok_or_else(unassigned)?;
        let last = Some((message.offset(), message.timestamp().to_millis()));
        if message.offset() < cursor.next {
            return Ok((last != cursor.last).then(|| reread(self.table, message.topic())));
        }
        *cursor = Cursor { next: message.offset() + 1, last };
        Ok(Some(Event::Change(self.table, self.format.change(message))))
    }
}

/// The event for a topic whose log no longer matches the cursors.
pub(crate) fn reread(table: usize, topic: &str) -> Event {
    tracing::warn!(topic, "the topic was replaced or truncated; it will be read again from its beginning");
    Event::Resnapshot(table)
}

fn unassigned() -> Failure {
    Failure::transient("the Kafka client has read a partition that was not assigned")
}
