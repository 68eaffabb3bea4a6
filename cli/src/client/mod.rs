//! The REST client that commands use to call a gateway.
//!
//! - `author`: the audit headers of a request.
//! - `credentials`, `oauth`: find, obtain and renew the token of a request.
//! - `problem`: converts error responses to errors.
//! - `rows`: reads a streamed response, which may end with an error.
//! - `throttle`: retries requests that a quota has rejected.
//! - `trust`: private certificate authorities.

mod author;
pub mod credentials;
pub mod oauth;
mod problem;
mod rows;
mod throttle;
mod trust;

use crate::print::StreamEscaper;
use anyhow::{Context, Result, anyhow};
use clap::Args;
use problem::refusal;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{IsTerminal, Write};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;

pub use author::{ChangeArgs, made_by};
pub use problem::ErrorResponse;
pub use rows::RowStream;
pub use trust::{TrustArgs, trusting};

/// NDJSON, one row a line.
pub const NDJSON: &str = "application/x-ndjson";
/// An Arrow IPC stream.
pub const ARROW: &str = "application/vnd.apache.arrow.stream";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The answers of a gateway that lacks a parameter, a route or a method.
const UNKNOWN_REQUEST: [StatusCode; 3] = [StatusCode::BAD_REQUEST, StatusCode::NOT_FOUND, StatusCode::METHOD_NOT_ALLOWED];

/// The option that selects a gateway.
#[derive(Clone, Debug, Args)]
pub struct UrlArgs {
    /// The gateway's address.
    #[arg(long, env = "STELE_URL", default_value = "http://127.0.0.1:8080", global = true)]
    pub url: String,
}

/// A gateway, over HTTP.
#[derive(Clone, Debug)]
pub struct Client {
    http: reqwest::Client,
    base: Url,
    /// Sent along with each request.
    author: HeaderMap,
    /// The gateway's version. It is asked for after the first [`UNKNOWN_REQUEST`], so that other commands need no extra request.
    version: Arc<OnceCell<Option<String>>>,
}

impl Client {
    /// A client of the gateway at `url`; connects at the first request.
    pub fn new(url: &str) -> Result<Self> {
        let base = Url::parse(url).with_context(|| format!("--url '{url}' is not a URL: write http://host:port or https://host"))?;
        anyhow::ensure!(
            matches!(base.scheme(), "http" | "https") && base.has_host(),
            "--url '{url}': write http://host:port or https://host"
        );
        // A query may compute long before its first byte; a read timeout still ends a dead connection.
        let http = trusting(reqwest::Client::builder())?
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(Duration::from_secs(600))
            .redirect(Policy::custom(redirect))
            .build()
            .context("cannot create an HTTP client")?;
        Ok(Self { http, base, author: author::user(), version: Arc::default() })
    }

    /// Lets read replicas answer its reads.
    pub fn with_max_staleness(mut self, bound: Option<Duration>) -> Result<Self> {
        if let Some(bound) = bound {
            self.author.insert("stele-max-staleness", format!("{}ms", bound.as_millis()).parse()?);
        }
        Ok(self)
    }

    /// The gateway's address, without a slash at its end.
    pub fn base(&self) -> &str {
        self.base.as_str().trim_end_matches('/')
    }

    /// A request of `path` segments under `/v1`; each segment is escaped.
    pub fn request(&self, method: Method, path: &[&str]) -> RequestBuilder {
        self.request_under("v1", method, path)
    }

    /// As [`Self::request`], under another first segment.
    pub fn request_under(&self, root: &str, method: Method, path: &[&str]) -> RequestBuilder {
        let mut url = self.base.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            // A URL drops `.` and `..`, which would address another resource. As empty segments, `send` rejects them.
            segments.pop_if_empty().push(root).extend(path.iter().map(|segment| if matches!(*segment, "." | "..") { "" } else { segment }));
        }
        self.http.request(method, url).headers(self.author.clone())
    }

    /// Sends, and refuses an answer that is not a success with what the gateway said.
    pub async fn send(&self, request: RequestBuilder) -> Result<Response> {
        let mut request = request.build().map_err(|e| self.unreachable(&e))?;
        let path = request.url().path().strip_prefix(self.base.path()).unwrap_or_default();
        anyhow::ensure!(
            !path.ends_with('/') && !path.contains("//"),
            "a name must not be empty, '.' or '..' (in {})",
            request.url().path()
        );
        if !request.headers().contains_key(AUTHORIZATION) {
            let header = credentials::authorization(self.base()).await?;
            request.headers_mut().extend(header.map(|header| (AUTHORIZATION, header)));
        }
        let credential = request.headers().get(AUTHORIZATION).cloned();
        let outcome = throttle::execute(&self.http, request).await.map_err(|e| self.unreachable(&e))?;
        if outcome.as_ref().is_err_and(|refused| UNKNOWN_REQUEST.contains(&refused.status))
            && let Some(version) = self.version.get_or_init(|| self.ask_version(credential)).await
        {
            upgrade::check_gateway(self.base(), version)?;
        }
        Ok(outcome?)
    }

    async fn ask_version(&self, credential: Option<HeaderValue>) -> Option<String> {
        let headers = credential.map(|credential| (AUTHORIZATION, credential)).into_iter().collect();
        let response = self.request(Method::GET, &["admin", "process"]).headers(headers).timeout(CONNECT_TIMEOUT).send().await.ok()?;
        Some(response.json::<serde_json::Value>().await.ok()?["version"].as_str()?.to_owned())
    }

    /// The server's `WWW-Authenticate` header, or `None` if it needs no login.
    pub async fn challenge(&self) -> Result<Option<String>> {
        let response = self.request(Method::GET, &["auth", "whoami"]).send().await.map_err(|e| self.unreachable(&e))?;
        match response.headers().get(WWW_AUTHENTICATE) {
            Some(challenge) => Ok(Some(String::from_utf8_lossy(challenge.as_bytes()).into_owned())),
            None if response.status().is_success() => Ok(None),
            None => Err(refusal(response).await.into()),
        }
    }

    /// Sends and decodes the JSON answer.
    pub async fn json<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T> {
        let response = self.send(request).await?;
        let url = response.url().clone();
        let body = response.bytes().await.with_context(|| format!("{url}: the response was interrupted"))?;
        serde_json::from_slice(&body).with_context(|| format!("{url}: the response has an unexpected format"))
    }

    /// `GET`, decoded.
    pub async fn get<T: DeserializeOwned>(&self, path: &[&str]) -> Result<T> {
        self.json(self.request(Method::GET, path)).await
    }

    /// `POST` or `PUT` of a JSON body, decoded.
    pub async fn put_json<T: DeserializeOwned>(&self, method: Method, path: &[&str], body: &impl Serialize) -> Result<T> {
        self.json(self.request(method, path).json(body)).await
    }

    /// A request whose answer does not matter.
    pub async fn done(&self, request: RequestBuilder) -> Result<()> {
        self.send(request).await.map(drop)
    }

    /// Runs a query; the answer comes as `accept` says.
    pub async fn sql(&self, query: &str, accept: &str) -> Result<RowStream> {
        let body = serde_json::json!({ "query": query });
        self.stream(self.request(Method::POST, &["sql"]).header(reqwest::header::ACCEPT, accept).json(&body)).await
    }

    /// As [`Self::send`], for a route that streams rows.
    pub async fn stream(&self, request: RequestBuilder) -> Result<RowStream> {
        let key = format!("error-{:032x}", rand::random::<u128>());
        Ok(RowStream::new(self.send(request.header(gateway::ERROR_KEY_HEADER, &key)).await?, &key))
    }

    fn unreachable(&self, e: &reqwest::Error) -> anyhow::Error {
        let cause = std::iter::successors(Some(e as &(dyn std::error::Error + 'static)), |e| (*e).source()).last();
        let io_kind = cause.and_then(|cause| cause.downcast_ref::<std::io::Error>()).map(std::io::Error::kind);
        if e.is_connect() && self.base.scheme() == "https" && io_kind != Some(std::io::ErrorKind::ConnectionRefused) {
            let tls_failure = Some(cause.map(ToString::to_string).unwrap_or_default());
            return anyhow::Error::new(Unreachable { base: self.base().to_owned(), tls_failure });
        }
        if e.is_connect() {
            let base = self.base();
            return anyhow::Error::new(Unreachable { base: base.to_owned(), tls_failure: None });
        }
        // The outer sentence only repeats the URL; the cause says what happened.
        let cause = std::error::Error::source(e).map_or_else(|| e.to_string(), ToString::to_string);
        anyhow!("the request to {} failed: {cause}", self.base())
    }
}

/// Follows only 307 and 308. The other redirects turn a write into a `GET`, whose success would be taken for that of the write.
fn redirect(attempt: Attempt<'_>) -> Action {
    let keeps_method = matches!(attempt.status(), StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT);
    if keeps_method { Policy::default().redirect(attempt) } else { attempt.stop() }
}

/// Writes an answer to stdout as it comes: exactly to a pipe or a file, with control characters escaped to a terminal.
pub async fn pipe(mut rows: RowStream) -> Result<()> {
    let mut escaper = std::io::stdout().is_terminal().then(StreamEscaper::default);
    while let Some(chunk) = rows.chunk().await? {
        let escaped = escaper.as_mut().map(|escaper| escaper.push(&chunk));
        std::io::stdout().lock().write_all(escaped.as_ref().map_or(&chunk[..], String::as_bytes))?;
    }
    Ok(std::io::stdout().lock().flush()?)
}

/// No gateway answers.
#[derive(Debug)]
pub struct Unreachable {
    base: String,
    /// The cause, if a server was reached but the handshake failed.
    tls_failure: Option<String>,
}

impl std::fmt::Display for Unreachable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let base = &self.base;
        match &self.tls_failure {
            Some(cause) => write!(
                f,
                "the TLS connection failed: {cause} (at {base}; for a private certificate authority, pass --ca-file, or set STELE_CA_FILE or \
                 SSL_CERT_FILE)"
            ),
            None => write!(f, "no gateway answers at {base}: start one with `stele up`, or give its address with --url or STELE_URL"),
        }
    }
}

impl std::error::Error for Unreachable {}

/// Whether the same request may be sent again, and after how long.
pub fn retry_after(e: &anyhow::Error) -> Option<Duration> {
    let refused = e.downcast_ref::<ErrorResponse>()?;
    let again = matches!(refused.status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE);
    again.then(|| refused.retry_after.unwrap_or(Duration::from_millis(200)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_escaped_and_wrong_urls_refused() {
        let client = Client::new("http://localhost:1").unwrap();
        let request = client.request(Method::GET, &["tables", "a b/c", "rows"]).build().unwrap();
        assert_eq!(request.url().as_str(), "http://localhost:1/v1/tables/a%20b%2Fc/rows");
        assert!(Client::new("localhost:8080").is_err());
        assert!(Client::new("ftp://x").is_err());
        assert_eq!(Client::new("https://localhost/stele/").unwrap().base(), "https://localhost/stele");
    }

    #[tokio::test]
    async fn a_gateway_that_is_too_old_is_named_as_the_cause() {
        for (version, is_too_old) in [("0.3.0", true), ("0.4.0", false)] {
            let process = axum::routing::get(move || async move { axum::Json(serde_json::json!({ "version": version })) });
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let client = Client::new(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
            let server = tokio::spawn(async move { axum::serve(listener, axum::Router::new().route("/v1/admin/process", process)).await });
            let error = client.done(client.request(Method::GET, &["tables"])).await.unwrap_err();
            assert_eq!(
                (error.to_string().contains("upgrade the cluster"), error.is::<ErrorResponse>()),
                (is_too_old, !is_too_old),
                "{error}"
            );
            server.abort();
        }
    }

    #[tokio::test]
    async fn a_name_cannot_address_another_resource() {
        let client = Client::new("http://localhost:1").unwrap();
        for path in [["tables", "a.b", ".."], ["tables", ".", "a.b"], ["tables", "a.b", ""]] {
            let error = client.done(client.request(Method::DELETE, &path)).await.unwrap_err();
            assert!(error.to_string().contains("must not be empty"), "{error}");
        }
    }
}
