//! A session: the state of one connection, and the handlers of its messages.
//!
//! - `state` defines [`Session`]. `connection` is its message loop, with the simple protocol. `extended` has the extended protocol.
//! - `prepare` finds the types of a statement, and `execute` runs it.
//! - `query` starts queries and sends their rows. `dml`, `copy` and `control` run writes, `COPY` and transaction control.
//! - `operands` evaluates the values of writes.
//!
//! Futures that a key lookup does not need are boxed, because every message pays for the size of its future.

mod connection;
mod control;
mod copy;
mod dml;
mod execute;
mod extended;
mod operands;
mod prepare;
mod query;
mod state;

pub(crate) use state::Session;
