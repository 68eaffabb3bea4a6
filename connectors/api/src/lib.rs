//! The interface between the connector runtime and the drivers of other databases.
//!
//! - `source` has the traits that a source driver implements, and `layout` describes its tables.
//! - `event` and `row` are the changes that a driver reads. `queue` carries them to the runtime, with backpressure.
//! - [`export`] has the traits that an export driver implements.
//! - [`document`] reads paths of JSON documents, and infers their types.
//! - `connection` resolves secrets and TLS settings, and `failure` classifies errors. Exports use these two as well.
//! - `verification` checks the `certificate` of a server.

mod certificate;
mod connection;
pub mod document;
mod event;
pub mod export;
mod failure;
mod layout;
mod queue;
mod row;
mod source;
mod verification;

pub use certificate::Certificate;
pub use connection::{Connection, Secret, Secrets, Tls};
pub use event::{Change, Event, PROOF_SEPARATOR, Position};
pub use failure::{Failure, FailureKind, Result};
pub use layout::{DOCUMENT_COLUMN, DiscoveredTable, Layout, SourceColumn};
pub use queue::{EventReceiver, EventSender, event_queue};
pub use row::{Datum, Row};
pub use source::{
    Finding, HEARTBEAT_INTERVAL, Health, Snapshot, Source, SourceConfig, SourceDriver, SourceTable, StreamRequest, StreamTable,
    TRANSACTION_WAIT_OPTION,
};
pub use verification::Verification;
