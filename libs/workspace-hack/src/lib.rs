//! Feature unification. This crate has no code: its manifest enables every feature that any crate of the workspace needs.
//!
//! Cargo would otherwise resolve features for each selection of crates, and `cargo test -p CRATE` would rebuild DataFusion.
