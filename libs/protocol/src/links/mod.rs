//! Link probes: what a process can reach. The master leader compares the results, and moves roles away from broken links.
//!
//! - `messages`: the reports, and the faults that the leader derives from them.
//! - `store_probe`: tests the object store.

mod messages;
mod store_probe;

pub use messages::{Contact, Fault, FaultKind, GatewayLinks, LeaseStatus};
pub use store_probe::{StoreHints, StoreProbe, StoreReach};
