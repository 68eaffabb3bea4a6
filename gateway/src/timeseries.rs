//! Conventions of the Prometheus and InfluxDB routes: their path prefix, and the statuses and bodies of their errors.

use crate::admission::truncate_middle;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use common::{Error, ErrorKind};
use serde_json::json;
use tonic_types::{ErrorDetails, StatusExt};

/// Each route also exists below this prefix, for clients that take only a base URL.
pub const TABLE_PREFIX: &str = "/timeseries/{table}";
const OTLP_ROUTE: &str = "/api/v1/otlp/v1/metrics";
const MAX_MESSAGE_BYTES: usize = 8 << 10;

/// The protocol of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Api {
    /// Prometheus remote write, and OTLP, whose senders retry on the same statuses.
    RemoteWrite,
    /// Prometheus remote read.
    RemoteRead,
    /// Prometheus's HTTP query API.
    Query,
    /// InfluxDB line protocol.
    InfluxWrite,
    /// The routes that InfluxDB clients call before they write.
    InfluxSetup,
}

/// The route template without [`TABLE_PREFIX`], if it belongs to an [`Api`].
pub(crate) fn unprefixed(template: &str) -> &str {
    template.strip_prefix(TABLE_PREFIX).filter(|_| Api::of(template).is_some()).unwrap_or(template)
}

impl Api {
    pub(crate) fn of(template: &str) -> Option<Self> {
        match template.strip_prefix(TABLE_PREFIX).unwrap_or(template) {
            "/api/v1/write" | OTLP_ROUTE => Some(Self::RemoteWrite),
            "/api/v1/read" => Some(Self::RemoteRead),
            "/write" | "/api/v2/write" | "/api/v3/write_lp" => Some(Self::InfluxWrite),
            "/ping" | "/health" | "/query" => Some(Self::InfluxSetup),
            other => other.starts_with("/api/v1/").then_some(Self::Query),
        }
    }

    /// The response for an error. Senders drop their samples on any 4xx, so a write gets 503 unless a retry cannot help.
    #[must_use]
    pub fn failure(self, error: &Error) -> Response {
        use ErrorKind::{InvalidArgument, NotFound, PermissionDenied, Unauthenticated};
        let is_final = matches!(error.kind, InvalidArgument | NotFound | Unauthenticated | PermissionDenied);
        let status = match self {
            Self::RemoteWrite | Self::InfluxWrite if !is_final => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::from_u16(error.kind.row().http).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
        };
        if status.is_server_error() && error.kind != ErrorKind::ResourceExhausted {
            tracing::warn!(kind = ?error.kind, detail = %error.message, "request failed");
        }
        let mut response = self.rejection(status, &error.message);
        if matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) {
            let seconds = error.retry_after.unwrap_or_default().as_secs_f64().ceil().max(1.0);
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(seconds as u64));
        }
        response
    }

    /// An error response in the format that the protocol's clients display.
    #[must_use]
    pub fn rejection(self, status: StatusCode, message: &str) -> Response {
        let message = truncate_middle(message, MAX_MESSAGE_BYTES);
        let (prometheus_type, influx_code) = match status.as_u16() {
            401 => ("unauthorized", "unauthorized"),
            403 => ("forbidden", "forbidden"),
            404 => ("not_found", "not found"),
            413 => ("bad_data", "request too large"),
            429 | 500.. => ("unavailable", "unavailable"),
            _ => ("bad_data", "invalid"),
        };
        let body = match self {
            Self::RemoteWrite | Self::RemoteRead => {
                return (status, Extension(PlainError(message.clone())), message + "\n").into_response();
            }
            Self::Query => json!({"status": "error", "errorType": prometheus_type, "error": message}),
            // Clients of InfluxDB 2 read `code` and `message`. Those of versions 1 and 3 read `error`.
            Self::InfluxWrite | Self::InfluxSetup => json!({"code": influx_code, "message": message, "error": message}),
        };
        (status, Json(body)).into_response()
    }
}

/// The message of an error response in plain text.
#[derive(Clone)]
struct PlainError(String);

/// The encoding of an OTLP request. Its errors are a `google.rpc.Status` in the same encoding, whichever layer refuses it.
#[derive(Clone, Copy)]
pub(crate) enum OtlpEncoding {
    Protobuf,
    Json,
}

impl OtlpEncoding {
    /// `None` for another route, and for another content type.
    pub(crate) fn of(template: Option<&str>, headers: &HeaderMap) -> Option<Self> {
        template.filter(|template| template.ends_with(OTLP_ROUTE))?;
        let given = headers.get(CONTENT_TYPE)?.to_str().ok()?.split(';').next()?.trim();
        [Self::Protobuf, Self::Json].into_iter().find(|encoding| encoding.content_type().eq_ignore_ascii_case(given))
    }

    fn content_type(self) -> &'static str {
        match self {
            Self::Protobuf => "application/x-protobuf",
            Self::Json => "application/json",
        }
    }

    /// Replaces the body of an [`Api::rejection`]. OTLP does not use the status's code.
    pub(crate) fn encode_error(self, response: &mut Response) {
        let Some(PlainError(message)) = response.extensions_mut().remove() else { return };
        *response.body_mut() = match self {
            Self::Protobuf => {
                tonic::Status::with_error_details(tonic::Code::Unknown, message, ErrorDetails::new()).details().to_vec().into()
            }
            Self::Json => json!({"code": tonic::Code::Unknown as i32, "message": message}).to_string().into(),
        };
        response.headers_mut().remove(CONTENT_LENGTH);
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(self.content_type()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_write_that_may_succeed_later_gets_503() {
        let overload = Error::exhausted("full", Duration::from_millis(200));
        assert_eq!(Api::Query.failure(&overload).status(), 429);
        for error in [overload, Error::deadline("late"), Error::refused("busy"), Error::not_mine("moved"), Error::internal("bug")] {
            for response in [Api::RemoteWrite, Api::InfluxWrite].map(|api| api.failure(&error)) {
                assert!(response.status() == 503 && response.headers()[RETRY_AFTER] == "1", "{error}");
            }
        }
        assert_eq!(Api::RemoteWrite.failure(&Error::invalid("bad")).status(), 400);
    }
}
