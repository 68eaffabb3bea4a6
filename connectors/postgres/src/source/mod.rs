//! The PostgreSQL source: `COPY` under a replication slot's exported snapshot, and then the slot's `pgoutput` stream.
//!
//! Both deliver values as text under the same session settings, so `encoding` and `values` serve both.
//!
//! - `driver` implements the runtime's traits with `discovery`, `checks`, `snapshot`, `stream` and `fetch`. `copy` reads rows.
//! - `server` holds the connection, and `slot` and `publication` manage what Stele keeps there.
//! - `catalog` reads each `table`, with the `visibility` of that reading.
//! - `replication` is the replication protocol. `pgoutput` parses its messages. `receiver` follows their
//!   transactions, and `decoder` makes events.
//! - `position` is a place in the WAL, and `replay` verifies that the server still has that WAL.
//! - `origin` records what was copied. `watch` compares it with the catalog, and `evidence` settles doubts.
//! - `alignment` compares the column names of the stream with those of the catalog.

mod alignment;
mod catalog;
mod checks;
mod copy;
mod decoder;
mod discovery;
mod driver;
mod encoding;
mod evidence;
mod fetch;
mod origin;
mod pgoutput;
mod position;
mod publication;
mod receiver;
mod replay;
mod replication;
mod server;
mod slot;
mod snapshot;
mod stream;
mod table;
mod values;
mod visibility;
mod watch;

pub use driver::Driver;
