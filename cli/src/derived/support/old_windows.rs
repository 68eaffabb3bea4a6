//! Forward-only changes and frozen windows: the options that decide whether existing windows keep their rows after a definition
//! changes.

use clap::Args;
use common::time::Micros;
use serde::{Deserialize, Serialize};

/// Options for windows that were computed before a definition changed.
#[derive(Clone, Debug, Default, Args)]
pub struct OldWindows {
    /// Keep the rows of frozen windows, which cannot be recomputed because their input rows are gone. New columns are null in them.
    #[arg(long, conflicts_with = "drop_frozen")]
    keep_frozen: bool,
    /// Delete the rows of frozen windows, other results of expired rows, and the history of an scd2 table that is rebuilt.
    #[arg(long)]
    drop_frozen: bool,
    /// Apply the change only from this time on. Earlier windows keep their rows.
    #[arg(long, value_parser = Micros::parse, value_name = "FROM")]
    forward_only: Option<Micros>,
}

/// The request fields for [`OldWindows`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldWindowFields {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    frozen: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    forward_only: Option<String>,
}

impl From<&OldWindows> for OldWindowFields {
    fn from(old: &OldWindows) -> Self {
        let frozen = match (old.keep_frozen, old.drop_frozen) {
            (true, _) => Some("keep".to_owned()),
            (_, true) => Some("drop".to_owned()),
            _ => None,
        };
        Self { frozen, forward_only: old.forward_only.map(Micros::to_rfc3339) }
    }
}
