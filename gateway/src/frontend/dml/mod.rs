//! The gateway's side of SQL DML.
//!
//! - `host` gives a statement its tables, queries and writes, with the rights of its principal. `writer` sends the writes.
//! - `autocommit` runs the DML and DDL of protocols without sessions.

mod autocommit;
mod host;
mod writer;

pub use crate::sql_write::{SqlOutcome, SqlWrite, is_ddl, is_write};
pub use autocommit::{describe, execute, returns_rows};
pub use host::{SessionHost, resolve};

#[expect(missing_docs, reason = "DDL has no executor yet")]
pub mod ddl {
    pub struct DdlOutcome {
        pub tag: String,
        pub rows: Option<u64>,
        pub notices: Vec<String>,
        pub has_changed: bool,
    }
    pub async fn execute(
        _: &std::sync::Arc<crate::app::App>,
        _: &crate::frontend::Statement<'_>,
        _: Option<std::net::IpAddr>,
    ) -> common::Result<DdlOutcome> {
        Err(common::Error::unimplemented("DDL is not supported"))
    }
}
