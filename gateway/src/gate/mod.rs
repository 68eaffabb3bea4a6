//! The access gate: authenticates each client request, checks its route's rule, applies quotas and audits it.
//!
//! - `rules` is the default-deny table of routes, and `route` matches a request with it.
//! - `credentials` reads the `Authorization` header, and builds the challenge of a 401.
//! - `state` is the [`Gate`] of one listener, and `pipeline` takes a request through it.
//! - `direct` is that pipeline for requests without an HTTP route. `held_body` keeps quota permits until a response ends.
//! - `read_pass` lets a connection reuse the outcome of the pipeline for reads by key.
//! - `restored` holds reads back while a restored cluster deletes erased subjects.
//! - `context` gives handlers the principal, and collects the tables and tagged columns that they use.
//! - [`worker`] carries that context to a query worker and back.

mod context;
mod credentials;
mod direct;
mod held_body;
mod pipeline;
mod read_pass;
mod restored;
mod route;
mod rules;
mod state;
pub mod worker;

pub use context::{audit_object, audit_read, identity, principal, use_tables, writable_table};
pub use direct::{Credential, admin_action};
pub use read_pass::ReadPass;
pub use state::Gate;
