//! gRPC between the roles. The messages are Rust types, so the build needs no `protoc`.
//!
//! - [`tablet`]: the data plane, with protobuf messages.
//! - [`master`]: the control plane, with JSON documents. An older peer can still read a document that has a new optional field.
//! - [`net`], [`channel`] and [`in_process`]: the injected network, client channels, and calls within one process.
//! - [`local_read`] and [`local_write`]: small row reads and row writes within one process, without gRPC.
//! - [`ingress`]: the middleware of an RPC port. It applies [`peer_check`] and [`version`], the checks of cluster and RPC version.
//! - [`caller_check`]: refuses callers without a cluster certificate.
//! - [`stage_server`] and [`stage_access`]: the port of a stage worker, and its access control.
//! - [`http_api`]: the interfaces of the HTTP API on a master's RPC port.
//! - [`peer_probe`]: tells an unreachable peer from a slow one.
//! - [`probes`] and [`readiness`]: `/healthz`, `/readyz` and `/metrics`.
//! - `metrics` and [`trace_context`]: metrics and spans of served calls, and the propagation of traces.

pub mod caller_check;
pub mod channel;
pub mod http_api;
pub mod in_process;
pub mod ingress;
pub mod local_read;
pub mod local_write;
pub mod master;
mod metrics;
pub mod net;
mod payload;
pub mod peer_check;
pub mod peer_probe;
pub mod probes;
pub mod readiness;
pub mod stage_access;
pub mod stage_server;
pub mod tablet;
pub mod trace_context;
pub mod version;

pub use payload::{Frame, Json};

/// Generated code: `stele.v1.Master`.
#[allow(missing_docs, clippy::all, clippy::pedantic, clippy::unwrap_used)]
pub mod master_service {
    include!(concat!(env!("OUT_DIR"), "/stele.v1.Master.rs"));
}

/// Generated code: `stele.v1.Raft`.
#[allow(missing_docs, clippy::all, clippy::pedantic, clippy::unwrap_used)]
pub mod raft_service {
    include!(concat!(env!("OUT_DIR"), "/stele.v1.Raft.rs"));
}

/// Generated code: `stele.v1.Tablets`.
#[allow(missing_docs, clippy::all, clippy::pedantic, clippy::unwrap_used)]
pub mod tablets_service {
    include!(concat!(env!("OUT_DIR"), "/stele.v1.Tablets.rs"));
}
