//! The vocabulary and the wire of Stele: ids, keys, values, schemas, errors, the
//! object-store wrappers and the RPC contracts that the roles speak to each other.
//!
//! Modules import one way: `ids`, `time`, `error`, `limits`, `objects`, `changes` → `key`, `value` →
//! `schema`, `row` → `conditional`, `edit`, `grouping`, `predicate`, `catalog` → `rpc` → `surroundings` (with `store`, `threads`). `storage` and `derived` never import `rpc`.

pub mod backoff;
pub mod conditional;
pub mod delta_sync;
pub mod edit;
pub mod envelope;
pub mod error;
pub mod grpc_status;
pub mod identity;
pub mod ids;
pub mod key;
pub mod limits;
pub mod objects;
pub mod open_files;
pub mod partial_aggregate;
pub mod predicate;
pub mod register;
pub mod row;
pub mod schema;
pub mod store;
pub mod threads;
pub mod time;
pub mod value;
pub mod version;

pub use error::{Error, ErrorKind, Result};
