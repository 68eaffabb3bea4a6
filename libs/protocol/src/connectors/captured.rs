//! Captured tables: the raw tables that a source writes. Readers see them at the source's last published checkpoint.

use super::definition::{ConnectorId, PROGRESS};
use super::source::is_default;
use crate::catalog::{Catalog, Record, RecordWrite};
use common::ids::Seq;
use common::key::KeyRange;
use common::schema::{Column, Table};
use common::time::Micros;
use common::version::VersionMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The part of a source's state that holds the commit time of its published checkpoint.
pub const WATERMARK: &str = "watermark";
/// The prefix of the [`Behind`] records, under [`PROGRESS`].
const BEHIND: &str = "progress/behind/";

/// The only writer of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The source's name.
    pub source: String,
    /// Tablets reject writes of a lower epoch.
    pub epoch: u64,
}

impl Owner {
    /// The key of a table's record.
    #[must_use]
    pub fn key(table: &str) -> String {
        format!("{PROGRESS}owner/{table}")
    }

    /// The owner of a table, if it is captured.
    #[must_use]
    pub fn of(catalog: &Catalog, table: &str) -> Option<Self> {
        (!catalog.records.is_empty()).then(|| catalog.record(&Self::key(table))?.parse().ok())?
    }

    /// The names of all captured tables. For many tables, this is cheaper than [`Self::of`] for each.
    #[must_use]
    pub fn tables(catalog: &Catalog) -> BTreeSet<String> {
        let prefix = Self::key("");
        let owners = catalog.records_under(&prefix).filter(|record| record.parse::<Self>().is_ok());
        owners.filter_map(|record| record.key.strip_prefix(prefix.as_str())).map(str::to_owned).collect()
    }

    /// The key of its source's watermark.
    #[must_use]
    pub fn watermark_key(&self) -> String {
        ConnectorId::source(&self.source).state_key(WATERMARK)
    }
}

/// The versions of a captured table at commit boundaries. They differ only during and shortly after a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    /// The version for readers. `None` until the first snapshot is complete.
    pub published: Option<VersionMap>,
    /// The version at the stored position, to which a recovery rolls back. `None` if the table has yet to be copied.
    pub checkpoint: Option<VersionMap>,
    /// The [`Table::retypings`] that the published rows have.
    #[serde(default, skip_serializing_if = "is_default")]
    pub retypings: u32,
    /// The number of columns that they have. It is 0 in a stored record that lacks it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub columns: u32,
}

impl Versions {
    /// The key of a table's record.
    #[must_use]
    pub fn key(table: &str) -> String {
        format!("{PROGRESS}versions/{table}")
    }

    /// The versions of a table. Any other than a captured one has none.
    #[must_use]
    pub fn of(catalog: &Catalog, table: &str) -> Self {
        catalog.record(&Self::key(table)).and_then(|record| record.parse().ok()).unwrap_or_default()
    }

    /// The oldest seq that a tablet must keep readable for such a record.
    #[must_use]
    pub fn pin(record: &Record, range: &KeyRange) -> Option<Seq> {
        let Self { published, checkpoint, .. } = record.parse().ok()?;
        published.or(checkpoint).map(|version| version.lowest(range))
    }
}

/// The record of a table that does not advance with its source, because it is stopped or being copied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Behind {
    /// The commit time of its published version.
    pub complete_until: Option<Micros>,
    /// When it stopped making progress, and the latest error.
    pub error: Option<(Micros, String)>,
    /// Whether it waits for the error's cause to go. Otherwise its copy runs, or is retried.
    pub is_stopped: bool,
}

impl Behind {
    /// The key of a table's record.
    #[must_use]
    pub fn key(table: &str) -> String {
        format!("{BEHIND}{table}")
    }

    /// The record of a table. It allocates nothing while no table is behind, as every lookup asks.
    #[must_use]
    pub fn of(catalog: &Catalog, table: &str) -> Option<Self> {
        catalog.records.get_next(BEHIND).filter(|(key, _)| key.starts_with(BEHIND))?;
        catalog.record(&Self::key(table))?.parse().ok()
    }
}

/// The version that lookups read while a table is behind. Its newest rows may be part of a copy.
#[must_use]
pub fn served(catalog: &Catalog, table: &str) -> Option<VersionMap> {
    Behind::of(catalog, table).and_then(|_| Versions::of(catalog, table).published)
}

/// The table of an [`Owner`], [`Versions`] or [`Behind`] record.
#[must_use]
pub fn table_of(key: &str) -> Option<&str> {
    let (kind, table) = key.strip_prefix(PROGRESS)?.split_once('/')?;
    matches!(kind, "owner" | "versions" | "behind").then_some(table)
}

/// Whether a table is captured, and has no published version with its present column types yet.
#[must_use]
pub fn awaits_snapshot(catalog: &Catalog, table: &str) -> bool {
    Owner::of(catalog, table).is_some() && {
        let Versions { published, retypings, .. } = Versions::of(catalog, table);
        published.is_none() || catalog.table(table).is_some_and(|table| table.retypings() != retypings)
    }
}

/// The columns that a table's published rows lack, because a new column type has not been copied yet.
#[must_use]
pub fn uncopied_columns<'a>(catalog: &Catalog, table: &'a Table) -> Vec<&'a Column> {
    if table.retypings() == 0 {
        return Vec::new();
    }
    let Versions { published, retypings, columns, .. } = Versions::of(catalog, &table.name);
    let is_outdated = published.is_some() && retypings < table.retypings();
    table.columns.iter().filter(|column| is_outdated && column.id.0 > retypings + columns).collect()
}

/// The error of a read that needs one of the [`uncopied_columns`].
#[must_use]
pub fn not_copied(table: &Table) -> common::Error {
    let name = &table.name;
    common::Error::unavailable(format!(
        "a column of '{name}' has a new type, and its source has not copied the table again yet: see `stele source list`, and retry"
    ))
}

/// The source's commit time before which a captured table is complete.
#[must_use]
pub fn watermark(catalog: &Catalog, table: &str) -> Option<Micros> {
    let record = catalog.record(&Owner::of(catalog, table)?.watermark_key());
    let time = Behind::of(catalog, table).map_or_else(|| record?.parse().ok(), |behind| behind.complete_until);
    Some(time.unwrap_or(Micros::MIN))
}

/// The writes that make a captured table an ordinary one.
#[must_use]
pub fn release(table: &str) -> [RecordWrite; 3] {
    [Owner::key(table), Versions::key(table), Behind::key(table)].map(RecordWrite::delete)
}
