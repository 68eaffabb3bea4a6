//! The contracts between Stele's roles: master, tablet server and gateway.
//!
//! - [`connectors`]: the records of sources and exports.
//! - [`catalog`]: the cluster metadata that the master publishes to gateways.
//! - [`config`]: the settings of each role.
//! - [`environment`]: table names in development and internal environments.
//! - [`links`]: the probe of the object store, and reports on broken links.
//! - [`rpc`]: the gRPC services, their messages and their transport.
//! - [`runtime`]: the clock, network, object store and threads that are injected into a role.

pub mod catalog;
pub mod config;
pub mod connectors;
pub mod environment;
pub mod links;
pub mod rpc;
pub mod runtime;
