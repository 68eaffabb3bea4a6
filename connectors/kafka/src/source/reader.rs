//! The blocking consumer, which turns messages into batches of events.
//!
//! It commits only when every partition is exactly at the cut of a [`Head`], and holds back the messages after that cut. A topic that is
//! before the end of its snapshot delays no commit, because readers do not see it.
//!
//! The watermark does not come from message timestamps. It is the time of the newest [`Head`] that all partitions have reached, so a
//! silent partition never holds it back.

use super::brokers::{Brokers, Offsets, Warning};
use super::continuity;
use super::headers::Headers;
use super::heads::Head;
use super::position::{Caveat, Cursor, LogPosition};
use super::rewind::Plan;
use super::topic::{Halt, REPLACED, Topic, unassigned};
use crate::client::observer::{self, Client, failure, is_harmless};
use crate::client::{TIMEOUT, settings};
use common::time::SystemClock;
use connector_api::{Event, Result};
use rdkafka::consumer::Consumer;
use rdkafka::message::OwnedMessage;
use rdkafka::{Message, Offset, TopicPartitionList};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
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
/// How often landmarks are checked and renewed, and how often while a topic has none.
const LANDMARK_INTERVAL: Duration = Duration::from_secs(1);
const FIRST_LANDMARK_INTERVAL: Duration = Duration::from_millis(200);
/// A reader that is at most this far behind has caught up. Compaction needs longer to remove a tombstone, whatever its settings.
const MIN_TOMBSTONE_MILLIS: i64 = 2_000;
/// A snapshot that is faster than this gets no warning of missed tombstones.
const MIN_SNAPSHOT_MILLIS: i64 = 60_000;
/// How far the timestamps of one producer's messages may be out of order.
const REPLAY_MILLIS: i64 = 10_000;

pub(super) struct Reader {
    brokers: Arc<Brokers>,
    consumer: Client,
    /// The cursors and notes of the topics that are not read.
    skipped: LogPosition,
    topics: BTreeMap<String, Topic>,
    /// The heads that are not reached yet, oldest first.
    heads: VecDeque<Head>,
    next_cut: Option<Offsets>,
    held: Vec<OwnedMessage>,
    held_bytes: usize,
    reported_at: Instant,
    measured_at: Instant,
}

impl Reader {
    pub fn new(brokers: Arc<Brokers>, topics: Vec<Topic>, skipped: LogPosition) -> Result<Self> {
        Ok(Self {
            consumer: consumer(&brokers)?,
            topics: topics.into_iter().map(|topic| (brokers.name(topic.table).to_owned(), topic)).collect(),
            brokers,
            skipped,
            heads: VecDeque::new(),
            next_cut: None,
            held: Vec::new(),
            held_bytes: 0,
            reported_at: Instant::now(),
            measured_at: Instant::now(),
        })
    }

    /// Remembers a head, and starts to read its new partitions.
    pub fn add_head(&mut self, head: Head) -> Result<()> {
        for topic in self.topics.values_mut() {
            topic.cursors.resize(head.ends[topic.table].len().max(topic.cursors.len()), Cursor::default());
        }
        self.next_cut = Some(head.cut.clone());
        self.heads.truncate(MAX_HEADS - 1);
        self.heads.push_back(head);
        self.assign()
    }

    fn assign(&mut self) -> Result<()> {
        for (name, topic) in self.topics.iter_mut().filter(|(_, topic)| topic.assigned < topic.cursors.len()) {
            let mut added = TopicPartitionList::new();
            for (partition, cursor) in (0..).zip(&topic.cursors).skip(topic.assigned) {
                added.add_partition_offset(name, partition, Offset::Offset(cursor.resume_offset())).map_err(failure)?;
            }
            // The consumer rejects partitions that its own metadata lacks.
            self.consumer.fetch_metadata(Some(name), TIMEOUT).and_then(|_| self.consumer.incremental_assign(&added)).map_err(failure)?;
            topic.assigned = topic.cursors.len();
        }
        Ok(())
    }

    /// Some changes, and a commit if they reach the cut.
    pub fn next_batch(&mut self) -> Result<Vec<Event>> {
        let mut events = Vec::new();
        if self.is_at_cut() || self.held_bytes >= MAX_HELD_BYTES {
            self.advance_cut(&mut events)?;
        }
        if self.held_bytes < MAX_HELD_BYTES {
            self.poll(&mut events)?;
        } else {
            std::thread::sleep(BATCH_INTERVAL);
        }
        self.skip_empty_offsets()?;
        self.check_ids(&mut events);
        self.check_landmarks(&mut events)?;
        self.check_tombstones(&mut events)?;
        if self.topics.values().any(|topic| topic.halt.is_some()) {
            self.reopen()?;
        }
        let is_visible = self.topics.is_empty() || self.topics.values().any(|topic| !topic.is_copying());
        if (is_visible && self.is_at_cut()) || self.reported_at.elapsed() >= PROGRESS_INTERVAL {
            self.report(&mut events);
        }
        Ok(events)
    }

    /// A snapshot that is stuck at its next message allows no commit, which would count as progress.
    fn is_at_cut(&self) -> bool {
        self.topics.values().all(|topic| (topic.is_copying() && topic.has_advanced) || topic.has_reached(&topic.cut))
    }

    /// Takes the newest cut, and sends the held changes before it.
    fn advance_cut(&mut self, events: &mut Vec<Event>) -> Result<()> {
        let Some(cut) = self.next_cut.take() else { return Ok(()) };
        self.topics.values_mut().for_each(|topic| topic.cut.clone_from(&cut[topic.table]));
        for message in std::mem::take(&mut self.held) {
            let topic = self.topics.get_mut(message.topic()).ok_or_else(unassigned)?;
            if message.offset() < topic.limit(message.partition()) {
                self.held_bytes -= held_weight(&message);
                topic.accept(&message, events)?;
            } else {
                self.held.push(message);
            }
        }
        Ok(())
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
            let (topic, sent) = (self.topics.get_mut(message.topic()).ok_or_else(unassigned)?, events.len());
            if message.offset() < topic.limit(message.partition()) {
                topic.accept(&message, events)?;
            } else {
                let held = if topic.converter.needs_headers() { message.detach() } else { message.detach().replace_headers(None) };
                self.held_bytes += held_weight(&held);
                self.held.push(held);
            }
            // A decoded message can be much larger than its bytes.
            bytes += weight(&message).max(events[sent..].iter().map(Event::weight).sum());
        }
        Ok(())
    }

    /// Moves past offsets without a message. The consumer's position covers transaction markers and aborted messages, and only its
    /// statistics cover an end that compaction has removed.
    fn skip_empty_offsets(&mut self) -> Result<()> {
        let (positions, statistics) = (self.consumer.position().map_err(failure)?, self.consumer.context().statistics.lock().take());
        for entry in positions.elements() {
            let topic = self.topics.get_mut(entry.topic()).ok_or_else(unassigned)?;
            let end = statistics.as_ref().and_then(|statistics| statistics.drained_end(entry.topic(), entry.partition()));
            let next = entry.offset().to_raw().max(end).unwrap_or(0).min(topic.limit(entry.partition()));
            let cursor = topic.cursors.get_mut(entry.partition() as usize).ok_or_else(unassigned)?;
            if topic.halt.is_none() && next > cursor.next {
                (cursor.next, topic.has_hole) = (next, true);
            }
        }
        Ok(())
    }

    /// Each sample of the heads describes the topics, which renews their ids. A stored position may have none yet.
    fn check_ids(&mut self, events: &mut Vec<Event>) {
        for (name, topic) in self.topics.iter_mut().filter(|(_, topic)| topic.halt.is_none()) {
            if continuity::has_other_id(&self.brokers.cluster, name, &topic.notes) {
                topic.reread(REPLACED, events);
            } else if topic.notes.id.is_none() {
                topic.notes.id = self.brokers.cluster.topic_id(name);
            }
        }
    }

    /// Measures the new landmarks before it checks the old ones, so that no replacement can fall between the two.
    fn check_landmarks(&mut self, events: &mut Vec<Event>) -> Result<()> {
        let lacks_one = |topic: &Topic| topic.notes.landmark.is_none() && continuity::candidate(&topic.cursors).is_some();
        if self.measured_at.elapsed() < if self.topics.values().any(lacks_one) { FIRST_LANDMARK_INTERVAL } else { LANDMARK_INTERVAL } {
            return Ok(());
        }
        let (brokers, topics) = (&*self.brokers, || self.topics.values().filter(|topic| topic.halt.is_none()));
        let new: Vec<_> = topics().filter_map(|topic| Some((brokers.name(topic.table), continuity::candidate(&topic.cursors)?))).collect();
        let old: Vec<_> = topics().filter_map(|topic| Some((brokers.name(topic.table), topic.notes.landmark?))).collect();
        let (measured, checked) = (continuity::measure(&brokers.cluster, &new)?, continuity::measure(&brokers.cluster, &old)?);
        for ((name, _), _) in old.iter().zip(checked).filter(|((_, landmark), checked)| landmark != checked) {
            self.topics.get_mut(*name).ok_or_else(unassigned)?.reread(REPLACED, events);
        }
        for ((name, _), landmark) in new.iter().zip(measured).filter(|(_, landmark)| landmark.1 > 0) {
            if let Some(topic) = self.topics.get_mut(*name).filter(|topic| topic.halt.is_none()) {
                topic.notes.landmark = Some(landmark);
            }
        }
        self.measured_at = Instant::now();
        Ok(())
    }

    /// A hole that is older than `delete.retention.ms` may have held a tombstone. A snapshot repairs that if it replaces the table.
    fn check_tombstones(&mut self, events: &mut Vec<Event>) -> Result<()> {
        let (brokers, now) = (&*self.brokers, now_millis());
        for topic in self.topics.values_mut().filter(|topic| topic.halt.is_none()) {
            let (has_hole, age) = (std::mem::take(&mut topic.has_hole), now - *topic.notes.read_at.get_or_insert(now));
            let is_old = age > if topic.may_reread { MIN_TOMBSTONE_MILLIS } else { MIN_SNAPSHOT_MILLIS };
            if !has_hole || !is_old || brokers.formats[topic.table].keeps_history {
                continue;
            }
            if !brokers.policy(topic.table)?.is_some_and(|policy| policy.compacts && age > policy.tombstone_millis) {
                continue;
            }
            if topic.may_reread && Plan::new(brokers, topic.table, Some(&topic.cursors), &topic.notes)?.replaces {
                topic.reread("compaction may have removed tombstones before they were read", events);
            } else {
                topic.may_reread = false;
                brokers.warn(topic.table, Warning::Caveat, Some(topic.notes.caveat.get_or_insert(Caveat::MissedTombstones).text()));
            }
        }
        Ok(())
    }

    /// Replaces the consumer, which has read past the cursors of a halted topic.
    fn reopen(&mut self) -> Result<()> {
        for (name, mut topic) in std::mem::take(&mut self.topics) {
            match topic.halt.take() {
                Some(Halt::Skip) => {
                    topic.notes.is_skipped = true;
                    self.skipped.topics.insert(name.clone(), topic.cursors);
                    self.skipped.notes.insert(name, topic.notes);
                    continue;
                }
                Some(Halt::Replay(own, millis)) => {
                    let offsets = self.brokers.cluster.offsets(&name, Offset::Offset(millis.saturating_sub(REPLAY_MILLIS).max(0)))?;
                    let starts = topic.notes.start.as_ref().map_or(&[][..], |(_, offsets)| offsets.as_slice());
                    for (partition, (cursor, offset)) in topic.cursors.iter_mut().zip(offsets).enumerate() {
                        let offset = offset.max(starts.get(partition).copied().unwrap_or(0));
                        if partition as i32 != own && offset < cursor.next {
                            *cursor = Cursor::at(offset);
                        }
                    }
                }
                None => {}
            }
            topic.assigned = 0;
            self.topics.insert(name, topic);
        }
        (self.consumer, self.held, self.held_bytes) = (consumer(&self.brokers)?, Vec::new(), 0);
        self.assign()
    }

    fn report(&mut self, events: &mut Vec<Event>) {
        self.reported_at = Instant::now();
        let (is_at_cut, mut position) = (self.is_at_cut(), self.skipped.clone());
        for (name, topic) in &mut self.topics {
            topic.finish_moves(events);
            if let Some(head) = self.heads.iter().rfind(|head| is_at_cut && topic.has_reached(&head.ends[topic.table])) {
                topic.may_reread |= now_millis() - head.time.0 / 1000 < MIN_TOMBSTONE_MILLIS;
                topic.notes.read_at = topic.notes.read_at.max(Some(head.time.0 / 1000));
            }
            if is_at_cut && !topic.is_copying() {
                topic.notes.end.clear();
            }
            position.topics.insert(name.clone(), topic.cursors.clone());
            position.notes.insert(name.clone(), topic.notes.clone());
        }
        if !is_at_cut {
            return events.push(Event::Progress(position.to_text()));
        }
        let visible: Vec<_> = self.topics.values().filter(|topic| !topic.is_copying()).collect();
        let is_reached = |head: &&Head| !visible.is_empty() && visible.iter().all(|topic| topic.has_reached(&head.ends[topic.table]));
        let reached = self.heads.iter().take_while(is_reached).count();
        let time = self.heads.drain(..reached).next_back().map(|head| head.time);
        events.push(Event::Commit { position: position.to_text(), time });
    }
}

fn consumer(brokers: &Brokers) -> Result<Client> {
    observer::create(settings::consumer(&brokers.cluster.settings).set("statistics.interval.ms", "2000"))
}

fn now_millis() -> i64 {
    SystemClock::shared().now().0 / 1000
}

fn weight(message: &impl Message) -> usize {
    size_of::<OwnedMessage>() + message.key().map_or(0, <[u8]>::len) + message.payload().map_or(0, <[u8]>::len)
}

fn held_weight(message: &OwnedMessage) -> usize {
    weight(message) + Headers::of(message).map_or(0, |headers| headers.bytes())
}
