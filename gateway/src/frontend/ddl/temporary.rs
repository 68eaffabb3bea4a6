//! The end of temporary tables. A session drops its own, and renews their leases meanwhile. Any gateway drops those of a dead one.

use cluster_client::Cluster;
use common::Result;
use common::ids::TableId;
use common::schema::Table;
use common::schema::temporary::{is_temporary, new_schema};
use protocol::catalog::RecordWrite;
use protocol::catalog::ddl::table_prefix;
use protocol::environment;
use protocol::rpc::master::{Command, UndoCommand};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::{CancellationToken, DropGuard};

const RENEWAL: Duration = Duration::from_secs(300);
/// A table is abandoned after so many intervals without a renewal.
const MISSED_RENEWALS: u32 = 12;

/// The temporary schema of a session. Dropping it drops the tables.
pub struct TemporarySchema {
    cluster: Arc<Cluster>,
    name: String,
    _session: DropGuard,
}

fn lease_key(table: &Table) -> String {
    table_prefix(table.id) + "lease"
}

fn tables_in(cluster: &Cluster, schema: &str) -> Vec<Arc<Table>> {
    cluster.catalog().tables.in_dataset(schema).cloned().collect()
}

async fn purge(cluster: &Cluster, table: &Table) -> Result<()> {
    cluster.submit(Command::DropTable { name: table.name.clone() }).await?;
    cluster.submit(UndoCommand::Purge(vec![table.id]).command()).await.map(drop)
}

async fn purge_or_warn(cluster: &Cluster, table: &Table) {
    if let Err(error) = purge(cluster, table).await {
        tracing::warn!(table = table.name, %error, "cannot drop a temporary table");
    }
}

async fn keep(cluster: Arc<Cluster>, schema: String, ended: CancellationToken) {
    while tokio::time::timeout(RENEWAL, ended.cancelled()).await.is_err() {
        let leases = Vec::from_iter(
            tables_in(&cluster, &schema).iter().flat_map(|table| RecordWrite::put(lease_key(table), &rand::random::<u64>())),
        );
        if !leases.is_empty()
            && let Err(error) = cluster.submit(Command::write_records(leases)).await
        {
            tracing::warn!(schema, %error, "cannot renew the leases of temporary tables");
        }
    }
    for table in tables_in(&cluster, &schema) {
        purge_or_warn(&cluster, &table).await;
    }
}

impl TemporarySchema {
    /// It exists once it has a table.
    #[must_use]
    pub fn new(cluster: Arc<Cluster>, principal: &str) -> Self {
        let (name, ended) = (new_schema(principal), CancellationToken::new());
        tokio::spawn(keep(cluster.clone(), name.clone(), ended.clone()));
        Self { cluster, name, _session: ended.drop_guard() }
    }

    /// The first schema of the session's search path.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its present tables.
    #[must_use]
    pub fn tables(&self) -> Vec<Arc<Table>> {
        tables_in(&self.cluster, &self.name)
    }

    /// Drops one of them for good.
    ///
    /// # Errors
    /// Those of a command.
    pub async fn drop_table(&self, table: &Table) -> Result<()> {
        purge(&self.cluster, table).await
    }
}

/// Watches the leases, without an end. It compares versions, so clocks need not agree.
pub async fn drop_abandoned_tables(cluster: Arc<Cluster>) {
    let mut seen: HashMap<(TableId, u64), u32> = HashMap::new();
    loop {
        tokio::time::sleep(RENEWAL).await;
        let (catalog, before) = (cluster.catalog(), std::mem::take(&mut seen));
        for table in Vec::from_iter(
            catalog.tables.iter().filter(|table| is_temporary(&table.name) && environment::of(&table.name).is_empty()).cloned(),
        ) {
            let lease = (table.id, catalog.record(&lease_key(&table)).map_or(0, |record| record.version));
            // After a failed drop the count starts again, because the owner may not have reached the masters either.
            match before.get(&lease).map_or(0, |missed| missed + 1) {
                MISSED_RENEWALS => purge_or_warn(&cluster, &table).await,
                missed => drop(seen.insert(lease, missed)),
            }
        }
    }
}
