//! Local volumes: the disks that this server's writes end up on, and admission control for when they are almost full.

use common::store::free_space::FreeSpace;
use common::{Error, Result};
use protocol::config::{LogKind, TabletServerConfig};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// With this much free space on each disk, the next check is due after [`CHECK_INTERVAL`]. With less, each write checks.
const AMPLE_BYTES: u64 = 2 << 30;
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The `Retry-After` of a rejected write.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The local storage of one server.
#[derive(Debug, Default)]
pub struct Volume {
    /// Whether the WAL is in the data folder, where the masters cannot fence it.
    pub has_wal: bool,
    /// The data folder if it has the WAL, and the object store if it is a folder.
    folders: Vec<PathBuf>,
    /// Milliseconds on the monotonic clock.
    ample_until: AtomicU64,
}

impl Volume {
    /// The volume of a server with these settings.
    #[must_use]
    pub fn of(config: &TabletServerConfig) -> Self {
        let has_wal = config.log == LogKind::Disk;
        let store = (!config.has_remote_store()).then(|| PathBuf::from(config.store.trim_start_matches("file://")));
        let folders = has_wal.then(|| config.data_dir.clone()).into_iter().chain(store).collect();
        Self { has_wal, folders, ample_until: AtomicU64::new(0) }
    }

    /// Admits a write that adds data, at `now` on the monotonic clock.
    ///
    /// # Errors
    /// `ResourceExhausted` while a disk is almost full.
    pub fn admit(&self, now: Duration) -> Result<()> {
        if (now.as_millis() as u64) < self.ample_until.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut least = u64::MAX;
        for space in self.folders.iter().filter_map(|folder| FreeSpace::of(folder)) {
            if space.is_low() {
                let (free, needed) = (space.free >> 20, space.headroom >> 20);
                let problem = format!("the disk of a tablet server is full ({free} MiB free, {needed} MiB needed)");
                return Err(Error::exhausted(format!("{problem}: purge a table or enlarge the volume"), RETRY_AFTER));
            }
            least = least.min(space.free);
        }
        if least >= AMPLE_BYTES {
            self.ample_until.store((now + CHECK_INTERVAL).as_millis() as u64, Ordering::Relaxed);
        }
        Ok(())
    }
}
