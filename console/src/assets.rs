//! The static file server of the console: a request goes in, and an embedded file or a redirect comes out.

use axum::Router;
use axum::extract::Path;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use std::collections::HashMap;
use std::sync::LazyLock;
use xxhash_rust::xxh3::xxh3_64;

const INDEX: &str = "index.html";
/// The target of both redirects. It is relative, so that it also works behind a proxy that strips a path prefix.
const LOCATION: &str = "console/";
/// Allows only the console's own files and API. Trusted Types without a policy forbid every conversion of text to HTML.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// An embedded file.
struct Asset {
    /// The path below `console/assets/`.
    path: &'static str,
    content_type: &'static str,
    bytes: &'static [u8],
}

static ASSETS: &[Asset] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));

/// Each asset and its entity tag, by path.
static BY_PATH: LazyLock<HashMap<&'static str, (&'static Asset, String)>> =
    LazyLock::new(|| ASSETS.iter().map(|asset| (asset.path, (asset, format!("\"{:016x}\"", xxh3_64(asset.bytes))))).collect());

/// Serves the console below `/console/`, and redirects `/` and `/console` there.
pub fn router() -> Router {
    Router::new()
        .route("/", get(redirect))
        .route("/console", get(redirect))
        .route("/console/", get(index))
        .route("/console/{*path}", get(file))
}

async fn redirect() -> Redirect {
    Redirect::temporary(LOCATION)
}

async fn index(request: HeaderMap) -> Response {
    respond(INDEX, &request)
}

async fn file(Path(path): Path<String>, request: HeaderMap) -> Response {
    respond(&path, &request)
}

fn respond(path: &str, request: &HeaderMap) -> Response {
    let Some((asset, etag)) = BY_PATH.get(path) else {
        return (StatusCode::NOT_FOUND, "the console has no such file: open /console/").into_response();
    };
    let headers = [
        (ETAG, etag.as_str()),
        // File names carry no version, so a browser must revalidate them to see an upgrade.
        (CACHE_CONTROL, "no-cache"),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // With `no-referrer`, a browser may send `Origin: null` with a write, which the origin check rejects.
        (REFERRER_POLICY, "same-origin"),
    ];
    if is_cached(request, etag) {
        return (StatusCode::NOT_MODIFIED, headers).into_response();
    }
    (headers, [(CONTENT_TYPE, asset.content_type)], asset.bytes).into_response()
}

/// Whether `If-None-Match` names `etag`. The comparison is weak, because a proxy that compresses a response weakens its tag.
fn is_cached(request: &HeaderMap, etag: &str) -> bool {
    let lists = request.get_all(IF_NONE_MATCH).iter().filter_map(|value| value.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(str::trim).any(|tag| tag == "*" || tag.trim_start_matches("W/") == etag)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::{Body, Bytes, to_bytes};
    use axum::http::Request;
    use tower::ServiceExt;

    async fn call(method: &str, path: &str, cached: Option<&str>) -> (u16, HeaderMap, Bytes) {
        let mut request = Request::builder().method(method).uri(path);
        if let Some(tags) = cached {
            request = request.header(IF_NONE_MATCH, tags);
        }
        let (head, body) = router().oneshot(request.body(Body::empty()).unwrap()).await.unwrap().into_parts();
        (head.status.as_u16(), head.headers, to_bytes(body, usize::MAX).await.unwrap())
    }

    #[tokio::test]
    async fn every_asset_is_served_with_its_type_and_the_security_headers() {
        for asset in ASSETS {
            let (status, headers, body) = call("GET", &format!("/console/{}", asset.path), None).await;
            assert!(status == 200 && body[..] == *asset.bytes, "{}", asset.path);
            assert_eq!(headers.get_all(CONTENT_TYPE).iter().count(), 1);
            assert_eq!(headers[CONTENT_TYPE], asset.content_type);
            assert_eq!(headers[CONTENT_SECURITY_POLICY], POLICY);
            assert_eq!(headers[X_CONTENT_TYPE_OPTIONS], "nosniff");
            assert_eq!(headers[REFERRER_POLICY], "same-origin");
            assert_eq!(headers[CACHE_CONTROL], "no-cache");
        }
    }

    #[tokio::test]
    async fn the_index_preloads_the_shared_modules_and_no_others() {
        let page = String::from_utf8(call("GET", "/console/", None).await.2.to_vec()).unwrap();
        assert!(!page.contains("<!-- preload -->"));
        for asset in ASSETS {
            let is_shared = asset.path.ends_with(".js") && (asset.path.starts_with("lib/") || asset.path.starts_with("ui/"));
            assert_eq!(page.contains(&format!(r#"<link rel="modulepreload" href="{}">"#, asset.path)), is_shared, "{}", asset.path);
        }
    }

    #[tokio::test]
    async fn a_cached_file_is_not_sent_again() {
        let (_, headers, _) = call("GET", "/console/", None).await;
        let etag = headers[ETAG].to_str().unwrap();
        for tags in [etag.to_owned(), format!("\"other\", W/{etag}"), "*".to_owned()] {
            let (status, headers, body) = call("GET", "/console/", Some(tags.as_str())).await;
            assert!(status == 304 && body.is_empty() && headers[ETAG] == etag, "{tags}");
        }
        assert_eq!(call("GET", "/console/", Some("\"other\"")).await.0, 200);
    }

    #[tokio::test]
    async fn head_gives_the_length_without_the_body() {
        let length = call("GET", "/console/", None).await.2.len();
        let (status, headers, body) = call("HEAD", "/console/", None).await;
        assert!(status == 200 && body.is_empty());
        assert_eq!(headers["content-length"], length.to_string().as_str());
    }

    #[tokio::test]
    async fn redirects_are_relative_and_other_paths_are_not_found() {
        for path in ["/", "/console"] {
            let (status, headers, _) = call("GET", path, None).await;
            assert!(status == 307 && headers["location"] == "console/", "{path}");
        }
        for path in ["/console/missing.js", "/console/lib", "/console/../Cargo.toml", "/console/%2e%2e/build.rs"] {
            assert_eq!(call("GET", path, None).await.0, 404, "{path}");
        }
        assert_eq!(call("POST", "/console/", None).await.0, 405);
    }
}
