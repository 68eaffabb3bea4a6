//! SQL transactions across tablets. `docs/design/dml.md` has the protocol.
//!
//! - `coordinator` locks, stages and commits. `delivery` takes its requests to the tablets, and `outcome` records its decision.
//! - `snapshot` polls tablets until `whole_commits` finds versions that have all of each commit or none of it.

mod coordinator;
mod delivery;
mod outcome;
mod snapshot;
mod whole_commits;

pub use coordinator::{Coordinator, TableWrites, Written};
pub use outcome::Outcome;
pub use snapshot::Snapshot;
