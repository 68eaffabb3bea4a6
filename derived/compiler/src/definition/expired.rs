//! The key `expired`: what becomes of the results of input rows that expire.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the expiry of an input row does to a table without windows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Expired {
    /// The table equals its SQL over the rows that remain.
    Drop,
    /// The table has lifetime totals. Its SQL must be a `GROUP BY` of one table, with `count`, `sum`, `min` and `max`.
    Keep,
}
