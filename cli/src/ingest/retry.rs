//! Retries of the requests that a gateway answers with 429 or 503.

use crate::client::retry_after;
use anyhow::Result;
use std::time::{Duration, Instant};

/// How long a request is retried while the gateway answers 429 or 503, for example because a tablet server is overloaded.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(600);
/// The total of the pauses after which a request is not retried again. The time that a slow server takes does not count.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// Repeats a request until it is taken or refused for good. Sending again is safe: the same rows are the same cells.
pub async fn with_retries<T, F: Future<Output = Result<T>>>(attempt: impl Fn() -> F) -> Result<T> {
    let (began, mut paused) = (Instant::now(), Duration::ZERO);
    loop {
        match attempt().await {
            Ok(answer) => return Ok(answer),
            Err(e) => match retry_after(&e) {
                Some(wait) if paused < RETRY_TIMEOUT && began.elapsed() < UNAVAILABLE_TIMEOUT => {
                    if began.elapsed() > RETRY_TIMEOUT {
                        tracing::warn!("the load waits for the cluster: {e:#}");
                    }
                    paused += wait;
                    tokio::time::sleep(wait).await;
                }
                _ => return Err(e),
            },
        }
    }
}
