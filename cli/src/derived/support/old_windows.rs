//! What becomes of windows that were computed before their definition changed.

use clap::Args;
use common::time::Micros;
use serde::{Deserialize, Serialize};

/// As options.
#[derive(Clone, Debug, Default, Args)]
pub struct OldWindows {
    /// Windows that cannot be computed anew, as an input no longer holds all that they read, keep their rows; new columns are null.
    #[arg(long, conflicts_with = "drop_frozen")]
    keep_frozen: bool,
    /// Such windows lose their rows.
    #[arg(long)]
    drop_frozen: bool,
    /// Windows before this time keep the rows that they have, whatever changes.
    #[arg(long, value_parser = Micros::parse, value_name = "FROM")]
    forward_only: Option<Micros>,
}

/// As the gateway takes them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choice {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    frozen: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    forward_only: Option<String>,
}

impl From<&OldWindows> for Choice {
    fn from(old: &OldWindows) -> Self {
        let frozen = match (old.keep_frozen, old.drop_frozen) {
            (true, _) => Some("keep".to_owned()),
            (_, true) => Some("drop".to_owned()),
            _ => None,
        };
        Self { frozen, forward_only: old.forward_only.map(Micros::to_rfc3339) }
    }
}
