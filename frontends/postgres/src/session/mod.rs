//! A session: the state of one connection, and the handlers of its messages.
//!
//! - `state` defines [`Session`]. `connection` is its message loop, with the simple protocol. `extended` has the extended protocol.
//! - `prepare` finds the types of a statement, and `execute` runs it.
//! - `query` starts queries and sends their rows. `writes`, `copy` and `control` run DML and DDL, `COPY` and transaction control.
//! - `renames` lets a swap of tables wait for the commit, and `comments` batches column comments.
//!
//! Futures that a key lookup does not need are boxed, because every message pays for the size of its future.

mod comments;
mod connection;
mod control;
mod copy;
mod execute;
mod extended;
mod prepare;
mod query;
mod renames;
mod state;
mod temporary;
mod writes;

pub(crate) use state::Session;
