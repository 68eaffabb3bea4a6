//! The PostgreSQL target. Each version becomes visible in one transaction, together with its checkpoint.
//!
//! - `names` parses and quotes identifiers, and `queries` runs small statements.
//! - `marker` is the table's row in `_stele_exports`.
//! - `migration` compares the table with the exported schema.
//! - `statements` builds the SQL that applies changes, and `writer` runs it.

mod marker;
mod migration;
mod names;
mod queries;
mod statements;
mod writer;

use async_trait::async_trait;
use common::connection::Address;
use connector_api::Result;
use connector_api::export::{Target, TargetConfig, TargetDriver};

/// Exports to PostgreSQL.
pub struct ExportDriver;

#[async_trait]
impl TargetDriver for ExportDriver {
    fn options(&self) -> &'static [&'static str] {
        &crate::connect::OPTIONS[1..]
    }

    fn validate(&self, address: &Address, name: &str) -> Result<(), String> {
        if address.user.is_none() || address.database.is_empty() || address.hosts.is_empty() {
            return Err("the url needs a user, a host and a database: write postgres://USER@HOST/DATABASE".into());
        }
        names::split(name).map(drop)
    }

    async fn open(&self, config: TargetConfig) -> Result<Box<dyn Target>> {
        Ok(Box::new(writer::Writer::connect(config).await?))
    }
}
