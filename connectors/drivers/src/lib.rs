//! The database drivers of this binary. Each is behind a cargo feature.

use common::connection::Address;
use connector_api::SourceDriver;
use connector_runtime::Worker;
use connector_runtime::export::ExportWorker;
use connector_runtime::source::SourceWorker;
use protocol::connectors::source::SourceSettings;
use protocol::connectors::{Connector, ConnectorKind};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The worker of all sources.
pub const SOURCES: SourceWorker = SourceWorker(source);

/// Returns a driver, or the error that names its feature.
macro_rules! driver {
    ($feature:literal, $driver:expr) => {{
        #[cfg(feature = $feature)]
        return Ok(&$driver);
        #[cfg(not(feature = $feature))]
        return Err(format!("this build of Stele has no {0} connector: use the image, or build with `--features {0}`", $feature));
    }};
}

mod targets;

/// The source driver of a URL scheme.
pub fn source(scheme: &str) -> Result<&'static dyn SourceDriver, String> {
    match scheme {
        "postgres" | "postgresql" => driver!("postgres", connector_postgres::Driver),
        "mysql" | "mariadb" => driver!("mysql", connector_mysql::Driver),
        "mongodb" | "mongodb+srv" => driver!("mongodb", connector_mongodb::Driver),
        "kafka" => driver!("kafka", connector_kafka::Driver),
        _ => Err(format!("a source cannot have the scheme '{scheme}': write postgres, mysql, mariadb, mongodb or kafka")),
    }
}

/// The worker of each kind of connector.
pub fn workers() -> BTreeMap<ConnectorKind, Arc<dyn Worker>> {
    let exports: Arc<dyn Worker> = Arc::new(ExportWorker::new(targets::target));
    BTreeMap::from([(ConnectorKind::Export, exports), (ConnectorKind::Source, Arc::new(SOURCES))])
}

/// Checks that this binary has a connector's driver, and that the driver knows its options.
pub fn check(connector: &Connector) -> Result<(), String> {
    let address = connector.connection.address()?;
    if connector.id.kind == ConnectorKind::Source {
        let (driver, settings) = (source(&address.scheme)?, connector.settings::<SourceSettings>().map_err(|e| e.message)?);
        check_options(&address, driver.options())?;
        let mut tables = connector.tables.iter().zip(&settings.tables);
        return tables
            .try_for_each(|(link, rules)| driver.check_table(&address, &rules.options).map_err(|why| format!("{}: {why}", link.remote)));
    }
    let driver = targets::target(&address.scheme)?;
    check_options(&address, driver.options())?;
    connector.tables.iter().try_for_each(|link| driver.validate(&address, &link.remote))
}

/// Rejects the options that are not `known`.
pub fn check_options(address: &Address, known: &[&str]) -> Result<(), String> {
    let Some(name) = address.options.keys().find(|name| !known.contains(&name.as_str())) else { return Ok(()) };
    let advice = match known {
        _ if name.starts_with("ssl") || name.starts_with("tls") => "use the connection's `tls`, or --tls for discovery".to_owned(),
        [] => "remove it".to_owned(),
        known => format!("the options are {}", known.join(", ")),
    };
    Err(format!("a {} connection has no option '{name}': {advice}", address.scheme))
}
