//! The lock that keeps the DDL statements and the applies of one gateway from outdating each other's plans.
//!
//! It only avoids retries. The master refuses every change that was planned on other definitions.

use std::time::Duration;
use tokio::sync::{RwLock, RwLockWriteGuard};
use tokio::time::timeout;

/// How long an apply waits for statements, and how long it holds them up.
const MAX_APPLY_WAIT: Duration = Duration::from_secs(10);

/// It is held across awaits. Applies share it.
static PLANNING: RwLock<()> = RwLock::const_new(());

/// A statement holds this from its resolution until its commit.
pub async fn for_statement() -> RwLockWriteGuard<'static, ()> {
    PLANNING.write().await
}

/// Runs an apply while statements wait.
pub async fn with_apply<T>(mut apply: impl Future<Output = T> + Unpin) -> T {
    let guard = timeout(MAX_APPLY_WAIT, PLANNING.read()).await;
    if let Ok(done) = timeout(MAX_APPLY_WAIT, &mut apply).await {
        return done;
    }
    drop(guard);
    apply.await
}
