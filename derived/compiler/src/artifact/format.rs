//! Document formats: the version number with which a runner rejects an artifact that it would misread.
//!
//! Decoding ignores unknown fields. A field that changes how a table is computed therefore needs a new format.

use super::strategy::Strategy;
use crate::definition::row_test::RowTest;
use common::{Error, Result};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use sql_dialect::SqlVersion;

/// The newest format. It adds `references` and `expect` tests that are not embedded in the SQL, and `now()` with `on_data`.
pub const FORMAT: u32 = 6;
/// The format of release 0.2.0. It adds `sql_version`, views and the `scd2` strategy.
const SECOND_FORMAT: u32 = 5;
/// The format of release 0.1.0, whose runners know only SQL version 1.
const FIRST_FORMAT: u32 = 4;

/// The oldest format whose runners compute and test such a definition correctly.
pub(crate) fn format_of(version: SqlVersion, strategy: &Strategy, tests: &[RowTest], has_unscheduled_clock: bool) -> u32 {
    let is_separate = |test: &RowTest| matches!(test, RowTest::References { found: None, .. } | RowTest::Expect { held: None, .. });
    match () {
        () if has_unscheduled_clock || tests.iter().any(is_separate) => FORMAT,
        () if version.is_v1() && !matches!(strategy, Strategy::Scd2(_) | Strategy::View) => FIRST_FORMAT,
        () => SECOND_FORMAT,
    }
}

/// The SQL version of a document that names none.
pub(crate) fn first_sql_version() -> SqlVersion {
    SqlVersion::V1
}

/// Decodes a document, unless its format is newer than [`FORMAT`].
pub(super) fn decode<T: DeserializeOwned>(document: &str) -> Result<T> {
    #[derive(Deserialize)]
    struct Head {
        format: u32,
    }
    let wrong = |e| Error::corrupt(format!("a compiled definition does not decode: {e}"));
    let Head { format } = serde_json::from_str(document).map_err(wrong)?;
    if format > FORMAT {
        return Err(Error::refused(format!("a compiled definition has format {format}, this version reads up to {FORMAT}: upgrade it")));
    }
    serde_json::from_str(document).map_err(wrong)
}
