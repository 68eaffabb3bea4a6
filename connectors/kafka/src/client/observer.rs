//! The callbacks of librdkafka, and the translation of its errors.

use connector_api::{Failure, Result};
use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, ConsumerContext};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::{ClientConfig, ClientContext};
use serde::Deserialize;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) type Client = BaseConsumer<Observer>;

pub(crate) fn create(settings: &ClientConfig) -> Result<Client> {
    settings.create_with_context(Observer::default()).map_err(failure)
}

/// Keeps what the client reports while it is polled.
#[derive(Default)]
pub(crate) struct Observer {
    /// The cause of the last error. A failed call itself reports only a timeout.
    pub reason: Mutex<Option<String>>,
    pub statistics: Mutex<Option<Statistics>>,
    /// The ids of the described topics. Only a client with `debug=topic` reports them, in its log: the safe API has no call for them.
    pub topic_ids: Mutex<HashMap<String, String>>,
    /// Set by each log line. A poll can time out while more are queued.
    pub has_logged: AtomicBool,
}

#[derive(Deserialize)]
pub(crate) struct Statistics {
    topics: HashMap<String, TopicStatistics>,
}

#[derive(Deserialize)]
struct TopicStatistics {
    partitions: HashMap<i32, PartitionStatistics>,
}

#[derive(Deserialize)]
struct PartitionStatistics {
    /// Messages that are fetched, but not yet polled.
    fetchq_cnt: i64,
    eof_offset: i64,
}

impl Statistics {
    /// An end of the partition whose earlier messages have all been polled. It is negative if there is none.
    pub fn drained_end(&self, topic: &str, partition: i32) -> Option<i64> {
        let found = self.topics.get(topic)?.partitions.get(&partition)?;
        (found.fetchq_cnt == 0).then_some(found.eof_offset)
    }
}

impl ClientContext for Observer {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, text: &str) {
        self.has_logged.store(true, Ordering::Relaxed);
        if let Some((topic, id)) = new_topic_id(text) {
            self.topic_ids.lock().insert(topic.to_owned(), id.to_owned());
        } else if !matches!(level, RDKafkaLogLevel::Debug) {
            tracing::debug!(facility, "{text}");
        }
    }

    fn stats_raw(&self, json: &[u8]) {
        *self.statistics.lock() = serde_json::from_slice(json).ok();
    }

    fn error(&self, error: KafkaError, reason: &str) {
        if error.rdkafka_error_code() != Some(Code::AllBrokersDown) {
            *self.reason.lock() = Some(reason.to_owned());
        }
    }
}

impl ConsumerContext for Observer {}

/// Parses `Topic NAME changed id from OLD to NEW`. Ids are in base64, and zero stands for none.
fn new_topic_id(line: &str) -> Option<(&str, &str)> {
    let (before, after) = line.split_once(" changed id from ")?;
    let (topic, id) = (before.rsplit_once(' ')?.1, after.rsplit_once(' ')?.1);
    id.bytes().any(|digit| digit != b'A').then_some((topic, id))
}

/// Whether a consumer continues after this error. It reconnects by itself, and needs no group.
pub(crate) fn is_harmless(error: &KafkaError) -> bool {
    use Code::{AllBrokersDown, BrokerTransportFailure, GroupAuthorizationFailed, Resolve};
    matches!(error.rdkafka_error_code(), Some(AllBrokersDown | BrokerTransportFailure | GroupAuthorizationFailed | Resolve))
}

pub(crate) fn is_missing(error: &KafkaError) -> bool {
    matches!(error.rdkafka_error_code(), Some(Code::UnknownTopicOrPartition | Code::UnknownTopic))
}

pub(crate) fn failure(error: KafkaError) -> Failure {
    match (error.rdkafka_error_code(), error) {
        // The error's own text has the value, which may be a secret.
        (_, KafkaError::ClientConfig(_, _, name, _)) => Failure::transient(format!("the Kafka client rejects the value of {name}")),
        (Some(Code::TopicAuthorizationFailed), _) => Failure::transient("not authorized: allow the user to Read the topic"),
        (_, error) if is_missing(&error) => Failure::transient("the topic does not exist: create it, or correct the project file"),
        (_, error) => Failure::transient(error),
    }
}
