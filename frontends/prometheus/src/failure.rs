//! The failure of a whole write or remote read.

use axum::http::StatusCode;
use axum::response::Response;
use gateway::timeseries::Api;

/// Errors of the wire format are separate, because clients react to their statuses: they split a request on 413, and fall back on 415.
pub enum Failure {
    Wire(series_wire::Error),
    Other(common::Error),
}

impl From<series_wire::Error> for Failure {
    fn from(error: series_wire::Error) -> Self {
        Self::Wire(error)
    }
}

impl From<common::Error> for Failure {
    fn from(error: common::Error) -> Self {
        Self::Other(error)
    }
}

impl Failure {
    pub fn response(&self, api: Api) -> Response {
        use series_wire::Error::{Malformed, TooLarge, WrongFormat};
        match self {
            Self::Wire(Malformed(message)) => api.rejection(StatusCode::BAD_REQUEST, message),
            Self::Wire(TooLarge(message)) => api.rejection(StatusCode::PAYLOAD_TOO_LARGE, message),
            Self::Wire(WrongFormat(message)) => api.rejection(StatusCode::UNSUPPORTED_MEDIA_TYPE, message),
            Self::Other(error) => api.failure(error),
        }
    }
}
