//! Moves the encoding and decoding of large messages off the two threads that renew leases.

use common::{Error, Result};

/// Messages above this size take more than a few milliseconds to encode or decode.
pub const LARGE_BYTES: usize = 1 << 20;

/// Runs `work` on a blocking thread if `large`, otherwise inline.
///
/// # Errors
/// Those of `work`; `Internal` if it panics on the blocking thread.
pub async fn run<T: Send + 'static>(large: bool, work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    if !large {
        return work();
    }
    tokio::task::spawn_blocking(work).await.map_err(|e| Error::internal(format!("a background task of the master failed: {e}")))?
}
