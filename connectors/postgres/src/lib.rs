//! The PostgreSQL connector.
//!
//! - `connect` opens connections, and `source` captures tables by logical replication.

mod connect;
mod source;

pub use source::Driver;
