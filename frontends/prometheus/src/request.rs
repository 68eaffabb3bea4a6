//! The parameters, headers and body of a request.

use crate::failure::Failure;
use axum::body::{Body, HttpBody};
use axum::http::header::CONTENT_ENCODING;
use axum::http::{HeaderMap, HeaderName, Uri};
use bytes::Bytes;
use gateway::frontend::Upload;
use series_wire::{Compression, Error};
use std::borrow::Cow;

/// The first value of a form field that is not empty.
pub fn form_field<'a>(form: &'a [u8], name: &str) -> Option<Cow<'a, str>> {
    url::form_urlencoded::parse(form).find(|pair| pair.0 == name && !pair.1.is_empty()).map(|pair| pair.1)
}

pub fn parameter<'a>(uri: &'a Uri, name: &str) -> Option<Cow<'a, str>> {
    form_field(uri.query()?.as_bytes(), name)
}

/// A missing header is empty.
pub fn header(headers: &HeaderMap, name: HeaderName) -> &str {
    headers.get(name).map_or("", |value| value.to_str().unwrap_or("(not ASCII)"))
}

/// The body's compression, which must be one of `accepted`. The first of these is the default.
pub fn compression(headers: &HeaderMap, accepted: &[(&str, Compression)]) -> Result<Compression, Error> {
    let given = header(headers, CONTENT_ENCODING);
    accepted.iter().find(|(name, _)| given.is_empty() || given.eq_ignore_ascii_case(name)).map(|found| found.1).ok_or_else(|| {
        let names: Vec<_> = accepted.iter().map(|(name, _)| *name).collect();
        Error::WrongFormat(format!("Content-Encoding {given:?} is not supported: send {}", names.join(" or ")))
    })
}

/// The `Content-Length`, which must not exceed `limit`.
pub fn declared_length(body: &Body, limit: usize) -> Result<Option<usize>, Error> {
    match body.size_hint().exact() {
        Some(length) if length > limit as u64 => Err(Error::too_large(limit, "bytes")),
        length => Ok(length.map(|length| length as usize)),
    }
}

/// Joins the pieces of a body. A single piece is not copied.
pub fn joined(pieces: Vec<Bytes>) -> Bytes {
    match pieces.as_slice() {
        [whole] => whole.clone(),
        several => several.concat().into(),
    }
}

/// Receives a body that is too small to count against the write buffer.
pub async fn small_body(body: Body, limit: usize) -> Result<Vec<u8>, Failure> {
    let (mut upload, mut bytes) = (Upload::new(body), Vec::new());
    while let Some(piece) = upload.next(None).await? {
        if bytes.len() + piece.len() > limit {
            upload.discard().await;
            return Err(Error::too_large(limit, "bytes").into());
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes)
}
