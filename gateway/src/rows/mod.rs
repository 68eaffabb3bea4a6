//! Rows as people and programs write them, and as the cluster holds them.
//!
//! Parts, one way: `bounded` → `documents`, `projection`, `ranges`, `values` → `json`, `arrow`.

pub mod arrow;
pub mod bounded;
pub(crate) mod documents;
pub mod json;
pub mod merge;
pub mod projection;
pub mod ranges;
pub mod values;
