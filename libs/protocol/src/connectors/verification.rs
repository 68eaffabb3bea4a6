//! Verification: an operator's request to compare a source's tables with its database, and the result for each table.
//!
//! Results hold only counts, because keys may be personal data.

use super::definition::{Connector, ConnectorId};
use crate::catalog::Catalog;
use common::time::Micros;
use serde::{Deserialize, Serialize};

/// The part of a source's state under which its worker stores a [`TableVerification`] for each table.
pub const RESULTS: &str = "verified/";

/// The last request. Unlike a [`Control`](super::Control), it does not restart the worker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VerifyRequest {
    /// The time of the request in microseconds. It is above that of all earlier ones.
    pub id: i64,
    /// The tables to verify, as `dataset.name`.
    pub tables: Vec<String>,
    /// Whether differences are only counted.
    pub dry_run: bool,
    /// Whether the remaining tables are left out.
    pub cancelled: bool,
}

impl VerifyRequest {
    /// The key of its record.
    #[must_use]
    pub fn key(id: &ConnectorId) -> String {
        id.state_key("verify")
    }

    /// The last request to a source.
    #[must_use]
    pub fn of(catalog: &Catalog, id: &ConnectorId) -> Option<Self> {
        catalog.record(&Self::key(id))?.parse().ok()
    }
}

/// The outcome for one table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// It is being compared, or waits for its turn.
    #[default]
    Pending,
    /// No row differs.
    Equal,
    /// Rows differ, and were not repaired.
    Differs,
    /// Rows differed, and the repair is published.
    Repaired,
    /// It could not be compared.
    Failed,
    /// An operator has cancelled the request.
    Cancelled,
}

impl Verdict {
    /// Its name in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Equal => "equal",
            Self::Differs => "differs",
            Self::Repaired => "repaired",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

/// The progress or the result of one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableVerification {
    /// `dataset.name`.
    pub table: String,
    /// The [`VerifyRequest::id`] that it answers.
    pub request: i64,
    /// The outcome.
    pub verdict: Verdict,
    /// The source's rows that were compared.
    pub rows: u64,
    /// The source's rows that were left out, because they changed meanwhile, do not convert, or belong to an erased subject.
    pub skipped: u64,
    /// The key ranges with a checksum.
    pub ranges: u64,
    /// The ranges whose checksums differed, so that their rows were compared one by one.
    pub inspected_ranges: u64,
    /// Rows that only the source had.
    pub missing: u64,
    /// Rows that only Stele had.
    pub extra: u64,
    /// Rows with other values.
    pub changed: u64,
    /// Whether too much differed to compare row by row. The three counts are then lower bounds.
    pub is_partial: bool,
    /// Whether the repair was a new copy of the table.
    pub copied: bool,
    /// Why it failed.
    pub error: Option<String>,
}

impl TableVerification {
    /// The last stored result of a table, of any request.
    #[must_use]
    pub fn of(catalog: &Catalog, id: &ConnectorId, table: &str) -> Option<Self> {
        catalog.record(&id.state_key(&format!("{RESULTS}{table}")))?.parse().ok()
    }

    /// The number of rows that differed.
    #[must_use]
    pub fn differences(&self) -> u64 {
        self.missing + self.extra + self.changed
    }
}

/// The state of the last request, as REST returns it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    /// Identifies the request. It is 0 if there has been none.
    pub id: i64,
    /// The time of the request.
    pub requested_at: Option<String>,
    /// Whether differences are only counted.
    pub dry_run: bool,
    /// Whether a table is pending.
    pub is_running: bool,
    /// The requested tables that the source still has.
    pub tables: Vec<TableVerification>,
}

impl Verification {
    /// The state of a source's last request.
    #[must_use]
    pub fn of(catalog: &Catalog, connector: &Connector) -> Self {
        let Some(request) = VerifyRequest::of(catalog, &connector.id) else { return Self::default() };
        let result = |table: &String| {
            let stored = TableVerification::of(catalog, &connector.id, table).filter(|result| result.request == request.id);
            let mut result =
                stored.unwrap_or_else(|| TableVerification { table: table.clone(), request: request.id, ..Default::default() });
            if request.cancelled && result.verdict == Verdict::Pending {
                result.verdict = Verdict::Cancelled;
            }
            result
        };
        let tables: Vec<_> =
            request.tables.iter().filter(|table| connector.tables.iter().any(|link| link.table == **table)).map(result).collect();
        Self {
            id: request.id,
            requested_at: Some(Micros(request.id).to_rfc3339()),
            dry_run: request.dry_run,
            is_running: tables.iter().any(|table| table.verdict == Verdict::Pending),
            tables,
        }
    }
}
