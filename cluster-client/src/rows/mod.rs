//! Rows as people and programs write them, and as the cluster holds them.
//!
//! Parts, one way: `bounded` → `documents`, `projection`, `ranges`, `values` → `json`, `arrow`.

pub mod bounded;
pub mod documents;
pub mod json;
pub mod merge;
pub mod projection;
pub mod ranges;
pub mod values;
