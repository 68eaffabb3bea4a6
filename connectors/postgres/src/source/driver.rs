//! The source driver's entry points.

use super::position::WalPosition;
use super::server::Server;
use super::snapshot::ExportedSnapshot;
use super::{checks, discovery, fetch, publication, slot, stream};
use async_trait::async_trait;
use common::value::Value;
use connector_api::{
    DiscoveredTable, EventSender, Finding, Health, Layout, Position, Result, Row, Snapshot, Source, SourceConfig, SourceDriver,
    StreamRequest,
};
use std::sync::Arc;
use std::time::Duration;

const MAX_WARNING_AGE: Duration = Duration::from_secs(5);

/// Captures PostgreSQL tables by logical replication.
#[derive(Clone, Copy, Debug)]
pub struct Driver;

#[async_trait]
impl SourceDriver for Driver {
    fn options(&self) -> &'static [&'static str] {
        &crate::connect::OPTIONS
    }

    async fn open(&self, config: SourceConfig) -> Result<Arc<dyn Source>> {
        Ok(Arc::new(Server::connect(config).await?))
    }

    async fn hazards(&self, config: SourceConfig) -> Result<Vec<String>> {
        checks::hazards(&Server::connect(config).await?).await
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

    async fn warnings(&self) -> Result<Option<Vec<String>>> {
        Ok(Some(checks::warnings(self, &self.read_all(MAX_WARNING_AGE).await?).await?))
    }

    /// It also withdraws a table whose DDL has made Stele's publication forbid its updates.
    async fn describe_each(&self) -> Result<Vec<Result<Layout>>> {
        let readings = self.read_all(Duration::ZERO).await?;
        for reading in &readings {
            if let Some(table) = reading.table.as_ref().filter(|table| table.is_listed && checks::identity_obstacle(table).is_some()) {
                publication::withdraw(self, &table.quoted).await;
            }
        }
        Ok(checks::suitable(self, &readings).into_iter().map(|table| table.map(|table| table.layout())).collect())
    }

    async fn health(&self) -> Result<Health> {
        slot::health(self).await
    }

    async fn snapshot(&self, tables: &[usize], resume: Option<&Position>) -> Result<Arc<dyn Snapshot>> {
        Ok(Arc::new(ExportedSnapshot::begin(self, tables, resume).await?))
    }

    async fn comparison(&self, table: usize, position: &Position) -> Result<Arc<dyn Snapshot>> {
        Ok(Arc::new(ExportedSnapshot::after(self, table, position).await?))
    }

    async fn stream(&self, request: StreamRequest, events: &mut EventSender) -> Result<()> {
        stream::run(self, request, events).await
    }

    async fn fetch(&self, table: usize, layout: &Layout, keys: &[Vec<Value>], from: &str) -> Result<(Vec<Row>, Position)> {
        fetch::run(self, table, layout, keys, from).await
    }

    fn has_reached(&self, position: &str, target: &str) -> bool {
        matches!((WalPosition::parse(position), WalPosition::parse(target)), (Ok(at), Ok(target)) if at.lsn >= target.lsn)
    }

    async fn teardown(&self) -> Result<()> {
        slot::drop_all(self).await?;
        for leftover in slot::leftovers(self).await? {
            tracing::warn!("{leftover}");
        }
        publication::remove(self, &self.session().await?).await
    }
}
