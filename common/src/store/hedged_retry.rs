//! Hedged retries of object store requests. A failed attempt is retried with exponential backoff. An unanswered attempt keeps
//! running while another one starts.
//!
//! Use this only for idempotent requests, which may take effect any number of times and in any order. These are reads, and
//! create-if-absent puts of one object with the same content. The store decides between two writers whenever their puts arrive, so
//! no lease depends on the latency.

use crate::backoff::exponential_delay;
use crate::{Error, ErrorKind, Result};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// The longest delay between two unanswered attempts.
const MAX_HEDGE_DELAY: Duration = Duration::from_secs(16);
/// An attempt times out after this multiple of its hedge delay, which is when the fourth attempt after it starts.
const ATTEMPT_TIMEOUT_FACTOR: u32 = 1 + 2 + 4 + 8;
/// The longest backoff after a failed attempt.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The retry policy of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HedgedRetry {
    /// The delay before an unanswered attempt is hedged with another one. It doubles with each hedge, up to 16 s. Earlier attempts
    /// keep running, so a slow store can still answer them.
    pub hedge_delay: Duration,
    /// The backoff after the first failed attempt. It doubles after each further failure, up to 1 s.
    pub pause: Duration,
    /// The maximum number of attempts, at least one.
    pub attempts: u32,
}

impl HedgedRetry {
    /// Makes a request until an attempt ends with anything but `Unavailable`. `what` says for people what it does.
    ///
    /// # Errors
    /// `Unavailable` if all attempts have failed or are without answer; else what the first other answer says.
    pub async fn run<T, F>(self, what: impl Fn() -> String, request: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let begun_at = Instant::now();
        let unanswered = || Error::unavailable(format!("cannot {}: no answer within {} ms", what(), begun_at.elapsed().as_millis()));
        let attempt = |gap: Duration| {
            let answer = timeout(gap * ATTEMPT_TIMEOUT_FACTOR, request());
            async { answer.await.unwrap_or_else(|_| Err(unanswered())) }
        };
        let (mut gap, mut begun, mut failures, mut hedges) = (self.hedge_delay, 1, 0_u32, 0_u32);
        let mut open = FuturesUnordered::from_iter([attempt(gap)]);
        let mut due = begun_at + gap;
        loop {
            tokio::select! {
                biased;
                Some(answer) = open.next() => match answer {
                    Err(e) if e.kind == ErrorKind::Unavailable => {
                        if begun == self.attempts && open.is_empty() {
                            return Err(e);
                        }
                        let pause = exponential_delay(self.pause, MAX_RETRY_DELAY, failures);
                        due = if begun == self.attempts { due } else { due.min(Instant::now() + pause) };
                        failures = failures.saturating_add(1);
                    }
                    known => return known,
                },
                () = sleep_until(due) => {
                    if begun == self.attempts {
                        return Err(unanswered());
                    }
                    // What has failed says nothing of how long an answer takes.
                    if !open.is_empty() {
                        hedges = hedges.saturating_add(1);
                        gap = exponential_delay(self.hedge_delay, MAX_HEDGE_DELAY.max(self.hedge_delay), hedges);
                    }
                    begun += 1;
                    open.push(attempt(gap));
                    due = Instant::now() + gap;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};

    const DELAY: Duration = Duration::from_millis(5);
    const NEVER: Duration = Duration::from_secs(1_000_000);

    /// Runs a request whose n-th attempt, counted from 0, takes and then gives what `does` says; the answer and the attempts.
    async fn run(attempts: u32, does: impl Fn(u32) -> (Duration, Result<u32>)) -> (Result<u32>, u32) {
        let made = AtomicU32::new(0);
        let request = || {
            let (takes, answer) = does(made.fetch_add(1, Ordering::SeqCst));
            async move {
                tokio::time::sleep(takes).await;
                answer
            }
        };
        let answer = HedgedRetry { hedge_delay: DELAY, pause: DELAY, attempts }.run(|| "do it".into(), request).await;
        (answer, made.load(Ordering::SeqCst))
    }

    #[tokio::test]
    async fn a_store_that_is_always_slow_is_heard() {
        let (answer, made) = run(u32::MAX, |n| (10 * DELAY, Ok(n))).await;
        assert!(answer == Ok(0) && made > 1, "the first attempt's answer counts though others were made: {answer:?}, {made}");
    }

    #[tokio::test]
    async fn an_attempt_that_hangs_is_joined_by_another() {
        assert_eq!(run(u32::MAX, |n| (if n < 2 { NEVER } else { Duration::ZERO }, Ok(n))).await, (Ok(2), 3));
    }

    #[tokio::test]
    async fn it_ends_with_the_last_attempt_or_the_first_other_answer() {
        let down = || Err(Error::unavailable("down"));
        assert_eq!(run(5, |_| (Duration::ZERO, down())).await, (down(), 5));
        let (answer, made) = run(3, |_| (NEVER, Ok(0))).await;
        assert!(made == 3 && answer.is_err_and(|e| e.message.contains("cannot do it: no answer within")));
        let damaged = Err(Error::corrupt("bad"));
        assert_eq!(run(5, |n| (Duration::ZERO, if n == 1 { damaged.clone() } else { down() })).await, (damaged.clone(), 2));
    }
}
