//! The PostgreSQL source: `COPY` under a replication slot's exported snapshot, and then the slot's `pgoutput` stream.
//!
//! Both deliver values as text under the same session settings, so one decoder serves both.
//!
//! - `driver` implements the runtime's traits with `checks`, `snapshot`, `stream` and `fetch`.
//! - `server` manages the slot and the publication, and `catalog` describes tables.
//! - `replication` is the replication protocol, on a `coalescing` socket. `pgoutput` parses its messages, and `decoder` makes events.
//! - `values` converts values, and `position` is a place in the WAL.

mod catalog;
mod checks;
mod coalescing;
mod decoder;
mod driver;
mod fetch;
mod pgoutput;
mod position;
mod replication;
mod server;
mod snapshot;
mod stream;
mod values;

pub use driver::Driver;
