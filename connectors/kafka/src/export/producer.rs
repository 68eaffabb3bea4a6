//! The transactional producer of one topic. Its id depends only on the topic, so each new producer fences all earlier ones.
//!
//! All calls block.

use crate::client::observer::{self, is_missing};
use crate::client::{Cluster, MARKER_PREFIX};
use connector_api::export::fenced;
use connector_api::{Failure, Result};
use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext};
use rdkafka::{ClientContext, Message};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

/// The time limit of each step of a transaction.
const TIMEOUT: Duration = Duration::from_secs(20);
const ABORT_TIMEOUT: Duration = Duration::from_secs(3);
/// A poll always takes this long. The client's own `flush` would take 100 ms.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// No message is larger, whatever the topic allows.
pub(super) const MAX_MESSAGE_BYTES: usize = 64 << 20;
const MAX_BATCH_BYTES: usize = 256 << 10;

/// The offsets that were written to each partition.
pub(super) type Written = BTreeMap<i32, Range<i64>>;

/// Collects delivery reports.
#[derive(Default)]
struct Receipts {
    written: Mutex<Written>,
    error: Mutex<Option<KafkaError>>,
}

impl ClientContext for Receipts {
    fn log(&self, _: RDKafkaLogLevel, facility: &str, text: &str) {
        tracing::debug!(facility, "{text}");
    }

    fn error(&self, error: KafkaError, reason: &str) {
        tracing::debug!(%error, "{reason}");
    }
}

impl ProducerContext for Receipts {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        match result {
            // A repeated request can be acknowledged without an offset.
            Ok(message) if message.offset() < 0 => {}
            Ok(message) => {
                let (mut written, offset) = (self.written.lock(), message.offset());
                written.entry(message.partition()).or_insert(offset..offset).end = offset + 1;
            }
            Err((error, _)) => {
                self.error.lock().get_or_insert_with(|| error.clone());
            }
        }
    }
}

pub(super) struct Producer {
    client: BaseProducer<Receipts>,
    topic: String,
}

impl Producer {
    /// Completes or aborts the last transaction of the previous producer. A batch has at most `message_bytes`.
    pub fn fence(cluster: &Cluster, topic: &str, message_bytes: usize) -> Result<Self> {
        let mut settings = cluster.settings.clone();
        settings
            .set("transactional.id", format!("{MARKER_PREFIX}{topic}"))
            .set("message.max.bytes", (2 * MAX_MESSAGE_BYTES).to_string())
            .set("batch.size", message_bytes.clamp(1, MAX_BATCH_BYTES).to_string())
            .set("topic.metadata.propagation.max.ms", "5000")
            .set("linger.ms", "2");
        let producer =
            Self { client: settings.create_with_context(Receipts::default()).map_err(observer::failure)?, topic: topic.to_owned() };
        producer.client.init_transactions(TIMEOUT).map_err(|error| producer.failure(error))?;
        Ok(producer)
    }

    /// Commits what `write` sends. After a failure, the transaction is aborted if possible, so that it holds no consumer back.
    pub fn transact<T>(&self, write: impl FnOnce() -> Result<T>) -> Result<T> {
        self.client.begin_transaction().map_err(|error| self.failure(error))?;
        let outcome = write().and_then(|value| {
            self.flush()?;
            self.client.commit_transaction(TIMEOUT).map(|()| value).map_err(|error| self.failure(error))
        });
        if outcome.is_err() {
            _ = self.client.abort_transaction(ABORT_TIMEOUT);
        }
        outcome
    }

    pub fn send(&self, topic: &str, partition: i32, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        let mut record = BaseRecord::<[u8], [u8]>::to(topic).partition(partition).key(key);
        record.payload = value;
        self.client.send(record).map_err(|(error, _)| self.failure(error))
    }

    /// Waits for the brokers, and returns the offsets of the messages since the last call.
    pub fn flush(&self) -> Result<Written> {
        let (receipts, started) = (self.client.context(), Instant::now());
        while self.client.in_flight_count() > 0 {
            if started.elapsed() >= TIMEOUT {
                return Err(Failure::transient("the brokers have not acknowledged a batch in time"));
            }
            self.client.poll(POLL_INTERVAL);
        }
        let error = receipts.error.lock().take();
        error.map_or_else(|| Ok(std::mem::take(&mut *receipts.written.lock())), |error| Err(self.failure(error)))
    }

    fn failure(&self, error: KafkaError) -> Failure {
        let (topic, fatal) = (&self.topic, self.client.client().fatal_error().map(|(code, _)| code));
        match fatal.or(error.rdkafka_error_code()) {
            Some(Code::Fenced | Code::ProducerFenced | Code::InvalidProducerEpoch) => fenced(),
            Some(Code::TopicAuthorizationFailed | Code::TransactionalIdAuthorizationFailed) => Failure::transient(format!(
                "not authorized: allow the user to Write the topic {topic}, and both the topic and the transactional id {MARKER_PREFIX}{topic}"
            )),
            _ if is_missing(&error) => Failure::transient("the topic was deleted"),
            _ => Failure::transient(error),
        }
    }
}
