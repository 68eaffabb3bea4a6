//! The connector runtime: runs sources and exports, each in one process at a time. `docs/design/connectors.md` has the protocol.
//!
//! - `supervisor` claims the deployed connectors, and `worker` runs one with retries.
//! - `claim` is a connector's exclusive claim, through which it stores its state and its status.
//! - `dead_letters` stores the rows that cannot be converted.
//! - `declaration` is what a table declares about personal data, and `stored_letters` applies a new one to earlier letters.
//! - `redaction` removes private values from the key and the headers of a message. `redeclare` changes a table's spec.
//! - [`source`] is the worker of sources, and [`export`] that of exports.
//! - `metrics` exports the status to Prometheus.

mod claim;
mod dead_letters;
mod declaration;
pub mod export;
mod metrics;
mod redaction;
mod redeclare;
pub mod source;
mod stored_letters;
mod supervisor;
mod worker;

pub use claim::Claim;
pub use dead_letters::{DeadLetter, DeadLetters};
pub use declaration::Declaration;
pub use supervisor::{Scope, Supervisor};
pub use worker::{Context, Worker, within};
