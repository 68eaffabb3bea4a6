//! The source driver's entry points.

use super::brokers::{Brokers, Warning};
use super::converter::VALUE_SCHEMA_HEADER;
use super::headers::Headers;
use super::options::{CONNECTION_OPTIONS, Options};
use super::position::LogPosition;
use super::rewind::{self, Rewind};
use super::{discovery, stream};
use crate::client::observer::failure;
use crate::client::{Scanner, blocking};
use crate::format::needs_registry;
use async_trait::async_trait;
use common::connection::Address;
use connector_api::{
    DiscoveredTable, EventSender, Finding, Layout, Position, Result, Snapshot, Source, SourceConfig, SourceDriver, StreamRequest,
};
use rdkafka::{Message, Offset};
use std::collections::BTreeMap;
use std::sync::Arc;

const UNKNOWN_POLICY: &str = "deletes that compaction removes before they are read go unnoticed: allow the user to DescribeConfigs";
const NO_REGISTRY: &str = "its messages seem to be Avro or Protobuf, which become dead letters: set the connection's schema_registry";
/// The last offsets of each partition, among which a check looks at one value. Some may be transaction markers.
const CHECKED_TAIL: i64 = 10;

/// Captures Kafka topics.
#[derive(Clone, Copy, Debug)]
pub struct Driver;

#[async_trait]
impl SourceDriver for Driver {
    fn options(&self) -> &'static [&'static str] {
        CONNECTION_OPTIONS
    }

    fn check_table(&self, address: &Address, options: &BTreeMap<String, String>) -> Result<(), String> {
        Options::parse(address, options).map(drop)
    }

    async fn open(&self, config: SourceConfig) -> Result<Arc<dyn Source>> {
        Ok(Arc::new(Topics(Arc::new(blocking(move || Brokers::connect(config)).await?))))
    }
}

struct Topics(Arc<Brokers>);

#[async_trait]
impl Source for Topics {
    async fn discover(&self) -> Result<Vec<DiscoveredTable>> {
        let brokers = self.0.clone();
        blocking(move || discovery::run(&brokers)).await
    }

    async fn check(&self) -> Result<Vec<Finding>> {
        let brokers = self.0.clone();
        blocking(move || check(&brokers)).await
    }

    async fn warnings(&self) -> Result<Option<Vec<String>>> {
        let brokers = self.0.clone();
        blocking(move || {
            brokers.recheck_policies();
            Ok(Some(brokers.warnings()))
        })
        .await
    }

    async fn describe_each(&self) -> Result<Vec<Result<Layout>>> {
        Ok(self.0.formats.iter().map(|format| Ok(format.layout(self.0.registry.is_some()))).collect())
    }

    async fn snapshot(&self, tables: &[usize], resume: Option<&Position>) -> Result<Arc<dyn Snapshot>> {
        let (brokers, tables) = (self.0.clone(), tables.to_vec());
        let stored = resume.and_then(|text| LogPosition::parse(text, &brokers.cluster.id).ok());
        let position = stored.unwrap_or_else(|| LogPosition { cluster: brokers.cluster.id.clone(), ..LogPosition::default() });
        Ok(Arc::new(blocking(move || Rewind::new(&brokers, &tables, position)).await?))
    }

    async fn stream(&self, request: StreamRequest, events: &mut EventSender) -> Result<()> {
        stream::run(&self.0, &request, events).await
    }

    fn has_reached(&self, position: &str, target: &str) -> bool {
        let parse = |text| LogPosition::parse(text, &self.0.cluster.id);
        matches!((parse(position), parse(target)), (Ok(position), Ok(target)) if position.has_reached(&target))
    }

    fn is_log(&self) -> bool {
        true
    }
}

/// Whether a recent value needs a registry.
fn has_schema_ids(brokers: &Brokers, scanner: &Scanner, topic: &str) -> Result<bool> {
    let mut found = false;
    scanner.scan(topic, 0..brokers.cluster.partition_count(topic)?, Offset::OffsetTail(CHECKED_TAIL), |message| {
        let Some(value) = message.payload() else { return Ok(true) };
        found = needs_registry(value, Headers::of(message).unwrap_or_default().get(VALUE_SCHEMA_HEADER));
        Ok(false)
    })?;
    Ok(found)
}

fn check(brokers: &Brokers) -> Result<Vec<Finding>> {
    let (scanner, mut findings) = (Scanner::new(&brokers.cluster)?, Vec::new());
    for (table, format) in brokers.formats.iter().enumerate() {
        let (name, described) = (brokers.name(table), brokers.cluster.describe(brokers.name(table))?);
        let checked = described.map_err(failure).and_then(|_| scanner.check(name)).and_then(|()| rewind::check_start(brokers, table));
        match checked.err().map(|failure| failure.message).or_else(|| format.obstacle()) {
            Some(problem) => findings.push(Finding::Table(table, format!("{name}: {problem}"))),
            None => {
                let is_blind = !format.keeps_history && brokers.policy(table)?.is_none();
                brokers.warn(table, Warning::UnknownPolicy, is_blind.then(|| UNKNOWN_POLICY.to_owned()));
                let lacks_registry = brokers.registry.is_none() && has_schema_ids(brokers, &scanner, name).unwrap_or(false);
                brokers.warn(table, Warning::NoRegistry, lacks_registry.then(|| NO_REGISTRY.to_owned()));
            }
        }
    }
    findings.extend(brokers.registry.as_ref().and_then(|registry| registry.check().err()).map(|failure| Finding::Error(failure.message)));
    findings.extend(brokers.warnings().into_iter().map(Finding::Warning));
    Ok(findings)
}
