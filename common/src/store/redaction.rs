//! Redaction of credentials in the errors of an object store client.
//!
//! The client quotes the URL of a failed request, which holds an Azure SAS token. It also quotes the response, in which a server or a
//! proxy may repeat the request. Every error passes through here before a caller can log it.

use super::diagnosis::{self, Diagnosis};
use object_store::Error;
use object_store::client::{HttpError, HttpRequest, HttpResponse};
use regex::Regex;
use std::borrow::Cow;
use std::sync::LazyLock;

/// The text before each kind of credential, and the credential.
const CREDENTIALS: [(&str, &str); 6] = [
    // The whole query of a URL, so that an unknown parameter is covered too.
    (r"https?://[^\s?@]*\?", r#"[^\s<"]+"#),
    (r"https?://", r"[^\s/@]+@"),
    (r"(?:\b|%26|%3F)(?:sig|signature|client_secret|client_assertion|assertion|[a-z_]*token)(?:=|%3D)", r#"[^\s&<"]+"#),
    (r#"\b(?:authorization|[a-z-]+-token|[a-z-]+-customer-key|x-identity-header)"?: *"?"#, r#"[^\r\n<"]+"#),
    // A member of a credential server's JSON, which a parser's error may have escaped.
    (r#""\w*(?:token|secret)\w*\\*": *\\*""#, r#"[^"]+"#),
    (r"<(?:Token-\d+|SessionToken|SecretAccessKey|CanonicalRequestBytes)>", r"[^<]+"),
];

/// The headers that carry a credential to a store or to a credential server.
const CREDENTIAL_HEADERS: [&str; 5] =
    ["authorization", "x-amz-security-token", "x-amz-s3session-token", "x-aws-ec2-metadata-token", "x-identity-header"];
/// A shorter value could be part of an ordinary word.
const MIN_CREDENTIAL_BYTES: usize = 8;

static CREDENTIAL: LazyLock<Regex> = LazyLock::new(|| {
    let kinds = CREDENTIALS.map(|(before, credential)| format!("({before}){credential}"));
    Regex::new(&format!("(?i){}", kinds.join("|"))).expect("the patterns are constant, and tested")
});

fn redact_text(text: &str) -> Cow<'_, str> {
    CREDENTIAL.replace_all(text, |found: &regex::Captures<'_>| format!("{}<redacted>", found.extract::<1>().1[0]))
}

/// The same kind of error, without credentials in its text, its causes or its `Debug` form.
pub(super) fn redact(mut error: Error) -> Error {
    let (Error::Generic { source, .. }
    | Error::NotFound { source, .. }
    | Error::NotSupported { source }
    | Error::AlreadyExists { source, .. }
    | Error::Precondition { source, .. }
    | Error::NotModified { source, .. }
    | Error::PermissionDenied { source, .. }
    | Error::Unauthenticated { source, .. }) = &mut error
    else {
        return error;
    };
    if diagnosis::causes(source.as_ref()).any(|cause| CREDENTIAL.is_match(&cause.to_string())) {
        let diagnosis = diagnosis::causes(source.as_ref()).find_map(|cause| cause.downcast_ref::<Diagnosis>());
        *source = match diagnosis {
            Some(Diagnosis { message, rejected }) => {
                Box::new(Diagnosis { message: redact_text(message).into_owned(), rejected: *rejected })
            }
            None => redact_text(&source.to_string()).into(),
        };
    }
    error
}

/// The credentials in the headers of one request. A response may repeat them in a form that no pattern knows.
pub(super) struct SentCredentials(Vec<String>);

impl SentCredentials {
    pub(super) fn of(request: &HttpRequest) -> Self {
        // The last word is the value without its scheme, such as `Bearer`.
        let values = CREDENTIAL_HEADERS.iter().filter_map(|name| request.headers().get(*name)?.to_str().ok()?.rsplit(' ').next());
        Self(values.filter(|value| value.len() >= MIN_CREDENTIAL_BYTES).map(str::to_owned).collect())
    }

    /// Removes them from the body of a failure.
    pub(super) async fn redact(self, response: HttpResponse) -> Result<HttpResponse, HttpError> {
        if response.status().is_success() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let text = match body.bytes().await {
            // This status is retried whatever its body says.
            Err(_) if head.status.is_server_error() => String::new(),
            bytes => String::from_utf8_lossy(&bytes?).into_owned(),
        };
        Ok(HttpResponse::from_parts(head, self.0.iter().fold(text, |text, value| text.replace(value, "[redacted]")).into()))
    }
}

/// Removes a user and a password from the URL. The HTTP client does not send them, but it logs them.
pub(super) fn remove_login(request: &mut HttpRequest) {
    let login = request.uri().authority().and_then(|authority| authority.as_str().rsplit_once('@'));
    if let Some(uri) = login.and_then(|(login, _)| request.uri().to_string().replacen(&format!("{login}@"), "", 1).parse().ok()) {
        *request.uri_mut() = uri;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::observed::Observed;
    use futures::TryStreamExt;
    use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
    use object_store::{ObjectStore, ObjectStoreExt, RetryConfig};
    use std::sync::Arc;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[test]
    fn every_kind_of_credential_is_removed_and_the_rest_stays() {
        for text in [
            "POST https://a.example/c?comp=batch&unknown=MARKER in 2s",
            "GET http://user:MARKER@proxy/c?sv=1&sig=MARKER in 2s",
            "<Uri>/c?sv=1&amp;sig=MARKER</Uri> in 2s",
            "next=%2Fc%3Fsv%3D1%26sig%3DMARKER in 2s",
            "Action=Assume&WebIdentityToken=MARKER&client_secret=MARKER in 2s",
            "Authorization: Bearer MARKER\r\nx-amz-security-token:MARKER\n in 2s",
            r#"{"access_token": "MARKER", "authorization":"SharedKey a:MARKER"} in 2s"#,
            r#"invalid type: string "{\"SecretAccessKey\": \"MARKER\", \"Token\":\"MARKER\"}" in 2s"#,
            "<Token-0>MARKER</Token-0> in 2s",
        ] {
            let redacted = redact_text(text);
            assert!(!redacted.contains("MARKER") && redacted.ends_with(" in 2s"), "{redacted}");
        }
        let advice = "cannot reach 's3://b/p?region=eu-west-1' at http://host/b: check AZURE_STORAGE_TOKEN: it is empty";
        assert_eq!(redact_text(advice), advice);
    }

    #[test]
    fn a_diagnosis_stays_one() {
        let source = Box::new(Diagnosis { message: "denied: sig=MARKER".into(), rejected: true });
        let error = redact(Error::Generic { store: "test", source });
        assert!(diagnosis::find(&error).is_some_and(|found| found.rejected && found.message == "denied: sig=<redacted>"));
    }

    #[tokio::test]
    async fn a_request_loses_its_login_and_a_failure_the_sent_token() {
        let mut request = HttpRequest::new(Vec::new().into());
        *request.uri_mut() = "http://user:p%40ss@host:1/a@b?c".parse().unwrap();
        request.headers_mut().insert("authorization", "Bearer MARKER123".parse().unwrap());
        remove_login(&mut request);
        assert_eq!(request.uri(), "http://host:1/a@b?c");
        for (status, expected) in [("400", "bad [redacted]"), ("200", "bad MARKER123")] {
            let mut response = HttpResponse::new("bad MARKER123".to_owned().into());
            *response.status_mut() = status.parse().unwrap();
            assert_eq!(SentCredentials::of(&request).redact(response).await.unwrap().into_body().bytes().await.unwrap(), expected);
        }
    }

    /// Answers each request with this status, and with the request as the body.
    async fn echo_server(status: u16) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                let mut request = Vec::with_capacity(16 << 10);
                socket.read_buf(&mut request).await.unwrap();
                let head = format!("HTTP/1.1 {status} No\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", request.len());
                socket.write_all(&[head.as_bytes(), &request].concat()).await.unwrap();
                let _ = socket.read_to_end(&mut request).await;
            }
        });
        url
    }

    #[tokio::test]
    async fn no_failed_request_shows_its_credential() {
        for (key, credential) in [(AzureConfigKey::SasKey, "sv=1&sig=MARKER"), (AzureConfigKey::Token, "MARKER")] {
            for status in [400, 403, 404, 409, 429, 503] {
                let builder = MicrosoftAzureBuilder::new().with_account("a").with_container_name("c").with_config(key, credential);
                let builder = builder.with_endpoint(echo_server(status).await).with_allow_http(true);
                let client = builder.with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() }).build().unwrap();
                let (store, path) = (Observed::new(Arc::new(client)), "object".into());
                for error in [
                    store.delete(&path).await.unwrap_err(),
                    store.get(&path).await.unwrap_err(),
                    store.put(&path, "x".into()).await.unwrap_err(),
                    store.list(None).try_next().await.unwrap_err(),
                ] {
                    let text = format!("{error} {error:?}");
                    assert!(text.contains(&status.to_string()) && !text.contains("MARKER"), "{text}");
                }
            }
        }
    }
}
