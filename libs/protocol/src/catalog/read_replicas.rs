//! Read replica placement: one record for each tablet with replicas, which lists their servers. Only the master leader writes them.

use super::Catalog;
use common::ids::{ServerId, TabletId};

/// The prefix of the records. The tablet's id follows.
pub const RECORDS: &str = "replicas/";

/// The key of a tablet's record.
#[must_use]
pub fn key(tablet: TabletId) -> String {
    format!("{RECORDS}{tablet}")
}

/// The servers that are to hold a replica of a tablet.
#[must_use]
pub fn servers(catalog: &Catalog, tablet: TabletId) -> Vec<ServerId> {
    catalog.record(&key(tablet)).and_then(|record| record.parse().ok()).unwrap_or_default()
}
