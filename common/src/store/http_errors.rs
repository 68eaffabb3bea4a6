//! Classification of HTTP failures, below the retry loop of `object_store`.
//!
//! - A failure that a setting can cause gets a [`Diagnosis`]: a missing bucket, rejected credentials, a wrong region or endpoint, or
//!   an untrusted certificate. Only an unreachable endpoint is retried.
//! - A bulk delete is retried after a connection reset. It is idempotent, although it is a POST.

use super::credentials::Source;
use super::diagnosis::{Diagnosis, causes, quote, root_cause};
use super::encryption::GcsKey;
use super::redaction::{SentCredentials, remove_login};
use super::timeouts::Timeouts;
use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};

/// The store that a client talks to, as diagnoses describe it.
#[derive(Clone, Debug)]
pub(super) struct Target {
    pub(super) url: String,
    pub(super) source: Source,
    /// The variables that determine the endpoint.
    pub(super) endpoint_settings: &'static str,
    /// The first word of the provider's variables, such as `AWS`.
    pub(super) prefix: &'static str,
    /// The S3 region that requests are signed for.
    pub(super) region: Option<String>,
}

/// Makes [`Timeouts`] clients whose failures are classified. The default is for credential servers, and diagnoses only TLS failures.
#[derive(Debug, Default)]
pub(super) struct Connector {
    target: Option<Target>,
    gcs_key: Option<GcsKey>,
}

impl Connector {
    /// A connector for requests to a store.
    pub(super) fn to(target: Target) -> Self {
        Self { target: Some(target), gcs_key: None }
    }

    /// Encrypts new objects with this key. The GCS client has no setting for it.
    pub(super) fn with_gcs_key(self, gcs_key: Option<GcsKey>) -> Self {
        Self { gcs_key, ..self }
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Client {
            inner: Timeouts::default().connect(options)?,
            target: self.target.clone(),
            gcs_key: self.gcs_key.clone(),
        }))
    }
}

#[derive(Debug)]
struct Client {
    inner: HttpClient,
    target: Option<Target>,
    gcs_key: Option<GcsKey>,
}

#[async_trait]
impl HttpService for Client {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if let Some(key) = &self.gcs_key {
            key.apply(&mut request);
        }
        let is_bulk_delete = request.method() == "POST" && matches!(request.uri().query(), Some("delete" | "delete="));
        remove_login(&mut request);
        let (authority, sent) = (request.uri().authority().cloned(), SentCredentials::of(&request));
        let outcome = match self.inner.execute(request).await {
            Ok(response) => sent.redact(response).await,
            Err(e) => Err(classify(e, is_bulk_delete)),
        };
        let Some(target) = &self.target else { return outcome };
        let host = authority.as_ref().map_or("", |authority| authority.as_str());
        let response = outcome.map_err(|e| target.diagnose_transport(e, host))?;
        target.check_response(response).await
    }
}

impl Target {
    fn diagnose_transport(&self, error: HttpError, host: &str) -> HttpError {
        let Self { url, endpoint_settings, prefix, .. } = self;
        if matches!(error.kind(), HttpErrorKind::Connect | HttpErrorKind::Timeout) {
            let message = format!("cannot reach '{url}' at {host} ({}): check {endpoint_settings} and the network", root_cause(&error));
            return HttpError::new(error.kind(), Diagnosis { message, rejected: false });
        }
        if mentions(&error, "URL scheme is not allowed") {
            return permanent(format!("the endpoint {host} of '{url}' has no TLS: use https://, or set {prefix}_ALLOW_HTTP=true"));
        }
        error
    }

    async fn check_response(&self, response: HttpResponse) -> Result<HttpResponse, HttpError> {
        if let Some(message) = self.region.as_deref().and_then(|region| region_mismatch(&response, region)) {
            return Err(permanent(message));
        }
        let status = response.status().as_u16();
        if !matches!(status, 400 | 401 | 403 | 404) {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let body = body.bytes().await?;
        let diagnosis = self.diagnose_response(status, &String::from_utf8_lossy(&body));
        match diagnosis {
            Some(message) => Err(permanent(message)),
            None => Ok(HttpResponse::from_parts(head, body.into())),
        }
    }

    /// S3, GCS and Azure all answer with `<Error><Code>`. The whole body is never quoted, because S3 repeats the session token in it.
    fn diagnose_response(&self, status: u16, body: &str) -> Option<String> {
        let (url, Source { name, remedy, .. }) = (&self.url, self.source);
        let code = element(body, "Code").map_or_else(|| format!("HTTP {status}"), quote);
        let problem = match (code.as_str(), status) {
            ("NoSuchBucket", _) => return Some(format!("the bucket of '{url}' does not exist: create it, or correct the URL")),
            ("ContainerNotFound", _) => return Some(format!("the container of '{url}' does not exist: create it, or correct the URL")),
            ("RequestTimeTooSkewed", _) => {
                return Some(format!("the clock of '{url}' differs too much from this machine's: set the clock"));
            }
            ("InvalidAccessKeyId", _) => "the access key id is unknown",
            ("SignatureDoesNotMatch", _) => "the secret key is wrong",
            ("ExpiredToken" | "InvalidToken" | "InvalidTokenId", _) => "the session token is expired or invalid",
            ("AuthenticationFailed", _) | (_, 401) => "authentication failed",
            (_, 403) => {
                let detail = element(body, "Details").or_else(|| element(body, "Message"));
                let detail = detail.map(|text| format!(": {}", quote(text))).unwrap_or_default();
                return Some(format!(
                    "access to '{url}' is denied ({code}{detail}) with {name}: grant permission to read, write, delete and list its \
                     objects, or correct the URL"
                ));
            }
            _ => return None,
        };
        Some(format!("'{url}' rejects the credentials from {name}, because {problem} ({code}): {remedy}"))
    }
}

/// The text of the first XML element with this name.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    rest.split_once('<').map(|(text, _)| text)
}

fn classify(error: HttpError, is_bulk_delete: bool) -> HttpError {
    match error.kind() {
        // `object_store` retries the kind `Request` for every method.
        HttpErrorKind::Interrupted if is_bulk_delete => HttpError::new(HttpErrorKind::Request, error),
        HttpErrorKind::Connect if mentions(&error, "UnknownIssuer") => permanent(
            "the server's TLS certificate is not signed by a trusted CA: install the system's CA certificates (package \
             `ca-certificates`), or set SSL_CERT_FILE to a PEM file with the CA"
                .into(),
        ),
        _ => error,
    }
}

/// The HTTP and TLS libraries are not direct dependencies, so their errors are recognised by their text.
fn mentions(error: &HttpError, text: &str) -> bool {
    causes(error).any(|cause| cause.to_string().contains(text))
}

fn region_mismatch(response: &HttpResponse, signed_for: &str) -> Option<String> {
    let region = response.headers().get("x-amz-bucket-region")?.to_str().ok()?;
    (matches!(response.status().as_u16(), 301 | 400) && region != signed_for).then(|| {
        format!("the bucket is in region '{region}', not '{signed_for}': set AWS_REGION={region}, or end the URL with ?region={region}")
    })
}

/// An error that `object_store` does not retry.
fn permanent(message: String) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, Diagnosis { message, rejected: true })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    fn diagnose(status: u16, code: &str) -> Option<String> {
        let source = Source::configured("test keys", "check KEYS");
        let target = Target { url: "s3://b/p".into(), source, endpoint_settings: "ENDPOINT", prefix: "AWS", region: None };
        let body = format!("<Error><Code>{code}</Code><Message>Refused\nhere</Message><Token-0>hunter2</Token-0></Error>");
        target.diagnose_response(status, &body)
    }

    #[test]
    fn refusals_name_their_cause_and_quote_no_token() {
        for (status, code, expected) in [
            (404, "NoSuchBucket", "the bucket of 's3://b/p' does not exist"),
            (404, "ContainerNotFound", "the container of 's3://b/p' does not exist"),
            (400, "ExpiredToken", "expired or invalid (ExpiredToken): check KEYS"),
            (401, "AuthenticationRequired", "from test keys, because authentication failed"),
            (403, "AuthenticationFailed", "from test keys, because authentication failed"),
            (403, "AuthorizationPermissionMismatch", "denied (AuthorizationPermissionMismatch: Refused here) with test keys"),
        ] {
            let message = diagnose(status, code).unwrap();
            assert!(message.contains(expected) && !message.contains("hunter2"), "{message}");
        }
        assert_eq!((diagnose(404, "NoSuchKey"), diagnose(404, "BlobNotFound"), diagnose(400, "InvalidPart")), (None, None, None));
    }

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
