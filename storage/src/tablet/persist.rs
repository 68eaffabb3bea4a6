//! Store durability: makes a tablet's acknowledged writes independent of the disks of all servers.

use super::Tablet;
use crate::LogConfig;
use common::Result;

impl Tablet {
    /// Waits until all acknowledged writes are in the object store. With a WAL on disk, this takes a flush.
    ///
    /// # Errors
    /// `Fenced` if another owner has taken over, `Unavailable`.
    pub async fn persist(&self) -> Result<()> {
        match self.inner.shared.config.log {
            LogConfig::Disk { .. } => self.flush().await,
            LogConfig::Object(_) | LogConfig::Replicated(_) => self.inner.shared.log.offload().await,
        }
    }
}
