//! gzip for the responses of clients that accept it. The body is compressed in chunks as the client reads it.

use axum::body::{Body, HttpBody};
use axum::http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, VARY};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::{TryFutureExt, stream};
use std::io::{self, Write};

/// A smaller response fits one packet anyway.
const MIN_BYTES: u64 = 1024;
/// Takes less than a millisecond to compress.
const CHUNK_BYTES: usize = 64 << 10;

/// The encoder, and the input that it has not seen.
type Pending = Option<(GzEncoder<Vec<u8>>, Bytes)>;

/// Whether `Accept-Encoding` lists gzip with a weight above 0.
pub fn accepts_gzip(headers: &HeaderMap) -> bool {
    headers.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok()).flat_map(|list| list.split(',')).any(|item| {
        let (coding, parameter) = item.split_once(';').unwrap_or((item, "q=1"));
        let weight = parameter.split_once('=').and_then(|(_, weight)| weight.trim().parse::<f32>().ok());
        coding.trim().eq_ignore_ascii_case("gzip") && weight.is_some_and(|weight| weight > 0.0)
    })
}

/// The plain body, and so its memory reservation, lives until the last chunk.
pub fn encode(mut response: Response, accepts_gzip: bool) -> Response {
    response.headers_mut().append(VARY, HeaderValue::from_static("accept-encoding"));
    if !accepts_gzip || response.body().size_hint().lower() < MIN_BYTES {
        return response;
    }
    response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    let chunks = |plain: Bytes| stream::try_unfold(Some((GzEncoder::new(Vec::new(), Compression::fast()), plain)), next_chunk);
    response
        .map(|body| Body::from_stream(axum::body::to_bytes(body, usize::MAX).map_err(io::Error::other).map_ok(chunks).try_flatten_stream()))
}

async fn next_chunk(pending: Pending) -> io::Result<Option<(Vec<u8>, Pending)>> {
    let Some((mut encoder, mut rest)) = pending else { return Ok(None) };
    while rest.len() > CHUNK_BYTES {
        encoder.write_all(&rest.split_to(CHUNK_BYTES))?;
        tokio::task::yield_now().await;
        let chunk = std::mem::take(encoder.get_mut());
        if !chunk.is_empty() {
            return Ok(Some((chunk, Some((encoder, rest)))));
        }
    }
    encoder.write_all(&rest)?;
    Ok(Some((encoder.finish()?, None)))
}
