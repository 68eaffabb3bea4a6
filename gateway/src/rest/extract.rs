//! What handlers take from a request and how they stream an answer.

pub use super::json::{Json, JsonOrDefault, buffered, parsed};
use super::problem::ApiError;
use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use common::{Error, Result};
use futures::stream::{self, Stream, StreamExt, TryStreamExt};

/// NDJSON: one JSON object a line.
pub const NDJSON: &str = "application/x-ndjson";
/// JSON.
pub const JSON: &str = "application/json";

/// The query's parameters in order.
pub struct Params(pub Vec<(String, String)>);

impl<S: Send + Sync> FromRequestParts<S> for Params {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Ok(Self::of(&parts.uri)?)
    }
}

impl Params {
    /// Decodes the query of `uri`.
    pub fn of(uri: &Uri) -> Result<Self> {
        let query = axum::extract::Query::<Vec<(String, String)>>::try_from_uri(uri);
        Ok(Self(query.map_err(|e| Error::invalid(format!("the query cannot be read: {e}")))?.0))
    }

    /// The value of a parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().rev().find(|(n, _)| n == name).map(|(_, v)| v.as_str())
    }

    /// The values of a parameter that may be repeated.
    pub fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(n, _)| n == name).map(|(_, v)| v.as_str())
    }

    /// Whether a parameter is there and not `false`.
    pub fn flag(&self, name: &str) -> Result<bool> {
        match self.get(name) {
            None | Some("false") => Ok(false),
            Some("" | "true") => Ok(true),
            Some(other) => Err(Error::invalid(format!("{name}: '{other}' is neither true nor false"))),
        }
    }

    /// Refuses what is not among `known`.
    pub fn only(&self, known: &[&str]) -> Result<()> {
        match self.0.iter().find(|(n, _)| !known.contains(&n.as_str())) {
            Some((unknown, _)) => Err(Error::invalid(format!("unknown parameter '{unknown}': this takes {}", known.join(", ")))),
            None => Ok(()),
        }
    }
}

/// The value of a parameter of `media_type` in `Accept`, such as `escape` in `text/csv; formulas=escape`.
pub fn accept_parameter<'a>(headers: &'a HeaderMap, media_type: &str, name: &str) -> Option<&'a str> {
    let ranges = headers.get_all(ACCEPT).iter().filter_map(|v| v.to_str().ok()).flat_map(|v| v.split(','));
    let parameters = ranges.filter_map(|range| range.split_once(';')).filter(|(range, _)| range.trim().eq_ignore_ascii_case(media_type));
    let mut pairs = parameters.flat_map(|(_, parameters)| parameters.split(';')).map(|p| p.split_once('=').unwrap_or((p, "")));
    pairs.find(|(found, _)| found.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim().trim_matches('"'))
}

/// The first of `offered` that the client accepts, by the order in which it names them; the first of all if it does not care.
pub fn accepted<'a>(headers: &HeaderMap, offered: &[&'a str]) -> Result<&'a str> {
    let wanted = headers.get_all(ACCEPT).iter().filter_map(|v| v.to_str().ok()).flat_map(|v| v.split(','));
    let wanted: Vec<_> = wanted.map(|w| w.split(';').next().unwrap_or_default().trim()).filter(|w| !w.is_empty()).collect();
    let matches = |wanted: &str, offered: &str| {
        wanted == "*/*" || wanted.eq_ignore_ascii_case(offered) || wanted.strip_suffix("/*").is_some_and(|kind| offered.starts_with(kind))
    };
    let found = wanted.iter().find_map(|w| offered.iter().find(|o| matches(w, o)).copied());
    match found {
        Some(found) => Ok(found),
        None if wanted.is_empty() => Ok(offered[0]),
        None => Err(Error::invalid(format!("this route can respond with {}, but not with {}", offered.join(", "), wanted.join(", ")))),
    }
}

/// An answer that is sent as it is made. An error before its first piece is a problem document; a later one cuts the
/// answer off, which every client notices.
pub async fn streamed(kind: &'static str, pieces: impl Stream<Item = Result<Bytes>> + Send + 'static) -> Result<Response, ApiError> {
    let mut pieces = Box::pin(pieces.try_filter(|p| std::future::ready(!p.is_empty())));
    let first = pieces.next().await.transpose()?;
    let rest = stream::iter(first.map(Ok)).chain(pieces.inspect(|p| {
        if let Err(e) = p {
            tracing::warn!(error = %e, "an answer was cut off");
        }
    }));
    Ok(([(CONTENT_TYPE, kind)], Body::from_stream(rest)).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accept(value: &str) -> HeaderMap {
        HeaderMap::from_iter([(ACCEPT, value.parse().unwrap())])
    }

    #[test]
    fn the_clients_order_counts() {
        let offered = [JSON, NDJSON];
        assert_eq!(accepted(&HeaderMap::new(), &offered).unwrap(), JSON);
        assert_eq!(accepted(&accept("application/x-ndjson, application/json;q=0.5"), &offered).unwrap(), NDJSON);
        assert_eq!(accepted(&accept("text/html, */*"), &offered).unwrap(), JSON);
        assert_eq!(accepted(&accept("application/*"), &offered).unwrap(), JSON);
        assert!(accepted(&accept("image/png"), &offered).unwrap_err().message.contains("image/png"));
    }
}
