//! Routing: maps a row key to its shuffle key, so that the rows that must be compared with each other meet in one partition.
//!
//! | Table | Route |
//! |---|---|
//! | `scd2` | The key without the start of the version |
//! | With a tie-break part | The key with ordinal 0, which all identical rows share |
//! | Any other | The key |
//!
//! Routes sort like their keys.

use crate::run_spec::RunSpec;
use crate::table::encode::{has_tie_break, with_ordinal};
use crate::table::scd2_diff::entity;
use common::Result;
use derived::artifact::Strategy;
use std::borrow::Cow;

/// The route of a row key whose ordinal is 0, if it has one.
pub fn route_of_unnumbered<'k>(work: &RunSpec, key: &'k [u8]) -> &'k [u8] {
    if matches!(work.artifact.strategy, Strategy::Scd2(_)) { entity(key) } else { key }
}

/// The route of a row key.
///
/// # Errors
/// `Corrupt` if the key does not decode.
pub fn route_of<'k>(work: &RunSpec, key: &'k [u8]) -> Result<Cow<'k, [u8]>> {
    match work.artifact.strategy {
        Strategy::Scd2(_) => Ok(Cow::Borrowed(entity(key))),
        _ if has_tie_break(&work.table) => with_ordinal(&work.table, key, 0),
        _ => Ok(Cow::Borrowed(key)),
    }
}
