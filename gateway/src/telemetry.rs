//! Telemetry: this gateway's reports to the master leader, and requests for the telemetry that the leader has collected.
//!
//! - `reporter` sends a report every second, and carries out the leader's orders.
//! - `request_window` selects the requests that a report counts.
//! - `leader` sends one request to the leader.
//! - `derived_tables` gets the status of derived tables from the local runner or from the leader.

mod derived_tables;
mod leader;
mod reporter;
mod request_window;

pub use derived_tables::{derived_states, derived_status};
pub use leader::ask;
pub use reporter::{Reporter, host_name};
