//! Reads the zone of a node. Before Kubernetes 1.35, a pod has no other way to learn its zone.

use crate::api::{CallError, client, timed};
use common::{Error, Result};
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use std::path::Path;

const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// The zone label of the node `name`.
///
/// # Errors
/// `InvalidArgument` without a Kubernetes configuration, `NotFound` without the label, `Unavailable` if the API refuses or is silent.
pub async fn node_zone(name: &str, kubeconfig: Option<&Path>) -> Result<String> {
    let nodes: Api<Node> = Api::all(client(kubeconfig).await?);
    match timed(nodes.get_metadata(name)).await {
        Ok(node) => {
            let zone = node.metadata.labels.unwrap_or_default().remove(ZONE_LABEL);
            zone.ok_or_else(|| Error::not_found(format!("node '{name}' has no label {ZONE_LABEL}")))
        }
        Err(CallError::Status { message, .. } | CallError::Transport(message)) => {
            Err(Error::unavailable(format!("cannot read node '{name}': {message}")))
        }
    }
}
