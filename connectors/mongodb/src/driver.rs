//! The source driver's entry points.

use crate::catalog::Collection;
use crate::position::OplogPosition;
use crate::server::Server;
use crate::snapshot::RangeSnapshot;
use crate::{checks, connect, discovery, rows, stream};
use async_trait::async_trait;
use connector_api::{
    DiscoveredTable, EventSender, Finding, Layout, Position, Result, Snapshot, Source, SourceConfig, SourceDriver, StreamRequest,
};
use std::sync::Arc;

/// Captures MongoDB collections from a change stream.
#[derive(Clone, Copy, Debug)]
pub struct Driver;

#[async_trait]
impl SourceDriver for Driver {
    fn options(&self) -> &'static [&'static str] {
        connect::OPTIONS
    }

    async fn open(&self, config: SourceConfig) -> Result<Arc<dyn Source>> {
        Ok(Arc::new(Server::connect(config).await?))
    }
}

#[async_trait]
impl Source for Server {
    async fn discover(&self) -> Result<Vec<DiscoveredTable>> {
        discovery::run(self).await
    }

    async fn check(&self) -> Result<Vec<Finding>> {
        checks::run(self).await
    }

    async fn describe_each(&self) -> Result<Vec<Result<Layout>>> {
        let mut layouts = Vec::new();
        for (index, table) in self.config.tables.iter().enumerate() {
            layouts.push(Collection::find(self, index).await?.map(|collection| rows::layout(table, collection.uuid)));
        }
        Ok(layouts)
    }

    async fn snapshot(&self, _: &[usize], _: Option<&Position>) -> Result<Arc<dyn Snapshot>> {
        Ok(Arc::new(RangeSnapshot::begin(self).await?))
    }

    async fn stream(&self, request: StreamRequest, events: &mut EventSender) -> Result<()> {
        stream::run(self, request, events).await
    }

    fn has_reached(&self, position: &str, target: &str) -> bool {
        matches!((OplogPosition::parse(position), OplogPosition::parse(target)), (Ok(at), Ok(target)) if at.time >= target.time)
    }
}
