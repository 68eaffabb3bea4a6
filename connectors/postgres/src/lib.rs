//! The PostgreSQL connector.
//!
//! - `connect` opens connections, `source` captures tables by logical replication, and `export` writes target tables.

mod connect;
mod export;
mod source;

pub use export::ExportDriver;
pub use source::Driver;
