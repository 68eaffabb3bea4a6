//! Arguments of requests to the master: a definition to apply, and the request of `Watch`.

use common::schema::TableSpec;
use serde::{Deserialize, Serialize};

/// A new or changed definition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PutDefinition {
    /// Where it belongs; `""` is production.
    pub environment: String,
    /// The table it makes, under its name in production. If an applied definition's table has another spec, the table is made
    /// anew, and the old one is retired.
    pub spec: TableSpec,
    /// The compiled definition as its compiler wrote it; opaque to the master.
    pub document: String,
    /// Of the resolved plan: another one marks all windows due.
    pub fingerprint: String,
    /// Names of its inputs as its SQL has them, which must exist or be applied along.
    pub inputs: Vec<String>,
    /// The name that the table had so far: the definition takes over the one of that name, if there is one and none of its own.
    #[serde(default)]
    pub renamed_from: Option<String>,
    /// A table that an environment does not have yet begins as a clone of production's, if that has the same form.
    #[serde(default)]
    pub cloned: bool,
    /// It gives the rows of production's definition with more columns: its table begins as a clone in which only these are due.
    #[serde(default)]
    pub widens: bool,
    /// The table that it has so far is not kept although it fits: it is damaged.
    #[serde(default)]
    pub anew: bool,
}

/// What `Watch` takes. Answered with the catalog at once if its version is higher, then whenever it changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchRequest {
    /// The version the caller has; 0: none.
    pub known: u64,
    /// Only the part of the catalog that this derived table depends on: itself and all that it reads, however far up.
    #[serde(default)]
    pub only: Option<String>,
    /// Always set. Without it, a master of RPC version 2 would send no empty changes while the catalog is unchanged.
    #[serde(default)]
    pub keepalive: bool,
}
