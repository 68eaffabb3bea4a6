//! Arrow Flight SQL on a gateway's gRPC port.
//!
//! The server keeps no state between calls. Handles and tickets hold the SQL text and its parameters, and every call is authorized, so
//! any gateway can serve any call. The modules are:
//!
//! - `service` routes the methods and their commands. `actions` serves `DoAction`.
//! - `call` reads the messages of a call, and `reply` sends its response.
//! - `decode` and `encode` convert between record batches and Flight data.
//! - `statements` plans and runs SQL. `handle` is the content of handles and tickets, and `placeholders` numbers JDBC's `?`.
//! - `metadata` describes the server and its tables.
//! - `ingest` is bulk ingest. `tables` names, creates and drops its tables.

mod actions;
mod call;
mod decode;
mod encode;
mod handle;
mod ingest;
mod metadata;
mod placeholders;
mod reply;
mod service;
mod statements;
mod tables;

pub use service::routes;
