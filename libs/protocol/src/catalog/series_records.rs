//! The records that gateways keep for metrics tables: metric metadata, and the elected replica of each Prometheus pair.
//!
//! Senders renew both, so they need no checkpoint. A key has a hash in place of the sender's text.

use super::{Catalog, RecordWrite};
use common::ids::TableId;
use series_model::series_hash;

/// The prefix of all records of this module.
pub const PREFIX: &str = "series/";

/// A kind of record.
#[derive(Clone, Copy, Debug)]
pub enum SeriesRecord {
    /// The descriptions of one metric family.
    Metadata,
    /// The lease of one group of replicas.
    Replica,
}

impl SeriesRecord {
    /// The prefix of a table's records of this kind.
    #[must_use]
    pub fn prefix(self, table: TableId) -> String {
        let kind = match self {
            Self::Metadata => "metadata",
            Self::Replica => "replica",
        };
        format!("{PREFIX}{}/{kind}/", table.0)
    }

    /// The key for a metric family or a group.
    #[must_use]
    pub fn key(self, table: TableId, name: &str) -> String {
        format!("{}{:016x}", self.prefix(table), series_hash(name, ""))
    }
}

/// Deletes of the records whose tables are gone.
pub fn orphans(catalog: &Catalog) -> impl Iterator<Item = RecordWrite> {
    let table_of = |key: &str| key.split('/').nth(1)?.parse().ok().map(TableId);
    let is_orphan = move |key: &&String| table_of(key).is_some_and(|table| catalog.tables.stored(table).is_none());
    catalog.records_under(PREFIX).map(|record| &record.key).filter(is_orphan).map(RecordWrite::delete)
}
