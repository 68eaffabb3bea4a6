//! Connectors in the catalog: the replicated records of sources and exports.
//!
//! - `definition` has what an apply deploys, and what operators request.
//! - `status` has a worker's claim and report, and the view that clients get. `table_status` has its part on a source's tables.
//! - [`source`] has the settings of a source, and [`export`] those of an export.
//! - [`captured`] has the owner and the published version of each table that a source writes.
//! - [`verification`] has the requests to compare these tables with their source, and the results.

pub mod captured;
mod definition;
pub mod export;
pub mod source;
mod status;
mod table_status;
pub mod verification;

pub use definition::{Connector, ConnectorId, ConnectorKind, Control, DEFINITIONS, Link, OnError, PROGRESS};
pub use status::{CLAIM_TTL, ClaimRecord, ConnectorState, ConnectorStatus, Report};
pub use table_status::{RetainedLog, TableCondition, TableStatus};
