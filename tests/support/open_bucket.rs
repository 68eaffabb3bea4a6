//! A MinIO bucket that needs no credentials, behind a filter. The filter stands in for another provider's protocol or authentication.

use super::minio::Minio;
use super::proxy::{back, serve};
use super::tools::block_on;
use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use object_store::ClientOptions;
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::{HttpConnector, HttpRequestBody, ReqwestConnector};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::runtime::Runtime;

/// The largest request body.
const MAX_BODY_BYTES: usize = 64 << 20;

/// May change a request, or answer it instead of MinIO.
type Filter = Arc<dyn Fn(&mut Parts) -> Option<Response> + Send + Sync>;

/// The filter's server and MinIO. Both stop on drop.
pub struct OpenBucket {
    address: SocketAddr,
    _runtime: Runtime,
    _minio: Minio,
}

#[derive(Clone)]
struct Upstream {
    address: SocketAddr,
    client: reqwest::Client,
    filter: Filter,
}

impl OpenBucket {
    /// The name of the bucket.
    pub const NAME: &str = "stele";

    /// Starts both servers. Without MinIO, it reports that `test` is skipped and returns `None`.
    pub fn start(test: &str, filter: impl Fn(&mut Parts) -> Option<Response> + Send + Sync + 'static) -> Option<Self> {
        let minio = Minio::start().map_err(|why| super::skipped(test, &why)).ok()?;
        block_on(allow_anonymous_access(&minio));
        // MinIO may reset a connection after it refused a put, so no connection is reused.
        let client = reqwest::Client::builder().no_proxy().pool_max_idle_per_host(0).build().unwrap();
        let upstream = Upstream { address: minio.address(), client, filter: Arc::new(filter) };
        let (address, runtime) = serve(axum::Router::new().fallback(forward).with_state(upstream));
        Some(Self { address, _runtime: runtime, _minio: minio })
    }

    /// The URL of the filter's server.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }
}

async fn allow_anonymous_access(minio: &Minio) {
    let resources = [format!("arn:aws:s3:::{}", OpenBucket::NAME), format!("arn:aws:s3:::{}/*", OpenBucket::NAME)];
    let statement = serde_json::json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": resources });
    let policy = serde_json::json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string();
    let url = format!("http://{}/{}?policy=", minio.address(), OpenBucket::NAME);
    let mut request = axum::http::Request::put(url).body(HttpRequestBody::from(policy)).unwrap();
    let env = minio.bucket_at(minio.address()).env;
    let variable = |name: &str| env.iter().find(|(found, _)| found == name).unwrap().1.clone();
    let credential = AwsCredential { key_id: variable("AWS_ACCESS_KEY_ID"), secret_key: variable("AWS_SECRET_ACCESS_KEY"), token: None };
    AwsAuthorizer::new(&credential, "s3", "us-east-1").authorize(&mut request, None);
    let client = ReqwestConnector::default().connect(&ClientOptions::new().with_allow_http(true)).unwrap();
    let response = client.execute(request).await.unwrap();
    assert!(response.status().is_success(), "MinIO refuses the bucket policy: {:?}", response.into_body().bytes().await);
}

async fn forward(State(upstream): State<Upstream>, request: Request) -> Response {
    let (mut head, body) = request.into_parts();
    let Ok(body) = to_bytes(body, MAX_BODY_BYTES).await else { return StatusCode::BAD_REQUEST.into_response() };
    if let Some(response) = (upstream.filter)(&mut head) {
        return response;
    }
    for name in [header::AUTHORIZATION, header::HOST, header::CONNECTION, header::TRANSFER_ENCODING] {
        head.headers.remove(name);
    }
    head.headers.remove("x-amz-security-token");
    let url = format!("http://{}{}", upstream.address, head.uri.path_and_query().map_or("/", |path| path.as_str()));
    match upstream.client.request(head.method, url).headers(head.headers).body(body).send().await {
        Ok(response) => back(response).await,
        Err(_) => StatusCode::BAD_GATEWAY.into_response(),
    }
}
