//! The worker of sources: change data capture from a driver into raw tables.
//!
//! - `ledger` holds the checkpoint, and recovers each `table` to it. `target` reads and writes one table.
//! - `evolution` compares the source's schema with the file, and `binding` resolves columns and paths. `mapper` and `numbers` convert rows.
//! - `message` has the privacy rules for the key and the headers of a message.
//! - `session` is the state of one attempt, and `attempt` its event loop. `monitor` polls the source, and `retention` bounds its log.
//! - `arrangement` decides what happens to each table. `copy` loads tables, while `stream` follows the log for the others.
//! - `buffer` folds changes into one write for each row. `refetch` reads the rows that it cannot complete from the source.
//! - `verify` compares the tables with the source on request, and repairs them.

mod arrangement;
mod attempt;
mod binding;
mod buffer;
mod copy;
mod evolution;
mod ledger;
mod mapper;
mod message;
mod monitor;
mod numbers;
mod refetch;
mod retention;
mod session;
mod stream;
mod table;
mod target;
#[cfg(test)]
mod tests;
mod verify;

use crate::declaration::Declaration;
use crate::worker::{Context, Worker, within};
use cluster_client::Cluster;
use common::schema::Table;
use connector_api::{Connection, DOCUMENT_COLUMN, Failure, FailureKind, Finding, Result, Source, SourceConfig, SourceDriver, SourceTable};
use futures::future::BoxFuture;
use ledger::Ledger;
use protocol::connectors::source::{SourceSettings, TableRules};
use protocol::connectors::{Connector, Link};
use session::{CALL_TIMEOUT, Session};
use std::sync::Arc;
use std::time::Duration;

/// The id of a source that is only checked.
const CHECK_ID: &str = "stele_check";
/// An apply often runs where the database cannot be reached.
const HAZARD_TIMEOUT: Duration = Duration::from_secs(5);

/// Finds the driver of a URL scheme, or says why there is none.
pub type FindDriver = fn(&str) -> Result<&'static dyn SourceDriver, String>;

/// Runs sources.
pub struct SourceWorker(pub FindDriver);

impl SourceWorker {
    /// Connects to a source.
    ///
    /// # Errors
    /// If there is no driver, or it cannot connect in time.
    pub async fn open(&self, config: SourceConfig) -> Result<Arc<dyn Source>> {
        let address = config.connection.address.clone();
        let driver = self.0(&address.scheme).map_err(Failure::incompatible)?;
        within(CALL_TIMEOUT, driver.open(config)).await.map_err(|failure| failure.context(address))
    }

    /// Runs the setup checks of a source file whose tables are `tables`, and compares its columns with the source's.
    ///
    /// # Errors
    /// If the source does not answer.
    pub async fn check(&self, connector: &Connector, tables: &[Arc<Table>], connection: Connection) -> Result<Vec<Finding>> {
        let settings: SourceSettings = connector.settings()?;
        let config = SourceConfig { id: CHECK_ID.into(), connection, tables: source_tables(connector, tables)? };
        let source = self.open(config).await?;
        let mut findings = within(CALL_TIMEOUT, source.check()).await?;
        if !findings.iter().any(|finding| matches!(finding, Finding::Error(_))) {
            let (layouts, unfit) = (within(CALL_TIMEOUT, source.describe_each()).await?, session::table_findings(&findings));
            for (index, layout) in layouts.into_iter().enumerate().filter(|(index, _)| !unfit.contains_key(index)) {
                let (table, rules, new_columns) = (&tables[index], &settings.tables[index], settings.new_columns);
                let compared = layout.and_then(|layout| {
                    evolution::Schemas { table, rules, layout: &layout, new_columns, hash_key: None }.evolve(&Default::default())
                });
                findings.extend(compared.err().map(|failure| Finding::Table(index, failure.message)));
            }
        }
        Ok(findings)
    }

    /// The problems of a source file with which capturing would make the database's own writes fail or wait.
    ///
    /// # Errors
    /// If the source does not answer within seconds.
    pub async fn hazards(&self, connector: &Connector, tables: &[Arc<Table>], connection: Connection) -> Result<Vec<String>> {
        let driver = self.0(&connection.address.scheme).map_err(Failure::incompatible)?;
        let config = SourceConfig { id: CHECK_ID.into(), connection, tables: source_tables(connector, tables)? };
        within(HAZARD_TIMEOUT, driver.hazards(config)).await
    }

    async fn connect(&self, context: &Context, tables: &[Arc<Table>]) -> Result<Arc<dyn Source>> {
        let cluster = context.cluster.catalog().cluster.as_ref().map(ToString::to_string).unwrap_or_default();
        let digest = ring::digest::digest(&ring::digest::SHA256, cluster.as_bytes());
        let id = format!("stele_{}_{}", context.connector.id.name, hex::encode(&digest.as_ref()[..4]));
        self.open(SourceConfig { id, connection: context.connection()?, tables: source_tables(&context.connector, tables)? }).await
    }
}

impl Worker for SourceWorker {
    fn run<'a>(&'a self, context: &'a Context) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let ledger = Ledger::recover(context).await?;
            let tables: Vec<_> = ledger.tables.iter().map(|table| table.target.table.clone()).collect();
            let source = self.connect(context, &tables).await?;
            let outcome = follow(context, ledger, source.clone()).await;
            context.claim.report(|report| report.detail = None);
            match outcome {
                Err(failure) if failure.kind == FailureKind::HistoryLost => {
                    retention::give_up_position(context, source.as_ref()).await?;
                    Err(failure.context("a new snapshot begins, because history is lost"))
                }
                other => other,
            }
        })
    }

    fn declarations<'a>(&'a self, cluster: &'a Arc<Cluster>, connector: &'a Connector) -> BoxFuture<'a, Vec<Declaration>> {
        Box::pin(async move {
            let (catalog, rules) = (cluster.catalog(), connector.settings::<SourceSettings>().map(|s| s.tables).unwrap_or_default());
            connector.tables.iter().zip(&rules).filter_map(|(link, rules)| Some(declaration(catalog.table(&link.table)?, rules))).collect()
        })
    }

    /// Undoes a partial transaction, publishes the deletes of erasures, and watches the log that the database keeps meanwhile.
    fn idle<'a>(&'a self, context: &'a Context) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if Ledger::has_drifted(context).await? {
                Ledger::recover(context).await?;
            }
            retention::report_release(context);
            if retention::is_due(context) {
                let source = within(retention::MEASURE_TIMEOUT, self.connect(context, &[])).await?;
                if retention::measure(context, source.as_ref()).await.is_err() {
                    retention::give_up_position(context, source.as_ref()).await?;
                }
                retention::report_paused(context, source.as_ref()).await?;
            }
            Ok(())
        })
    }

    fn teardown<'a>(&'a self, context: &'a Context) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if !Ledger::has_started(context) {
                return Ok(());
            }
            within(CALL_TIMEOUT, self.connect(context, &[]).await?.teardown()).await
        })
    }
}

async fn follow<'a>(context: &'a Context, ledger: Ledger<'a>, source: Arc<dyn Source>) -> Result<()> {
    retention::measure(context, source.as_ref()).await?;
    attempt::run(Session::start(context, ledger, source).await?).await
}

fn declaration(table: &Table, rules: &TableRules) -> Declaration {
    let origin = |name: &str| rules.columns.get(name).map_or(name, |rule| rule.from.as_str()).to_owned();
    let types = rules.columns.keys().filter_map(|name| table.spec.type_of(name)).collect();
    Declaration::new(table, private_origins(table, rules).collect(), |name| {
        rules.columns.get(name).is_none_or(|rule| !rule.hash).then(|| origin(name))
    })
    .with_types(types, table.retypings())
}

/// The source columns and paths that are tagged, hashed or excluded.
fn private_origins(table: &Table, rules: &TableRules) -> impl Iterator<Item = String> {
    let tagged = table.spec.notes.iter().filter(|(_, note)| !note.tags.is_empty());
    let tagged = tagged.map(|(name, _)| rules.columns.get(name).map_or(name, |rule| &rule.from).clone());
    let hashed = rules.columns.values().filter(|rule| rule.hash).map(|rule| rule.from.clone());
    tagged.chain(hashed).chain(rules.exclude.iter().cloned())
}

fn source_tables(connector: &Connector, tables: &[Arc<Table>]) -> Result<Vec<SourceTable>> {
    let settings: SourceSettings = connector.settings()?;
    let describe = |((link, rules), table): ((&Link, TableRules), &Arc<Table>)| SourceTable {
        name: link.remote.clone(),
        key: evolution::key_origins(table, &rules),
        mentioned: rules.columns.values().map(|rule| &rule.from).chain(&rules.exclude).cloned().collect(),
        types: rules.columns.iter().filter_map(|(name, rule)| Some((rule.from.clone(), table.spec.type_of(name)?))).collect(),
        private: private_origins(table, &rules).collect(),
        options: rules.options,
        excluded: rules.exclude.into_iter().filter(|name| name != DOCUMENT_COLUMN).collect(),
    };
    Ok(connector.tables.iter().zip(settings.tables).zip(tables).map(describe).collect())
}
