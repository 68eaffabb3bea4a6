//! The MySQL and MariaDB source.
//!
//! - `connect` opens sessions, `catalog` describes tables, and `server` holds both for one source. `checks` has the setup checks.
//! - `gtid` and `position` are places in the binary log.
//! - `snapshot` reads the key ranges that `chunks` plans, and `binlog` follows the binary log.
//! - `values` and `charset` convert the values of both paths, so that they give the same cells.

mod binlog;
mod catalog;
mod charset;
mod checks;
mod chunks;
mod connect;
mod driver;
mod gtid;
mod position;
mod server;
mod snapshot;
mod values;

pub use driver::Driver;
