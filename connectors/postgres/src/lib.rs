//! The PostgreSQL connector.
//!
//! - `connect` opens connections, `source` captures tables by logical replication, and `target` writes exports.

mod connect;
mod source;
mod target;

pub use source::Driver;
pub use target::ExportDriver;
