//! TODO-DOC

pub mod catalog;
pub mod config;
pub mod environment;
pub mod rpc;
pub mod runtime;
