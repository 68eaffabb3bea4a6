//! The gateway's side of SQL DML.
//!
//! - `host` gives a statement its tables, queries and writes, with the rights of its principal. `writer` sends the writes.
//! - `autocommit` runs the DML and DDL of protocols without sessions.

mod autocommit;
mod host;
mod writer;

pub use crate::sql_write::{SqlOutcome, SqlWrite, is_analyze, is_ddl, is_write};
pub(crate) use autocommit::check_copy;
pub use autocommit::{describe, execute, returns_rows};
pub use host::{SessionHost, resolve};
