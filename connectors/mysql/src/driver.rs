//! The source driver's entry points.

use crate::catalog::{Table, TableName};
use crate::position::Checkpoint;
use crate::server::Server;
use crate::snapshot::ChunkedSnapshot;
use crate::sql::ColumnType;
use crate::{binlog, checks, options};
use async_trait::async_trait;
use connector_api::{
    DiscoveredTable, EventSender, Failure, Finding, Layout, Position, Result, Snapshot, Source, SourceConfig, SourceDriver, StreamRequest,
};
use std::sync::Arc;

/// Captures MySQL and MariaDB tables from the binary log.
#[derive(Clone, Copy, Debug)]
pub struct Driver;

#[async_trait]
impl SourceDriver for Driver {
    fn options(&self) -> &'static [&'static str] {
        options::ALL
    }

    async fn open(&self, config: SourceConfig) -> Result<Arc<dyn Source>> {
        Ok(Arc::new(MysqlSource(Arc::new(Server::connect(config).await?))))
    }
}

struct MysqlSource(Arc<Server>);

#[async_trait]
impl Source for MysqlSource {
    async fn discover(&self) -> Result<Vec<DiscoveredTable>> {
        let (mut session, mut probe, mut found) = (self.0.catalog_session().await?, checks::Probe::default(), Vec::new());
        for name in TableName::list(&mut session, &self.0.config.connection.address.database).await? {
            let table = match Table::load(&mut session, &name, &[]).await {
                Ok(Some(table)) => table,
                Ok(None) => continue,
                Err(failure) => {
                    session.run("do 0").await?;
                    found.push(DiscoveredTable { name: name.to_string(), obstacle: Some(failure.message), ..Default::default() });
                    continue;
                }
            };
            let obstacle = probe.obstacle(&mut session, &table).await?;
            let Layout { columns, key, .. } = table.layout();
            let columns = columns.into_iter().map(|column| (column.name, column.ty)).collect();
            found.push(DiscoveredTable { name: name.to_string(), key, columns, obstacle, ..Default::default() });
        }
        Ok(found)
    }

    async fn check(&self) -> Result<Vec<Finding>> {
        checks::run(&self.0).await
    }

    async fn warnings(&self) -> Result<Option<Vec<String>>> {
        Ok(Some(checks::warnings(&self.0, &self.0.tables().await?)))
    }

    async fn describe_each(&self) -> Result<Vec<Result<Layout>>> {
        // The setup checks report an obstacle too, and are repeated until it is gone. Only the source file can exclude a column.
        let layout = |table: Arc<Table>| match table.obstacle() {
            None => Ok(table.layout()),
            Some(text) if table.unsupported_column().is_some() => Err(Failure::incompatible(text)),
            Some(text) => Err(Failure::transient(text)),
        };
        Ok(self.0.tables().await?.into_iter().map(|table| table.and_then(layout)).collect())
    }

    /// The database may come from the URL, and a position is valid for the whole server.
    fn identity(&self, table: usize) -> Option<String> {
        self.0.name(table).ok().map(|name| name.to_string())
    }

    fn is_rewritten(&self, known: &str, present: &str) -> bool {
        known != present && !ColumnType::printed(known).zip(ColumnType::printed(present)).is_some_and(|(old, new)| old.widens_to(&new))
    }

    async fn snapshot(&self, tables: &[usize], _resume: Option<&Position>) -> Result<Arc<dyn Snapshot>> {
        Ok(Arc::new(ChunkedSnapshot::fuzzy(self.0.clone(), tables).await?))
    }

    async fn comparison(&self, table: usize, _position: &Position) -> Result<Arc<dyn Snapshot>> {
        Ok(Arc::new(ChunkedSnapshot::consistent(self.0.clone(), table).await?))
    }

    async fn stream(&self, request: StreamRequest, events: &mut EventSender) -> Result<()> {
        binlog::follow(&self.0, request, events).await
    }

    fn has_reached(&self, position: &str, target: &str) -> bool {
        matches!((Checkpoint::parse(position), Checkpoint::parse(target)), (Ok(at), Ok(target)) if at.delivered.includes(&target.delivered))
    }
}
