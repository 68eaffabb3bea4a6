//! The top-N hint of a scan whose rows go into `ORDER BY … LIMIT`.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A scan may drop a row if it returns at least `limit` rows that sort strictly before it. Ties are kept, so later sort keys
/// decide among them as they would without the hint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopN {
    /// The first sort key: an output column that is a key part or is declared.
    pub column: String,
    /// Whether the largest value sorts first.
    pub descending: bool,
    /// Whether null sorts before all values.
    pub nulls_first: bool,
    /// From 1 to [`Self::MAX_LIMIT`]. A hint with another limit is ignored.
    pub limit: u32,
}

impl TopN {
    /// The largest limit. Each part of a scan holds 8 bytes for each row of the limit.
    pub const MAX_LIMIT: u32 = 1 << 16;
}

impl fmt::Display for TopN {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "top {} by {}{}", self.limit, self.column, if self.descending { " desc" } else { "" })
    }
}
