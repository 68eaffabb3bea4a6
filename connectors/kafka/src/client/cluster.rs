//! A connected Kafka cluster: its topics, their settings, partitions and offsets.

use super::observer::{self, Client, Observer, failure, is_missing};
use super::settings;
use connector_api::{Connection, Failure, Result};
use rdkafka::admin::{AdminClient, AdminOptions, ConfigResource, NewTopic, OwnedResourceSpecifier, ResourceSpecifier};
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::Consumer;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode as Code};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);
/// The time limits of successive attempts to connect. A refused login shows only when an attempt ends.
const CONNECT_SECONDS: [u64; 3] = [1, 3, 8];

/// The settings of a topic that decide which messages it keeps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    pub compacts: bool,
    /// Whether messages expire by age or size.
    pub deletes: bool,
    /// How long compaction keeps a tombstone.
    pub tombstone_millis: i64,
    pub max_message_bytes: usize,
}

impl Policy {
    fn of(settings: &ConfigResource) -> Option<Self> {
        let text = |name: &str| settings.get(name).and_then(|entry| entry.value.as_deref());
        let cleanup = text("cleanup.policy")?;
        // Some servers of Kafka's protocol omit the two numbers. These are Kafka's defaults.
        Some(Self {
            compacts: cleanup.contains("compact"),
            deletes: cleanup.contains("delete"),
            tombstone_millis: text("delete.retention.ms").and_then(|number| number.parse().ok()).unwrap_or(86_400_000),
            max_message_bytes: text("max.message.bytes").and_then(|number| number.parse().ok()).unwrap_or(1 << 20),
        })
    }
}

pub(crate) struct Cluster {
    client: Client,
    /// Its end offsets stop before the first open transaction.
    stable_client: Client,
    pub settings: ClientConfig,
    pub id: String,
}

impl Cluster {
    /// `topic` only keeps the first request small, and may be missing.
    pub fn connect(connection: &Connection, client_id: &str, topic: Option<&str>) -> Result<Self> {
        let settings = settings::client(connection, client_id)?;
        let mut verbose = settings.clone();
        verbose.set("debug", "topic").set_log_level(RDKafkaLogLevel::Debug);
        // End offsets include open transactions, because committed messages can wait behind them.
        let client = observer::create(verbose.set("isolation.level", "read_uncommitted"))?;
        for limit in CONNECT_SECONDS.map(Duration::from_secs) {
            if client.fetch_metadata(topic, limit).is_ok() {
                let id = client.client().fetch_cluster_id(TIMEOUT).ok_or_else(|| Failure::transient("the cluster has no id"))?;
                let stable_client = observer::create(settings.clone().set("isolation.level", "read_committed"))?;
                return Ok(Self { client, stable_client, settings, id });
            }
            if take_errors(&client).iter().any(|code| matches!(code, Code::Authentication | Code::SSL)) {
                break;
            }
        }
        let reason = client.context().reason.lock().take().unwrap_or_else(|| "no broker answers: check the url and `tls`".into());
        Err(Failure::transient(reason).context("cannot connect"))
    }

    /// Fails if the last reply came from another cluster. The client follows such a change silently.
    pub fn check_id(&self) -> Result<()> {
        match self.client.client().fetch_cluster_id(TIMEOUT) {
            Some(id) if id != self.id => Err(Failure::transient("another cluster answers at this address")),
            _ => Ok(()),
        }
    }

    /// The topics that the user can see.
    pub fn topics(&self) -> Result<Vec<String>> {
        let metadata = self.explain(self.client.fetch_metadata(None, TIMEOUT))?;
        Ok(metadata.topics().iter().map(|topic| topic.name().to_owned()).collect())
    }

    /// The number of partitions, or the broker's error for this topic.
    pub fn describe(&self, topic: &str) -> Result<KafkaResult<i32>> {
        let metadata = self.explain(self.client.fetch_metadata(Some(topic), TIMEOUT))?;
        let found = metadata.topics().first().ok_or_else(|| Failure::transient("the broker has not described the topic"))?;
        Ok(found.error().map_or(Ok(found.partitions().len() as i32), |error| Err(KafkaError::MetadataFetch(error.into()))))
    }

    /// The id that a topic had when it was last described. Kafka has ids from version 2.8 on.
    pub fn topic_id(&self, topic: &str) -> Option<String> {
        self.client.context().topic_ids.lock().get(topic).cloned()
    }

    pub fn partition_count(&self, topic: &str) -> Result<i32> {
        self.describe(topic)?.map_err(failure)
    }

    /// `None` if the topic does not exist.
    pub fn find(&self, topic: &str) -> Result<Option<i32>> {
        match self.describe(topic)? {
            Err(error) if is_missing(&error) => Ok(None),
            outcome => outcome.map(Some).map_err(|error| failure(error).context(topic)),
        }
    }

    /// The policies of those topics whose settings the user may read.
    pub fn policies(&self, topics: &[&str]) -> Result<BTreeMap<String, Policy>> {
        if topics.is_empty() {
            return Ok(BTreeMap::new());
        }
        let (admin, resources) = (self.admin()?, topics.iter().map(|topic| ResourceSpecifier::Topic(topic)).collect::<Vec<_>>());
        let options = AdminOptions::new().request_timeout(Some(TIMEOUT));
        let reply = futures::executor::block_on(admin.describe_configs(&resources, &options)).map_err(failure)?;
        let policy = |settings: &ConfigResource| match &settings.specifier {
            OwnedResourceSpecifier::Topic(name) => Some((name.clone(), Policy::of(settings)?)),
            _ => None,
        };
        Ok(reply.iter().flatten().filter_map(policy).collect())
    }

    /// It is no failure if the topic exists.
    pub fn create(&self, topic: &NewTopic<'_>) -> Result<()> {
        let (admin, options) = (self.admin()?, AdminOptions::new().request_timeout(Some(2 * TIMEOUT)).operation_timeout(Some(TIMEOUT)));
        let reply = futures::executor::block_on(admin.create_topics([topic], &options)).map_err(failure)?;
        match reply.into_iter().find_map(|outcome| outcome.err()).filter(|(_, code)| *code != Code::TopicAlreadyExists) {
            Some((name, code)) => {
                Err(Failure::transient(format!("cannot create the topic {name}: {code}: create it with cleanup.policy=compact")))
            }
            None => Ok(()),
        }
    }

    fn admin(&self) -> Result<AdminClient<Observer>> {
        self.settings.create_with_context(Observer::default()).map_err(failure)
    }

    /// For each partition of a topic, its `Beginning`, its `End`, or its first offset at the time in `Offset::Offset`.
    pub fn offsets(&self, topic: &str, which: Offset) -> Result<Vec<i64>> {
        Self::offsets_in(&self.list_offsets(&self.request(topic, which)?)?, topic)
    }

    /// The last stable offsets of a topic.
    pub fn stable_offsets(&self, topic: &str) -> Result<Vec<i64>> {
        self.refresh_stable_client(&[topic])?;
        Self::offsets_in(&self.list_stable_offsets(&self.request(topic, Offset::End)?)?, topic)
    }

    fn request(&self, topic: &str, which: Offset) -> Result<TopicPartitionList> {
        let mut request = TopicPartitionList::new();
        self.add_to_request(topic, which, &mut request).map(|()| request)
    }

    /// Adds all present partitions of a topic.
    pub fn add_to_request(&self, topic: &str, which: Offset, request: &mut TopicPartitionList) -> Result<()> {
        let mut partitions = 0..self.partition_count(topic).map_err(|failure| failure.context(topic))?;
        partitions.try_for_each(|partition| request.add_partition(topic, partition).set_offset(which)).map_err(failure)
    }

    /// It sends one request to each leader.
    pub fn list_offsets(&self, request: &TopicPartitionList) -> Result<TopicPartitionList> {
        self.ask(&self.client, request)
    }

    /// The last stable offsets, for a request of the `End`.
    pub fn list_stable_offsets(&self, request: &TopicPartitionList) -> Result<TopicPartitionList> {
        self.ask(&self.stable_client, request)
    }

    /// Prepares [`Self::list_stable_offsets`], which would otherwise wait for the leaders of the new partitions of these topics.
    pub fn refresh_stable_client(&self, topics: &[&str]) -> Result<()> {
        take_errors(&self.stable_client);
        topics.iter().try_for_each(|topic| self.explain(self.stable_client.fetch_metadata(Some(*topic), TIMEOUT)).map(drop))
    }

    /// The offsets of a topic in a reply. A time after the last message gives `i64::MAX`.
    pub fn offsets_in(reply: &TopicPartitionList, topic: &str) -> Result<Vec<i64>> {
        let offsets =
            reply.elements_for_topic(topic).into_iter().map(|entry| match entry.error().map(|()| entry.offset()).map_err(failure)? {
                Offset::Offset(offset) => Ok(offset),
                Offset::End => Ok(i64::MAX),
                _ => Err(Failure::transient(format!("partition {} has no leader", entry.partition()))),
            });
        offsets.collect::<Result<Vec<_>>>().map_err(|failure| failure.context(topic))
    }

    fn ask(&self, client: &Client, request: &TopicPartitionList) -> Result<TopicPartitionList> {
        if request.count() == 0 {
            return Ok(TopicPartitionList::new());
        }
        client.offsets_for_times(request.clone(), TIMEOUT).or_else(|error| self.explain(Err(error)))
    }

    /// Adds the cause to an error.
    fn explain<T>(&self, outcome: KafkaResult<T>) -> Result<T> {
        take_errors(&self.client);
        let reason = self.client.context().reason.lock().take().map(|reason| format!(": {reason}")).unwrap_or_default();
        outcome.map_err(|error| Failure::transient(format!("{}{reason}", failure(error))))
    }
}

/// Empties the event queue of a client that reads no messages.
fn take_errors(client: &Client) -> Vec<Code> {
    let mut codes = Vec::new();
    loop {
        match client.poll(Duration::from_millis(1)) {
            Some(event) => codes.extend(event.err().and_then(|error| error.rdkafka_error_code())),
            None if client.context().has_logged.swap(false, Ordering::Relaxed) => {}
            None => return codes,
        }
    }
}
