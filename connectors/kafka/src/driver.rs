//! The source driver's entry points.

use crate::brokers::{Brokers, blocking};
use crate::position::{Cursor, LogPosition};
use crate::rows::Format;
use crate::sampler::Sampler;
use crate::{discovery, settings, stream};
use async_trait::async_trait;
use connector_api::{
    DiscoveredTable, EventSender, Failure, Finding, Layout, Position, Result, Snapshot, Source, SourceConfig, SourceDriver, StreamRequest,
};
use rdkafka::Offset;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Captures Kafka topics with JSON messages.
#[derive(Clone, Copy, Debug)]
pub struct Driver;

#[async_trait]
impl SourceDriver for Driver {
    fn options(&self) -> &'static [&'static str] {
        settings::OPTIONS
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
        blocking(move || check_topics(&brokers)).await
    }

    async fn describe(&self) -> Result<Vec<Layout>> {
        Ok(self.0.tables.iter().map(|table| Format::new(table, self.0.key_type).layout()).collect())
    }

    async fn snapshot(&self, tables: &[usize], resume: Option<&Position>) -> Result<Arc<dyn Snapshot>> {
        let (brokers, tables) = (self.0.clone(), tables.to_vec());
        let position = match resume {
            Some(text) => LogPosition::parse(text, &brokers.cluster_id)?,
            None => LogPosition { cluster: brokers.cluster_id.clone(), topics: BTreeMap::new() },
        };
        Ok(Arc::new(blocking(move || Rewind::new(&brokers, &tables, &position)).await?))
    }

    async fn stream(&self, request: StreamRequest, events: &mut EventSender) -> Result<()> {
        stream::run(&self.0, &request.from, events).await
    }

    fn has_reached(&self, position: &str, target: &str) -> bool {
        let parse = |text| LogPosition::parse(text, &self.0.cluster_id);
        matches!((parse(position), parse(target)), (Ok(position), Ok(target)) if position.has_reached(&target))
    }

    fn is_log(&self) -> bool {
        true
    }
}

fn check_topics(brokers: &Brokers) -> Result<Vec<Finding>> {
    let sampler = Sampler::new(brokers)?;
    let failures = brokers.tables.iter().filter_map(|table| Some(sampler.check(&table.name).err()?.context(&table.name)));
    let obstacles = brokers.tables.iter().filter_map(|table| Format::new(table, brokers.key_type).obstacle(table));
    Ok(failures.map(|failure| failure.message).chain(obstacles).map(Finding::Error).collect())
}

/// The snapshot of some topics, which is the stream from their beginning to their present end.
struct Rewind {
    start: Position,
    end: Position,
}

impl Rewind {
    fn new(brokers: &Brokers, tables: &[usize], position: &LogPosition) -> Result<Self> {
        let moved_to = |which| -> Result<Position> {
            let (mut position, offsets) = (position.clone(), brokers.offsets(which)?);
            for &table in tables {
                position.topics.insert(brokers.tables[table].name.clone(), offsets[table].iter().copied().map(Cursor::at).collect());
            }
            Ok(position.to_text())
        };
        Ok(Self { start: moved_to(Offset::Beginning)?, end: moved_to(Offset::End)? })
    }
}

#[async_trait]
impl Snapshot for Rewind {
    fn start(&self) -> Position {
        self.start.clone()
    }

    async fn chunks(&self, _: usize, _: &Layout) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    async fn read(&self, _: usize, _: &Layout, _: &str, _: &mut EventSender) -> Result<()> {
        Err(Failure::incompatible("a topic has no chunks"))
    }

    async fn end(&self) -> Result<Position> {
        Ok(self.end.clone())
    }
}
