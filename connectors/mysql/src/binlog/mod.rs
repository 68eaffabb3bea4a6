//! The binlog stream: replication events go in, and the committed changes of captured tables come out.
//!
//! - `stream` reads the log and tracks the watermark, and `history` verifies that it is the same log. `event` classifies events.
//! - `definitions` decides whether DDL has changed values, and `reach` which tables a change in statement format can have written.
//! - `transactions` finds commits, and holds the rows that a savepoint or XA may still undo. `output` sends them to the runtime.
//! - `table_map`, `rows`, `field` and `json` decode row images, with the primitives of `wire`.
//!
//! `mysql_async` frames the events and unpacks MySQL's compressed transactions. Its row decoder is not used: that one reads the year 0
//! as 1900, turns decimals in JSON into strings, and does not know MariaDB's compressed events and columns.

mod definitions;
mod event;
mod field;
mod history;
mod json;
mod output;
mod reach;
mod rows;
mod stream;
mod table_map;
mod transactions;
mod wire;

pub(crate) use history::newest_anchor;
pub(crate) use stream::follow;
