//! What the crates in `frontends/` call, so that every client protocol has the access control, limits and metrics of REST.
//!
//! A gRPC service is mounted behind the access gate by [`Gateway::start_with`](crate::Gateway::start_with). Its handlers have the request
//! context until their response begins. A protocol with its own port gets that context from [`Client::guard`].
//!
//! - `handle` is the [`Frontend`], and `client` authenticates sessions.
//! - `statements` describes, runs and cancels SQL. `worker` is its counterpart in a query worker, and `wire` has their messages.
//! - `plain_types` converts results to Arrow types that all clients read, and `coalesce` joins their small batches.
//! - `results` decodes them in the gateway.
//! - `writes` ingests rows, and [`dml`] runs the SQL that changes them. [`ddl`] creates and changes tables.
//! - `lineage` records from where either has copied values.

mod client;
mod coalesce;
pub mod ddl;
pub mod dml;
mod handle;
mod lineage;
mod plain_types;
mod results;
mod statements;
mod wire;
mod worker;
mod writes;

pub use crate::admission::{Admission, BodyPermit, Upload, offload, receive, take, truncate_middle, write_each};
pub use crate::app::App;
pub use crate::gate::{admin_action, audit_object, audit_read, principal, use_tables, writable_table};
pub use crate::grpc;
pub use crate::queries::{Protocol, is_cancellation};
pub use crate::rest::authorized;
pub use crate::rest::subscription::{DEFAULT_PAGE_ROWS, Interest, Page, Subscription};
pub use client::{Action, Client, RequestPermit};

pub use handle::Frontend;
pub use plain_types::plain_schema;
pub use results::ResultStream;
pub use statements::Statement;
pub(crate) use worker::routes as worker_routes;
