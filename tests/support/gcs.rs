//! A GCS emulator: an adapter from the XML API of GCS to MinIO.
//!
//! The two APIs differ only in authentication and in the header of a create-only put. The adapter has no object generations.

use super::ministack::Bucket;
use super::open_bucket::OpenBucket;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

/// The adapter and its MinIO. Both stop on drop.
pub struct Gcs(OpenBucket);

impl Gcs {
    /// Starts the emulator. Without MinIO, it reports that `test` is skipped and returns `None`.
    pub fn start(test: &str) -> Option<Self> {
        OpenBucket::start(test, translate).map(Self)
    }

    /// Its bucket.
    pub fn bucket(&self) -> Bucket {
        // Without `disable_oauth`, the client would ask Google for a token.
        let key = serde_json::json!({
            "gcs_base_url": self.0.endpoint(), "disable_oauth": true, "client_email": "", "private_key": "", "private_key_id": "",
        });
        let env = vec![("GOOGLE_SERVICE_ACCOUNT_KEY".into(), key.to_string()), ("GOOGLE_ALLOW_HTTP".into(), "true".into())];
        Bucket { url: format!("gs://{}/cluster", OpenBucket::NAME), env }
    }
}

fn translate(request: &mut Parts) -> Option<Response> {
    if request.headers.remove("x-goog-if-generation-match")? != "0" {
        return Some((StatusCode::BAD_REQUEST, "this emulator has no object generations").into_response());
    }
    request.headers.insert(header::IF_NONE_MATCH, HeaderValue::from_static("*"));
    None
}
