//! Catalog contents: the caller's tables go in, and the rows of `pg_catalog` and `information_schema` come out.
//!
//! - `model` describes tables, and `layout` has the columns of the catalog relations themselves.
//! - `objects` assigns OIDs and resolves names.
//! - `relations`, `sequences`, `built_in` and `information_schema` write rows through `rows`. All other catalog relations are empty.
//! - `snapshot` builds each relation on first use and keeps it.

mod built_in;
mod information_schema;
pub(crate) mod layout;
mod model;
pub(crate) mod objects;
mod relations;
mod rows;
mod sequences;
mod snapshot;

pub use model::{Check, Column, Identity, Index, IndexKind, Relation, Schema};
pub use snapshot::Snapshot;
