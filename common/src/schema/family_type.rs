//! Value types of column families, as the Bigtable API declares them.

use crate::row::Aggregate;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The type of a family's cells. Only the aggregate types affect writes; the others are hints for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FamilyType {
    /// The sum of 64-bit integers.
    Sum,
    /// The minimum of 64-bit integers.
    Min,
    /// The maximum of 64-bit integers.
    Max,
    /// Raw bytes.
    Bytes,
    /// UTF-8 text.
    String,
    /// A big-endian 64-bit integer.
    Int64,
}

impl FamilyType {
    /// The function of an aggregate type.
    #[must_use]
    pub fn aggregate(self) -> Option<Aggregate> {
        match self {
            Self::Sum => Some(Aggregate::Sum),
            Self::Min => Some(Aggregate::Min),
            Self::Max => Some(Aggregate::Max),
            Self::Bytes | Self::String | Self::Int64 => None,
        }
    }
}
