//! Streamed responses: separates their rows from the error line with which a failed one ends.

use super::problem::message;
use anyhow::{Context, Result, bail};
use bytes::{Bytes, BytesMut};
use reqwest::Response;
use std::collections::BTreeMap;

const INTERRUPTED: &str = "the response was interrupted";

/// The body of a response to [`Client::stream`](super::Client::stream).
pub struct RowStream {
    response: Response,
    /// The start of the error line. It is random, so no row contains it.
    marker: Vec<u8>,
    /// Received bytes that may belong to the error line.
    held: BytesMut,
}

impl RowStream {
    pub(super) fn new(response: Response, error_key: &str) -> Self {
        Self { response, marker: format!("{{\"{error_key}\":").into(), held: BytesMut::new() }
    }

    /// The values of a response header in percent encoding, without control characters.
    pub fn header_texts(&self, name: &str) -> Vec<String> {
        let values = self.response.headers().get_all(name).iter();
        values.map(|value| percent_encoding::percent_decode(value.as_bytes()).decode_utf8_lossy().replace(char::is_control, " ")).collect()
    }

    /// The next bytes of rows, or the gateway's error after the last of them.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>> {
        while let Some(chunk) = self.response.chunk().await.context(INTERRUPTED)? {
            self.held.extend_from_slice(&chunk);
            if let length @ 1.. = length_of_rows(&self.held, &self.marker) {
                return Ok(Some(self.held.split_to(length).freeze()));
            }
        }
        if self.held.starts_with(&self.marker) {
            let line: BTreeMap<String, serde_json::Value> = serde_json::from_slice(&self.held).context(INTERRUPTED)?;
            bail!("the result is incomplete: {}", line.values().find_map(|problem| message(&problem.to_string())).context(INTERRUPTED)?);
        }
        Ok((!self.held.is_empty()).then(|| self.held.split().freeze()))
    }

    /// All rows.
    pub async fn bytes(mut self) -> Result<Vec<u8>> {
        let mut all = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            all.extend_from_slice(&chunk);
        }
        Ok(all)
    }
}

/// The number of bytes before `marker`, or before a start of it that ends `received`.
fn length_of_rows(received: &[u8], marker: &[u8]) -> usize {
    let partial = || (received.len().saturating_sub(marker.len())..received.len()).find(|at| marker.starts_with(&received[*at..]));
    memchr::memmem::find(received, marker).or_else(partial).unwrap_or(received.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_of_the_error_line_counts_as_rows() {
        let body = b"{\"a\":1}\n{\"key\":{}}\n";
        for end in 3..=body.len() {
            assert_eq!(length_of_rows(&body[..end], b"{\"key\":"), end.min(8));
        }
    }
}
