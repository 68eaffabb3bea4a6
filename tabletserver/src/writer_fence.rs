//! Writer fencing: a captured table's tablet accepts writes only from the newest attempt of its source.

use common::{Error, Result};
use std::sync::Arc;
use tokio::sync::RwLock;

/// The highest writer epoch of one tablet. Writes in flight share the lock, so a new epoch waits for those of older ones.
#[derive(Clone, Debug, Default)]
pub struct WriterFence(Arc<RwLock<u64>>);

impl WriterFence {
    /// A fence at the epoch that the master sent with the tablet's assignment.
    pub fn at(epoch: u64) -> Self {
        Self(Arc::new(RwLock::new(epoch)))
    }

    /// Runs a write of `epoch` to its end, even if its caller leaves.
    ///
    /// # Errors
    /// `FailedPrecondition` if the tablet has seen a higher epoch, or the write's own.
    pub async fn admit<T: Send + 'static>(self, epoch: u64, write: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
        if *self.0.read().await < epoch {
            let mut highest = self.0.write().await;
            *highest = epoch.max(*highest);
        }
        let highest = self.0.read_owned().await;
        if *highest > epoch {
            return Err(Error::refused("a newer instance of the source writes this table"));
        }
        let task = tokio::spawn(async move {
            let _in_flight = highest;
            write.await
        });
        task.await.map_err(|e| Error::unavailable(format!("a write has not finished: {e}")))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn a_new_epoch_waits_for_abandoned_writes_and_rejects_later_ones() {
        let (fence, (finish, finished)) = (WriterFence::at(1), tokio::sync::oneshot::channel::<()>());
        assert!(fence.clone().admit(1, finished.map(Ok)).now_or_never().is_none());
        let mut newer = Box::pin(fence.clone().admit(2, async { Ok(()) }));
        assert!(tokio::time::timeout(std::time::Duration::from_millis(10), &mut newer).await.is_err());
        drop(finish);
        newer.await.unwrap();
        assert!(fence.admit(1, async { Ok(()) }).await.is_err());
    }
}
