//! Classification of HTTP failures, below the retry loop of `object_store`.
//!
//! - A wrong region and an untrusted certificate fail at once, with an error that names the setting to change.
//! - A bulk delete is retried after a connection reset. It is idempotent, although it is a POST.

use super::timeouts::Timeouts;
use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};
use std::error::Error;
use std::io;

/// Makes [`Timeouts`] clients whose failures are classified.
#[derive(Debug, Default)]
pub(super) struct Connector {
    /// The S3 region that requests are signed for.
    pub(super) region: Option<String>,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Client { inner: Timeouts::default().connect(options)?, region: self.region.clone() }))
    }
}

#[derive(Debug)]
struct Client {
    inner: HttpClient,
    region: Option<String>,
}

#[async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_bulk_delete = request.method() == "POST" && matches!(request.uri().query(), Some("delete" | "delete="));
        let response = self.inner.execute(request).await.map_err(|e| classify(e, is_bulk_delete))?;
        match self.region.as_deref().and_then(|region| region_mismatch(&response, region)) {
            Some(message) => Err(permanent(message)),
            None => Ok(response),
        }
    }
}

fn classify(error: HttpError, is_bulk_delete: bool) -> HttpError {
    match error.kind() {
        // `object_store` retries the kind `Request` for every method.
        HttpErrorKind::Interrupted if is_bulk_delete => HttpError::new(HttpErrorKind::Request, error),
        HttpErrorKind::Connect if has_unknown_issuer(&error) => permanent(
            "the store's TLS certificate is not signed by a trusted CA: install the system's CA certificates (package \
             `ca-certificates`), or set SSL_CERT_FILE to a PEM file with the CA"
                .into(),
        ),
        _ => error,
    }
}

/// The TLS library is not a direct dependency, so its error is recognised by its text.
fn has_unknown_issuer(error: &(dyn Error + 'static)) -> bool {
    std::iter::successors(Some(error), |&cause| cause.source()).any(|cause| cause.to_string().contains("UnknownIssuer"))
}

fn region_mismatch(response: &HttpResponse, signed_for: &str) -> Option<String> {
    let region = response.headers().get("x-amz-bucket-region")?.to_str().ok()?;
    (matches!(response.status().as_u16(), 301 | 400) && region != signed_for).then(|| {
        format!("the bucket is in region '{region}', not '{signed_for}': set AWS_REGION={region}, or end the URL with ?region={region}")
    })
}

/// An error that `object_store` does not retry.
fn permanent(message: String) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, io::Error::other(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_untrusted_certificate_names_the_remedy_and_is_not_retried() {
        let error = HttpError::new(HttpErrorKind::Connect, io::Error::other("invalid peer certificate: UnknownIssuer"));
        let error = classify(error, false);
        assert!(error.kind() == HttpErrorKind::Unknown && error.to_string().contains("ca-certificates"), "{error}");
    }

    #[test]
    fn only_bulk_deletes_are_retried_after_a_reset() {
        let reset = || HttpError::new(HttpErrorKind::Interrupted, io::Error::from(io::ErrorKind::ConnectionReset));
        assert_eq!(classify(reset(), true).kind(), HttpErrorKind::Request);
        assert_eq!(classify(reset(), false).kind(), HttpErrorKind::Interrupted);
    }

    #[test]
    fn a_redirect_to_another_region_names_it() {
        let mut response = HttpResponse::new(Vec::new().into());
        response.headers_mut().insert("x-amz-bucket-region", "eu-west-1".parse().unwrap());
        assert_eq!(region_mismatch(&response, "us-east-1"), None, "the request succeeded");
        *response.status_mut() = "301".parse().unwrap();
        assert!(region_mismatch(&response, "us-east-1").unwrap().contains("AWS_REGION=eu-west-1"));
        assert_eq!(region_mismatch(&response, "eu-west-1"), None);
    }
}
