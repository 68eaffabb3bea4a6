//! The blocking consumer, which turns messages into batches of events.
//!
//! It commits only when every partition is exactly at the cut of a [`Head`], and holds back the messages after that cut.
//!
//! The watermark does not come from message timestamps. It is the time of the newest [`Head`] that all partitions have reached, so a
//! silent partition never holds it back.

use crate::brokers::{Brokers, Offsets, TIMEOUT};
use crate::heads::Head;
use crate::observer::{self, Client, failure, is_harmless};
use crate::position::{Cursor, LogPosition, have_reached};
use crate::rows::Format;
use crate::settings;
use connector_api::{Event, Failure, Result};
use rdkafka::consumer::Consumer;
use rdkafka::message::OwnedMessage;
use rdkafka::{Message, Offset, TopicPartitionList};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

const BATCH_INTERVAL: Duration = Duration::from_millis(50);
const BATCH_MESSAGES: usize = 4096;
const BATCH_BYTES: usize = 1 << 20;
/// The heads that a lagging reader remembers.
const MAX_HEADS: usize = 64;
/// The size of the held messages at which the reader gives up its cut for the newest one.
const MAX_HELD_BYTES: usize = 16 << 20;
/// How often a reader that is far from its cut reports its position.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

struct Topic {
    table: usize,
    format: Format,
    cursors: Vec<Cursor>,
    /// The offsets of the next commit.
    cut: Vec<i64>,
    /// The number of partitions that the consumer reads.
    assigned: usize,
}

pub(crate) struct Reader {
    consumer: Client,
    cluster: String,
    topics: BTreeMap<String, Topic>,
    /// The heads that are not reached yet, oldest first.
    heads: VecDeque<Head>,
    next_cut: Option<Offsets>,
    held: Vec<OwnedMessage>,
    held_bytes: usize,
    reported_at: Instant,
}

impl Reader {
    /// `cursors` has one entry for each captured topic.
    pub fn new(brokers: &Brokers, cursors: Vec<Vec<Cursor>>) -> Result<Self> {
        let consumer = observer::create(settings::consumer(&brokers.settings).set("statistics.interval.ms", "2000"))?;
        let topics = brokers.tables.iter().zip(cursors).enumerate().map(|(table, (source, cursors))| {
            (source.name.clone(), Topic { table, format: Format::new(source, brokers.key_type), cursors, cut: Vec::new(), assigned: 0 })
        });
        Ok(Self {
            consumer,
            cluster: brokers.cluster_id.clone(),
            topics: topics.collect(),
            heads: VecDeque::new(),
            next_cut: None,
            held: Vec::new(),
            held_bytes: 0,
            reported_at: Instant::now(),
        })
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
        self.next_cut = Some(head.cut.clone());
        self.heads.truncate(MAX_HEADS - 1);
        self.heads.push_back(head);
        Ok(())
    }

    /// Some changes, and a commit if they reach the cut.
    pub fn next_batch(&mut self) -> Result<Vec<Event>> {
        let mut events = if self.is_at_cut() || self.held_bytes >= MAX_HELD_BYTES { self.advance_cut()? } else { Vec::new() };
        if self.held_bytes < MAX_HELD_BYTES {
            self.poll(&mut events)?;
        } else {
            std::thread::sleep(BATCH_INTERVAL);
        }
        self.skip_empty_offsets()?;
        if self.is_at_cut() || self.reported_at.elapsed() >= PROGRESS_INTERVAL {
            events.push(self.report());
        }
        Ok(events)
    }

    fn is_at_cut(&self) -> bool {
        self.topics.values().all(|topic| have_reached(&topic.cursors, topic.cut.iter().copied()))
    }

    /// Takes the newest cut, and returns the held changes before it.
    fn advance_cut(&mut self) -> Result<Vec<Event>> {
        let mut events = Vec::new();
        let Some(cut) = self.next_cut.take() else { return Ok(events) };
        self.topics.values_mut().for_each(|topic| topic.cut.clone_from(&cut[topic.table]));
        for message in std::mem::take(&mut self.held) {
            let topic = self.topics.get_mut(message.topic()).ok_or_else(unassigned)?;
            if message.offset() < topic.limit(message.partition()) {
                self.held_bytes -= weight(&message);
                events.extend(topic.accept(&message)?);
            } else {
                self.held.push(message);
            }
        }
        Ok(events)
    }

    fn poll(&mut self, events: &mut Vec<Event>) -> Result<()> {
        let (mut bytes, started) = (0, Instant::now());
        while events.len() < BATCH_MESSAGES && bytes < BATCH_BYTES {
            let message = match BATCH_INTERVAL.checked_sub(started.elapsed()).and_then(|left| self.consumer.poll(left)) {
                Some(Ok(message)) => message,
                Some(Err(error)) if is_harmless(&error) => continue,
                Some(Err(error)) => return Err(failure(error)),
                None => break,
            };
            bytes += weight(&message);
            let topic = self.topics.get_mut(message.topic()).ok_or_else(unassigned)?;
            if message.offset() < topic.limit(message.partition()) {
                events.extend(topic.accept(&message)?);
            } else {
                self.held_bytes += weight(&message);
                self.held.push(message.detach().replace_headers(None));
            }
        }
        Ok(())
    }

    /// Moves past offsets without a message. The consumer's position covers transaction markers and aborted messages, and only its
    /// statistics cover an end that compaction has removed.
    fn skip_empty_offsets(&mut self) -> Result<()> {
        let (positions, statistics) = (self.consumer.position().map_err(failure)?, self.consumer.context().statistics.lock().take());
        for entry in positions.elements() {
            let topic = self.topics.get_mut(entry.topic()).ok_or_else(unassigned)?;
            let limit = topic.limit(entry.partition());
            let cursor = topic.cursors.get_mut(entry.partition() as usize).ok_or_else(unassigned)?;
            let end = statistics.as_ref().and_then(|statistics| statistics.drained_end(entry.topic(), entry.partition()));
            cursor.next = cursor.next.max(entry.offset().to_raw().max(end).unwrap_or(0).min(limit));
        }
        Ok(())
    }

    fn report(&mut self) -> Event {
        self.reported_at = Instant::now();
        let topics = self.topics.iter().map(|(name, topic)| (name.clone(), topic.cursors.clone())).collect();
        let position = LogPosition { cluster: self.cluster.clone(), topics }.to_text();
        if !self.is_at_cut() {
            return Event::Progress(position);
        }
        let is_reached =
            |head: &&Head| self.topics.values().all(|topic| have_reached(&topic.cursors, head.ends[topic.table].iter().copied()));
        let reached = self.heads.iter().take_while(is_reached).count();
        let time = self.heads.drain(..reached).next_back().map(|head| head.time);
        Event::Commit { position, time }
    }
}

impl Topic {
    /// The first offset that is held back. A partition that is newer than the cut is held back whole.
    fn limit(&self, partition: i32) -> i64 {
        self.cut.get(partition as usize).copied().unwrap_or(0)
    }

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

fn weight(message: &impl Message) -> usize {
    size_of::<OwnedMessage>() + message.key().map_or(0, <[u8]>::len) + message.payload().map_or(0, <[u8]>::len)
}

/// The event for a topic whose log no longer matches the cursors.
pub(crate) fn reread(table: usize, topic: &str) -> Event {
    tracing::warn!(topic, "the topic was replaced or truncated; it will be read again from its beginning");
    Event::Resnapshot(table)
}

fn unassigned() -> Failure {
    Failure::transient("the Kafka client has read a partition that was not assigned")
}
