//! The input of a handler, and the choice of a thread for its CPU work.

use super::parameters::Parameters;
use super::response::Result;
use super::source::Source;
use promql::Budget;

/// Work up to this many value visits, which take about a millisecond, stays on the request thread.
const INLINE_COST: usize = 250_000;
const PARSE_COST_PER_BYTE: usize = 250;

/// An authorized and admitted request.
pub struct Context {
    pub parameters: Parameters,
    /// The `{name}` of the path, or empty.
    pub label: String,
    pub source: Source,
    pub budget: Budget,
    pub now: i64,
}

/// Runs `work` here if it is small, and otherwise on the blocking pool.
pub async fn compute<T: Send + 'static>(cost: usize, work: impl FnOnce() -> promql::Result<T> + Send + 'static) -> Result<T> {
    if cost <= INLINE_COST {
        return Ok(work()?);
    }
    Ok(tokio::task::spawn_blocking(work).await.map_err(|error| common::Error::internal(format!("the query failed: {error}")))??)
}

/// Parses PromQL through [`compute`].
pub async fn parse<T: Send + 'static>(text: &str, parser: impl FnOnce(&str) -> promql::Result<T> + Send + 'static) -> Result<T> {
    // A short regular expression with a counted repetition can be slow to compile.
    let has_repetition = text.as_bytes().windows(2).any(|pair| pair[0] == b'{' && pair[1].is_ascii_digit());
    let text = text.to_owned();
    compute(if has_repetition { usize::MAX } else { text.len() * PARSE_COST_PER_BYTE }, move || parser(&text)).await
}
