//! The admin console: a web application of plain ES modules that is embedded in the binary.
//!
//! - `assets` serves the files of `console/assets/`, which `build.rs` embeds.
//! - [`layout`] positions the nodes of a directed acyclic graph (DAG).

mod assets;
pub mod layout;

pub use assets::router;
