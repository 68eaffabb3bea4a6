//! Prometheus's HTTP query API.
//!
//! - `router` authorizes each request, and applies the limits on concurrency, memory and time.
//! - `expressions` runs PromQL, `listings` returns series and labels, and `status` has the remaining routes.
//! - `descriptions` lists metric metadata, and `admin` counts and deletes series.
//! - `source` reads samples and roll-ups with the caller's rights.
//! - `context` is the input of a handler, `parameters` parses its form, and `response` renders results and errors.
//! - `compression` applies gzip.

mod admin;
mod compression;
mod context;
mod descriptions;
mod expressions;
mod listings;
mod parameters;
mod response;
mod router;
mod source;
mod status;

pub use router::routes;
