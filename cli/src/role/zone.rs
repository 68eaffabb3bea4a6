//! Resolves a `zone` that names a Kubernetes node.

use std::path::PathBuf;

const NODE_PREFIX: &str = "kubernetes-node:";

/// Replaces `kubernetes-node:NAME` by that node's zone. An outage of the Kubernetes API must not keep a server from starting.
pub async fn resolve(zone: &mut Option<String>) {
    let Some(node) = zone.as_deref().and_then(|zone| zone.strip_prefix(NODE_PREFIX)) else { return };
    let kubeconfig = std::env::var_os("STELE_KUBECONFIG").map(PathBuf::from);
    let found = Box::pin(::controller::node_zone(node, kubeconfig.as_deref())).await;
    *zone = found.inspect_err(|e| tracing::warn!(error = %e, "this process has no zone until its next start")).ok();
}
