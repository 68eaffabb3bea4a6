//! Server-side encryption with the customer's key: SSE-KMS on S3, and CMEK on GCS.

use super::aws_profile::Settings;
use crate::{Error, Result};
use object_store::HeaderValue;
use object_store::aws::AmazonS3Builder;
use object_store::client::HttpRequest;

const S3_KINDS: [&str; 4] = ["AES256", "aws:kms", "aws:kms:dsse", "sse-c"];

/// Checks the variables that the S3 client reads itself. A key id alone selects SSE-KMS; the client would ignore it.
pub(super) fn configure_s3(builder: AmazonS3Builder, env: &Settings) -> Result<AmazonS3Builder> {
    let key = env.get("AWS_SSE_KMS_KEY_ID").filter(|key| !key.is_empty());
    match (env.get("AWS_SERVER_SIDE_ENCRYPTION"), key) {
        (None, Some(key)) => Ok(builder.with_sse_kms_encryption(key)),
        (Some(kind), _) if !S3_KINDS.contains(&kind.as_str()) => {
            Err(Error::invalid(format!("AWS_SERVER_SIDE_ENCRYPTION is {kind:?}: use one of {}", S3_KINDS.join(", "))))
        }
        (Some(kind), Some(_)) if !kind.starts_with("aws:kms") => {
            Err(Error::invalid(format!("AWS_SSE_KMS_KEY_ID is set, but AWS_SERVER_SIDE_ENCRYPTION is {kind:?}: set it to aws:kms")))
        }
        _ => Ok(builder),
    }
}

/// The Cloud KMS key of new GCS objects.
#[derive(Clone, Debug)]
pub(super) struct GcsKey(HeaderValue);

impl GcsKey {
    /// The key that `GOOGLE_KMS_KEY_NAME` names, if it is set.
    pub(super) fn of(env: &Settings) -> Result<Option<Self>> {
        let Some(name) = env.get("GOOGLE_KMS_KEY_NAME").filter(|name| !name.is_empty()) else { return Ok(None) };
        let parts: Vec<&str> = name.split('/').collect();
        match (parts.as_slice(), HeaderValue::from_str(name)) {
            (["projects", _, "locations", _, "keyRings", _, "cryptoKeys", _], Ok(value)) => Ok(Some(Self(value))),
            _ => Err(Error::invalid(format!("GOOGLE_KMS_KEY_NAME is {name:?}: write projects/P/locations/L/keyRings/R/cryptoKeys/K"))),
        }
    }

    /// Names the key in a request that creates an object: a put, a copy, or the start of a multipart upload.
    pub(super) fn apply(&self, request: &mut HttpRequest) {
        let query = request.uri().query().unwrap_or_default();
        if matches!((request.method().as_str(), query), ("PUT", "") | ("POST", "uploads" | "uploads=")) {
            request.headers_mut().insert("x-goog-encryption-kms-key-name", self.0.clone());
        }
    }
}
