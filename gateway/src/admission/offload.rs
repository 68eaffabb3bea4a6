//! Parsing of large inputs on the blocking pool, so that request threads stay responsive.

use common::{Error, Result};

/// Inputs up to this size parse in a few milliseconds. Handing them to another thread would cost more than it saves.
const INLINE_BYTES: usize = 512 << 10;

/// Runs `parse` over an input of `bytes`. It runs to its end even if the caller is dropped, so it should own the permits that it needs.
///
/// # Errors
/// Those of `parse`; `Internal` if it panics on the blocking pool.
pub async fn offload<T: Send + 'static>(bytes: usize, parse: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    if bytes <= INLINE_BYTES {
        return parse();
    }
    tokio::task::spawn_blocking(parse).await.map_err(|e| Error::internal(format!("parsing the request failed: {e}")))?
}
