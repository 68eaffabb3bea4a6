//! The MySQL and MariaDB source.
//!
//! - `options` and `connect` open sessions. `catalog` describes tables, and `catalog_cache` keeps the descriptions. `server` holds all
//!   of that for one source, and `checks` has the setup checks.
//! - `gtid` and `position` are places in the binary log.
//! - `snapshot` reads the key ranges that `chunks` plans, and `binlog` follows the binary log. `sql` classifies the logged statements.
//! - `values` and `charset` convert the values of both paths, so that they give the same cells.

mod binlog;
mod catalog;
mod catalog_cache;
mod charset;
mod checks;
mod chunks;
mod connect;
mod driver;
mod gtid;
mod options;
mod position;
mod server;
mod snapshot;
mod sql;
mod values;

pub use driver::Driver;
