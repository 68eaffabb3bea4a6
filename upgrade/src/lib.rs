//! The upgrade boundary. Only this crate and [`master::upgrade`] know earlier releases.
//!
//! - `migrations` brings the catalog of an earlier release to the present form.
//! - `driver` runs those migrations in a gateway.
//! - `gateways` tells a client command that its gateway is too old.
//! - `masters` refuses to start a process beside masters that are too old for a rolling upgrade.

mod driver;
mod gateways;
mod masters;
mod migrations;

pub use driver::migrate;
pub use gateways::check_gateway;
pub use masters::check_masters;
