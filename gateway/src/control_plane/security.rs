//! Keeps a master's catalog current for its access gate, which runs before the routes and also between requests.

use super::catalog::CatalogFollower;
use crate::gate::Gate;
use crate::rest::ApiError;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// How often an idle master updates the catalog by which it routes audit rows.
const IDLE_UPDATE_INTERVAL: Duration = Duration::from_millis(500);

/// A master's gate, with the feed of its catalog.
#[derive(Clone)]
pub(super) struct FollowedGate {
    pub gate: Arc<Gate>,
    pub follower: Arc<CatalogFollower>,
}

impl FollowedGate {
    /// Runs [`Gate::run`] until dropped.
    pub async fn run(self, token_folder: Option<PathBuf>) {
        let update = async {
            loop {
                if self.gate.is_enforced() {
                    // A master without state has nothing to show yet.
                    let _ = self.follower.catch_up().await;
                }
                tokio::time::sleep(IDLE_UPDATE_INTERVAL).await;
            }
        };
        tokio::join!(update, self.gate.clone().run(token_folder));
    }
}

/// Middleware that shows the gate all tokens and policies that the master has applied.
pub(super) async fn prepare(State(followed): State<FollowedGate>, request: Request, next: Next) -> Result<Response, ApiError> {
    let FollowedGate { gate, follower } = followed;
    if !request.uri().path().starts_with("/console") && follower.catch_up().await.is_ok() {
        gate.follow_cluster();
        if gate.is_enforced() {
            return Ok(follower.during(next.run(request)).await?);
        }
    }
    Ok(next.run(request).await)
}
