//! The source driver's entry points.

use super::catalog::Table;
use super::server::{PUBLICATION_OPTION, Server};
use super::snapshot::ExportedSnapshot;
use super::{checks, fetch, position, stream};
use async_trait::async_trait;
use common::value::Value;
use connector_api::{
    DiscoveredTable, EventSender, Finding, Layout, Position, Result, Row, Snapshot, Source, SourceConfig, SourceDriver, StreamRequest,
};
use futures::future::try_join_all;
use std::sync::Arc;

/// Captures PostgreSQL tables by logical replication.
#[derive(Clone, Copy, Debug)]
pub struct Driver;

#[async_trait]
impl SourceDriver for Driver {
    fn options(&self) -> &'static [&'static str] {
        &[PUBLICATION_OPTION]
    }

    async fn open(&self, config: SourceConfig) -> Result<Arc<dyn Source>> {
        Ok(Arc::new(Server::connect(config).await?))
    }
}

#[async_trait]
impl Source for Server {
    async fn discover(&self) -> Result<Vec<DiscoveredTable>> {
        let mut found = Vec::new();
        for table in Table::list(&self.client, None).await? {
            let columns = table.layout(&self.client).await?.columns.into_iter().map(|column| (column.name, column.ty)).collect();
            found.push(DiscoveredTable { obstacle: checks::obstacle(&table), name: table.name, key: table.key, columns });
        }
        Ok(found)
    }

    async fn check(&self) -> Result<Vec<Finding>> {
        checks::run(self).await
    }

    async fn warnings(&self) -> Result<Option<Vec<String>>> {
        Ok(Some(self.tables().await?.iter().flat_map(checks::limits).collect()))
    }

    async fn describe(&self) -> Result<Vec<Layout>> {
        try_join_all(self.tables().await?.iter().map(|table| table.layout(&self.client))).await
    }

    async fn snapshot(&self, tables: &[usize], resume: Option<&Position>) -> Result<Arc<dyn Snapshot>> {
        Ok(Arc::new(ExportedSnapshot::begin(self, tables, resume).await?))
    }

    async fn stream(&self, request: StreamRequest, events: &mut EventSender) -> Result<()> {
        stream::run(self, request, events).await
    }

    async fn fetch(&self, table: usize, layout: &Layout, keys: &[Vec<Value>], from: &str) -> Result<(Vec<Row>, Position)> {
        fetch::run(self, table, layout, keys, from).await
    }

    fn has_reached(&self, position: &str, target: &str) -> bool {
        matches!((position::parse(position), position::parse(target)), (Ok((at, _)), Ok((target, _))) if at >= target)
    }

    async fn teardown(&self) -> Result<()> {
        Server::teardown(self).await
    }
}
