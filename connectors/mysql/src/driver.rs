//! The source driver's entry points.

use crate::catalog::{Table, TableName};
use crate::position::Checkpoint;
use crate::server::{OPTIONS, Server};
use crate::snapshot::FuzzySnapshot;
use crate::{binlog, checks};
use async_trait::async_trait;
use connector_api::{
    DiscoveredTable, EventSender, Finding, Layout, Position, Result, Snapshot, Source, SourceConfig, SourceDriver, StreamRequest,
};
use std::sync::Arc;

/// Captures MySQL and MariaDB tables from the binary log.
#[derive(Clone, Copy, Debug)]
pub struct Driver;

#[async_trait]
impl SourceDriver for Driver {
    fn options(&self) -> &'static [&'static str] {
        OPTIONS
    }

    async fn open(&self, config: SourceConfig) -> Result<Arc<dyn Source>> {
        Ok(Arc::new(MysqlSource(Arc::new(Server::connect(config).await?))))
    }
}

struct MysqlSource(Arc<Server>);

#[async_trait]
impl Source for MysqlSource {
    async fn discover(&self) -> Result<Vec<DiscoveredTable>> {
        let (mut session, mut found) = (self.0.session().await?, Vec::new());
        for name in TableName::list(&mut session, &self.0.config.connection.address.database).await? {
            let Some(table) = Table::load(&mut session, &name, &[]).await? else { continue };
            let obstacle = checks::obstacle(&mut session, &table).await?;
            let Layout { columns, key, .. } = table.layout();
            let columns = columns.into_iter().map(|column| (column.name, column.ty)).collect();
            found.push(DiscoveredTable { name: name.to_string(), key, columns, obstacle });
        }
        Ok(found)
    }

    async fn check(&self) -> Result<Vec<Finding>> {
        checks::run(&self.0).await
    }

    async fn warnings(&self) -> Result<Option<Vec<String>>> {
        checks::warnings(&self.0, &mut self.0.session().await?, &self.0.tables().await?).await.map(Some)
    }

    async fn describe(&self) -> Result<Vec<Layout>> {
        Ok(self.0.tables().await?.iter().map(Table::layout).collect())
    }

    async fn snapshot(&self, _tables: &[usize], _resume: Option<&Position>) -> Result<Arc<dyn Snapshot>> {
        Ok(Arc::new(FuzzySnapshot::begin(self.0.clone()).await?))
    }

    async fn stream(&self, request: StreamRequest, events: &mut EventSender) -> Result<()> {
        binlog::follow(&self.0, request, events).await
    }

    fn has_reached(&self, position: &str, target: &str) -> bool {
        matches!((Checkpoint::parse(position), Checkpoint::parse(target)), (Ok(at), Ok(target)) if at.delivered.includes(&target.delivered))
    }
}
