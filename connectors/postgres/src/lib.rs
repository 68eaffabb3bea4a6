//! The PostgreSQL connector.
//!
//! - `connect` opens connections, `source` captures tables by logical replication, and `export` writes target tables.
//! - `input` formats values for statements.

mod connect;
mod export;
mod input;
mod source;

pub use export::ExportDriver;
pub use source::Driver;
