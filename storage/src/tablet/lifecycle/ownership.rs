//! Ownership proof: shows, without a master and without a clock, that no other owner had taken a tablet over when the proof began.
//!
//! - A WAL in the object store is fenced before a takeover, and the fence stays for ever. An append that succeeds is the proof.
//! - A replicated WAL is also sealed, which leaves its writer no quorum. The same proof holds.
//! - A WAL on disk cannot be fenced. Only `abandon-wal` and a copy of the data folder take its tablets, and both first write a
//!   manifest. The absence of that manifest is the proof.

use crate::LogConfig;
use crate::tablet::state::inner::Inner;
use crate::wal::EncodedRecords;
use common::{Error, Result};
use tokio::time::Instant;

impl Inner {
    pub(crate) async fn prove_ownership(&self) -> Result<()> {
        match self.shared.config.log {
            LogConfig::Object(_) | LogConfig::Replicated(_) => {
                self.shared.log.ready()?;
                // Concurrent proofs and writes share one group commit.
                self.shared.log.append(EncodedRecords::default()).await.map_err(|_| Error::unavailable("the log has ended"))??;
            }
            LogConfig::Disk { .. } => {
                let asked = Instant::now();
                self.manifest.lock().await.confirm_owner(asked).await?;
            }
        }
        // A tablet that was closed here moves on without a fence.
        self.check_serving()
    }
}
