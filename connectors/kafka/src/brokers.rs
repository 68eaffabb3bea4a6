//! A connected Kafka cluster: its topics, partitions and offsets. All calls block, so async code goes through [`blocking`].

use crate::observer::{self, Client, failure};
use crate::settings;
use common::value::ValueType;
use connector_api::{Failure, Result, SourceConfig, SourceTable};
use rdkafka::consumer::Consumer;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode as Code};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use std::time::Duration;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);
/// The time limits of successive attempts to connect. A refused login shows only when an attempt ends.
const CONNECT_SECONDS: [u64; 3] = [1, 3, 8];
/// The partitions of one source. Every checkpoint stores all their offsets.
const MAX_PARTITIONS: usize = 1024;

/// For each captured topic, one offset for each partition.
pub(crate) type Offsets = Vec<Vec<i64>>;

pub(crate) async fn blocking<T: Send + 'static>(call: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(call).await.map_err(|_| Failure::transient("a call to Kafka panicked: see the log"))?
}

pub(crate) struct Brokers {
    client: Client,
    /// Its end offsets stop before the first open transaction.
    stable_client: Client,
    pub transaction_wait: Duration,
    pub settings: ClientConfig,
    pub cluster_id: String,
    pub tables: Vec<SourceTable>,
    pub key_type: Option<ValueType>,
}

impl Brokers {
    pub fn connect(config: SourceConfig) -> Result<Self> {
        let (transaction_wait, SourceConfig { id, connection, tables }) = (config.transaction_wait()?, config);
        let (settings, key_type) = (settings::client(&connection, &id)?, settings::key_type(&connection)?);
        // End offsets include open transactions, because committed messages can wait behind them.
        let client = observer::create(settings.clone().set("isolation.level", "read_uncommitted"))?;
        for limit in CONNECT_SECONDS.map(Duration::from_secs) {
            if client.fetch_metadata(tables.first().map(|table| table.name.as_str()), limit).is_ok() {
                let cluster_id = client.client().fetch_cluster_id(TIMEOUT).ok_or_else(|| Failure::transient("the cluster has no id"))?;
                let stable_client = observer::create(settings.clone().set("isolation.level", "read_committed"))?;
                return Ok(Self { client, stable_client, transaction_wait, settings, cluster_id, tables, key_type });
            }
            if take_errors(&client).iter().any(|code| matches!(code, Code::Authentication | Code::SSL)) {
                break;
            }
        }
        let reason = client.context().reason.lock().take().unwrap_or_else(|| "no broker answers: check the url and `tls`".into());
        Err(Failure::transient(reason).context("cannot connect"))
    }

    /// The topics that the user can see.
    pub fn topics(&self) -> Result<Vec<String>> {
        let metadata = self.explain(self.client.fetch_metadata(None, TIMEOUT))?;
        Ok(metadata.topics().iter().map(|topic| topic.name().to_owned()).collect())
    }

    pub fn partition_count(&self, topic: &str) -> Result<i32> {
        let metadata = self.explain(self.client.fetch_metadata(Some(topic), TIMEOUT))?;
        let found = metadata.topics().first().ok_or_else(|| Failure::transient("the broker has not described the topic"))?;
        found.error().map_or(Ok(found.partitions().len() as i32), |error| Err(failure(KafkaError::MetadataFetch(error.into()))))
    }

    /// The `Beginning` or the `End` of all present partitions, with one request to each leader.
    pub fn offsets(&self, which: Offset) -> Result<Offsets> {
        self.list_offsets(&self.offset_request(which)?)
    }

    /// A request for all present partitions.
    pub fn offset_request(&self, which: Offset) -> Result<TopicPartitionList> {
        let mut request = TopicPartitionList::new();
        for SourceTable { name, .. } in &self.tables {
            for partition in 0..self.partition_count(name).map_err(|failure| failure.context(name))? {
                request.add_partition(name, partition);
            }
        }
        if request.count() > MAX_PARTITIONS {
            return Err(Failure::incompatible(format!("a source reads at most {MAX_PARTITIONS} partitions: divide its topics")));
        }
        request.set_all_offsets(which).map_err(failure)?;
        Ok(request)
    }

    pub fn list_offsets(&self, request: &TopicPartitionList) -> Result<Offsets> {
        self.ask(&self.client, request)
    }

    /// The last stable offsets, for a request of the `End`.
    pub fn list_stable_offsets(&self, request: &TopicPartitionList) -> Result<Offsets> {
        self.ask(&self.stable_client, request)
    }

    /// Prepares [`Self::list_stable_offsets`], which would otherwise wait for the leaders of new partitions.
    pub fn refresh_stable_client(&self, has_new_partitions: bool) -> Result<()> {
        take_errors(&self.stable_client);
        for table in self.tables.iter().filter(|_| has_new_partitions) {
            self.explain(self.stable_client.fetch_metadata(Some(&table.name), TIMEOUT))?;
        }
        Ok(())
    }

    fn ask(&self, client: &Client, request: &TopicPartitionList) -> Result<Offsets> {
        let reply = client.offsets_for_times(request.clone(), TIMEOUT).or_else(|error| self.explain(Err(error)))?;
        self.tables.iter().map(|table| topic_offsets(&reply, &table.name).map_err(|failure| failure.context(&table.name))).collect()
    }

    /// Adds the cause to an error.
    fn explain<T>(&self, outcome: KafkaResult<T>) -> Result<T> {
        take_errors(&self.client);
        let reason = self.client.context().reason.lock().take().map(|reason| format!(": {reason}")).unwrap_or_default();
        outcome.map_err(|error| Failure::transient(format!("{}{reason}", failure(error))))
    }
}

fn topic_offsets(reply: &TopicPartitionList, topic: &str) -> Result<Vec<i64>> {
    let offsets =
        reply.elements_for_topic(topic).into_iter().map(|entry| match entry.error().map(|()| entry.offset()).map_err(failure)? {
            Offset::Offset(offset) => Ok(offset),
            _ => Err(Failure::transient(format!("partition {} has no leader", entry.partition()))),
        });
    offsets.collect()
}

/// Empties the event queue of a client that reads no messages.
fn take_errors(client: &Client) -> Vec<Code> {
    std::iter::from_fn(|| client.poll(Duration::from_millis(1))).filter_map(|event| event.err()?.rdkafka_error_code()).collect()
}
