//! The protocol of the export. Each batch and the marker with its checkpoint are one transaction, so a consumer that reads only committed
//! messages gets each change once. All calls block.

use super::encoder::{Encoder, Record};
use super::marker::{self, Marker, MarkerTopic, settle};
use super::options::{MAX_PARTITIONS, Options};
use super::partitioner::partition;
use super::producer::{MAX_MESSAGE_BYTES, Producer};
use super::sweep::Sweep;
use crate::client::{Cluster, Policy, Scanner, TIMEOUT};
use crate::registry::Registry;
use connector_api::export::{Occupant, TargetConfig, fenced};
use connector_api::{Failure, Result};
use rdkafka::Offset;
use rdkafka::admin::{NewTopic, TopicReplication};
use std::collections::HashSet;
use std::time::{Duration, Instant};

/// The `max.compaction.lag.ms` of new topics: a week. It limits how long a topic that is written keeps replaced and erased values.
const COMPACTION_LAG: &str = "604800000";
/// The segments of a new marker topic are small, because only closed ones are compacted.
const MARKER_SEGMENT_BYTES: &str = "67108864";
/// The bytes of a batch besides the key and the value of its only message.
const BATCH_OVERHEAD: usize = 128;
const TOMBSTONES_PER_TRANSACTION: usize = 5_000;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How a topic differs from what the marker says.
#[derive(PartialEq, Eq)]
enum Damage {
    None,
    /// Retention has deleted its first messages.
    Expired,
    /// It is missing, new or truncated.
    Replaced,
}

pub(super) struct Writer {
    config: TargetConfig,
    options: Options,
    registry: Option<Registry>,
    cluster: Cluster,
    scanner: Scanner,
    markers: MarkerTopic,
    /// Set once the target is acquired.
    producer: Option<Producer>,
    /// As this writer has last committed it.
    marker: Marker,
}

impl Writer {
    pub fn connect(config: TargetConfig, options: Options, registry: Option<Registry>) -> Result<Self> {
        let cluster = Cluster::connect(&config.connection, "stele_export", Some(&config.name))?;
        let (scanner, markers) = (Scanner::new(&cluster)?, MarkerTopic::of(&config.name));
        Ok(Self { config, options, registry, cluster, scanner, markers, producer: None, marker: Marker::default() })
    }

    pub fn inspect(&mut self) -> Result<Occupant> {
        if let Some(marker) = self.markers.read(&self.cluster, &self.scanner)? {
            return Ok(Occupant::Export(marker.owner));
        }
        let is_empty = self.bounds()?.is_none_or(|(beginnings, ends)| beginnings == ends);
        Ok(if is_empty { Occupant::Nobody } else { Occupant::Unknown })
    }

    /// The marker is checked before the fence, so that a stale writer leaves its successor alone, and again once it cannot change.
    pub fn acquire(&mut self) -> Result<()> {
        let is_superseded = |marker: &Marker| marker.owner == self.config.owner && marker.epoch > self.config.epoch;
        let inspected = self.markers.read(&self.cluster, &self.scanner)?;
        if inspected.as_ref().is_some_and(is_superseded) {
            return Err(fenced());
        }
        let policy = self.cluster.find(&self.config.name)?.map(|_| self.policy(&self.config.name)).transpose()?;
        self.create(&self.markers.name, 1, &[("segment.bytes", MARKER_SEGMENT_BYTES)])?;
        let producer = Producer::fence(&self.cluster, &self.config.name, policy.map_or(usize::MAX, |policy| policy.max_message_bytes))?;
        let stored = self.markers.read_settled(&self.cluster, &self.scanner)?.unwrap_or_default();
        let has_new_owner = stored.owner != self.config.owner && stored.owner != inspected.unwrap_or_default().owner;
        if is_superseded(&stored) || has_new_owner {
            return Err(fenced());
        }
        let checkpoint = stored.checkpoint.clone().filter(|_| stored.owner == self.config.owner);
        self.producer = Some(producer);
        self.commit(&[], Marker { owner: self.config.owner.clone(), epoch: self.config.epoch, checkpoint, ..stored })
    }

    /// Returns the encoder, and the most bytes of a key and a value together.
    pub fn prepare(&mut self) -> Result<(Encoder, usize)> {
        let (topic, schema) = (self.config.name.clone(), self.config.schema.clone());
        let encoder = match self.registry.as_ref().filter(|_| self.options.is_avro) {
            Some(registry) => Encoder::avro(schema, &topic, registry)?,
            None => Encoder::json(schema),
        };
        let policy = self.create(&topic, self.options.partitions, &[])?;
        let (beginnings, ends) = self.bounds()?.ok_or_else(|| Failure::transient("the topic was deleted"))?;
        if ends.len() > MAX_PARTITIONS as usize {
            return Err(Failure::incompatible(format!("{topic} has more than {MAX_PARTITIONS} partitions: change `to`")));
        }
        let (mut marker, damage) = (self.marker.clone(), self.damage(&beginnings, &ends));
        let key_id = |ids: Option<[u32; 2]>| ids.map(|[key, _]| key);
        if damage != Damage::Replaced && beginnings != ends && key_id(marker.schema_ids) != key_id(encoder.ids) {
            // A tombstone for the old bytes of a key would delete its row for a consumer that decodes keys.
            let advice = "delete the topic and resume the export, or change `to`";
            return Err(Failure::incompatible(format!("the keys in {topic} have another format or Avro schema: {advice}")));
        }
        if damage == Damage::Replaced {
            marker.ends = ends;
        }
        if damage != Damage::None || marker.schema_ids != encoder.ids {
            self.commit(&[], Marker { checkpoint: None, schema_ids: encoder.ids, beginnings, ..marker })?;
        }
        Ok((encoder, policy.max_message_bytes.min(MAX_MESSAGE_BYTES).saturating_sub(BATCH_OVERHEAD)))
    }

    pub fn checkpoint(&mut self) -> Result<Option<String>> {
        let stored = self.markers.read_settled(&self.cluster, &self.scanner)?;
        self.marker = stored.filter(|marker| marker.owner == self.config.owner && marker.epoch == self.config.epoch).ok_or_else(fenced)?;
        let is_intact = self.bounds()?.is_some_and(|(beginnings, ends)| self.damage(&beginnings, &ends) == Damage::None);
        Ok(self.marker.checkpoint.clone().filter(|_| is_intact))
    }

    /// The checkpoint of a snapshot is stored first, because its sweep commits tombstones without one.
    pub fn begin_snapshot(&mut self, checkpoint: String) -> Result<()> {
        let snapshot_from = self.check_topic()?;
        self.commit(&[], Marker { checkpoint: Some(checkpoint), snapshot_from, ..self.marker.clone() })
    }

    pub fn write(&mut self, records: &[Record], checkpoint: String) -> Result<()> {
        self.check_topic()?;
        self.commit(records, Marker { checkpoint: Some(checkpoint), ..self.marker.clone() })
    }

    /// Deletes the keys that the snapshot has not written, except those of its last batch. A repeated sweep sees its own tombstones.
    pub fn sweep(&self, last_batch: &[Record], is_cancelled: &dyn Fn() -> bool) -> Result<()> {
        let (topic, producer) = (self.config.name.as_str(), self.producer.as_ref().ok_or_else(fenced)?);
        let kept: HashSet<_> = last_batch.iter().map(|(key, _)| (partition(key, self.marker.ends.len()), key.as_slice())).collect();
        self.check_topic()?;
        settle(&self.cluster, topic)?;
        let sweep = Sweep { scanner: &self.scanner, topic, is_cancelled };
        for (number, from) in (0..).zip(self.marker.snapshot_from.iter().copied()).filter(|(_, from)| *from > 0) {
            sweep.run(number, from, |mut keys| {
                keys.retain(|key| !kept.contains(&(number, key.as_slice())));
                let delete = |keys: &[Vec<u8>]| keys.iter().try_for_each(|key| producer.send(topic, number, key, None));
                keys.chunks(TOMBSTONES_PER_TRANSACTION).try_for_each(|keys| producer.transact(|| delete(keys)))
            })?;
        }
        Ok(())
    }

    /// Keys keep their partition when partitions are added. Otherwise compaction would keep a value of each key in two of them.
    fn commit(&mut self, records: &[Record], mut marker: Marker) -> Result<()> {
        let (topic, producer, mut is_replaced) = (&self.config.name, self.producer.as_ref().ok_or_else(fenced)?, false);
        producer.transact(|| {
            for (key, value) in records {
                producer.send(topic, partition(key, marker.ends.len()), key, value.as_deref())?;
            }
            for (number, offsets) in producer.flush()? {
                let Some(end) = marker.ends.get_mut(number as usize) else { continue };
                is_replaced |= offsets.start < *end;
                *end = offsets.end;
            }
            if is_replaced {
                (marker.checkpoint, marker.ends) = (None, Vec::new());
            }
            producer.send(&self.markers.name, 0, marker::KEY, Some(serde_json::json!(marker).to_string().as_bytes()))
        })?;
        self.marker = marker;
        if is_replaced { Err(lost_messages()) } else { Ok(()) }
    }

    /// The first and the end offsets of the topic, if it exists.
    fn bounds(&self) -> Result<Option<(Vec<i64>, Vec<i64>)>> {
        let topic = &self.config.name;
        let count = self.cluster.find(topic)?;
        self.cluster.check_id()?;
        count.map(|_| Ok((self.cluster.offsets(topic, Offset::Beginning)?, self.cluster.offsets(topic, Offset::End)?))).transpose()
    }

    fn damage(&self, beginnings: &[i64], ends: &[i64]) -> Damage {
        let known = &self.marker;
        if known.ends.is_empty() || known.ends.len() > ends.len() || known.ends.iter().zip(ends).any(|(known, end)| end < known) {
            return Damage::Replaced;
        }
        if known.beginnings.iter().zip(beginnings).any(|(known, first)| first > known) { Damage::Expired } else { Damage::None }
    }

    /// Returns the topic's ends. It fails if the topic has lost messages, which the next attempt sends again.
    fn check_topic(&self) -> Result<Vec<i64>> {
        let intact = self.bounds()?.filter(|(beginnings, ends)| self.damage(beginnings, ends) == Damage::None);
        intact.map(|(_, ends)| ends).ok_or_else(lost_messages)
    }

    /// Creates a topic unless it exists, and waits until it can be used.
    fn create(&self, name: &str, partitions: i32, settings: &[(&str, &str)]) -> Result<Policy> {
        if self.cluster.find(name)?.is_none() {
            let mut topic = NewTopic::new(name, partitions, TopicReplication::Fixed(self.options.replication_factor));
            topic.config.extend([("cleanup.policy", "compact"), ("max.compaction.lag.ms", COMPACTION_LAG)]);
            topic.config.extend_from_slice(settings);
            self.cluster.create(&topic)?;
            let started = Instant::now();
            while self.cluster.offsets(name, Offset::End).is_err() && started.elapsed() < TIMEOUT {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        self.policy(name)
    }

    /// Fails unless the topic keeps the last message of each key for good.
    fn policy(&self, topic: &str) -> Result<Policy> {
        match self.cluster.policies(&[topic])?.remove(topic) {
            None => Err(Failure::transient(format!("cannot read the settings of {topic}: allow the user to DescribeConfigs"))),
            Some(policy) if policy.compacts && !policy.deletes => Ok(policy),
            Some(_) => Err(Failure::incompatible(format!("{topic} would lose rows: set its cleanup.policy to compact, and resume"))),
        }
    }
}

fn lost_messages() -> Failure {
    Failure::transient("the topic was deleted or has lost messages, so a new snapshot begins")
}
