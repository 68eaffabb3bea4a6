//! The PostgreSQL wire protocol: messages of drivers go in, and calls to a gateway's query and row layers come out.
//!
//! pgwire encodes and decodes the messages. The connection loop is this crate's, so that a response takes one socket write, and so
//! that portals and writes follow their transaction.
//!
//! - `server` accepts connections. `startup` negotiates TLS and authenticates, `cancel` routes cancel requests, and `wire` is the socket.
//! - `session` runs the simple and the extended protocol. `statement`, `rows`, `settings` and `transaction` are its state.
//! - `syntax` parses the statements that are neither queries, DML nor DDL.
//! - `values` and `copy` are the data formats.
//! - `backend` makes every call to the gateway, with the client's rights.
//! - `error` has the SQLSTATE codes, and `limits` the limits.

mod backend;
mod cancel;
mod copy;
mod error;
mod limits;
mod rows;
mod server;
mod session;
mod settings;
mod startup;
mod statement;
mod syntax;
mod transaction;
mod values;
mod wire;

pub use server::serve;
