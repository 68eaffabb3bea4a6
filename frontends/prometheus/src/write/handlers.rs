//! The routes of Prometheus remote write, OTLP and InfluxDB line protocol.

use super::pipeline::{Encoding, Format, write};
use super::store::Outcome;
use crate::failure::Failure;
use crate::request::{compression, header, parameter};
use crate::target::Target;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use gateway::frontend::Frontend;
use gateway::timeseries::Api;
use series_wire::influx::{Options, Precision};
use series_wire::remote_write::Version;
use series_wire::{Compression, Error, otlp};

const INFLUX_3_ROUTE: &str = "/api/v3/write_lp";
const PLAIN_OR_GZIP: [(&str, Compression); 2] = [("identity", Compression::Identity), ("gzip", Compression::Gzip)];

pub fn routes() -> Router<Frontend> {
    Router::new()
        .route("/api/v1/write", post(remote_write))
        .route("/api/v1/otlp/v1/metrics", post(otlp_write))
        .route("/write", post(influx_write))
        .route("/api/v2/write", post(influx_write))
        .route(INFLUX_3_ROUTE, post(influx_write))
}

async fn remote_write(State(frontend): State<Frontend>, target: Target, request: Request) -> Response {
    let encoding = remote_write_encoding(request.headers());
    let outcome = write(&frontend, &target.name, encoding, request).await;
    let written = [
        ("x-prometheus-remote-write-samples-written", outcome.as_ref().map_or(0, |outcome| outcome.stored - outcome.histograms)),
        ("x-prometheus-remote-write-histograms-written", outcome.as_ref().map_or(0, |outcome| outcome.histograms)),
        ("x-prometheus-remote-write-exemplars-written", 0),
        ("x-stele-samples-skipped", outcome.as_ref().map_or(0, |outcome| outcome.skipped)),
    ];
    (written.map(|(name, count)| (name, HeaderValue::from(count))), response(Api::RemoteWrite, outcome)).into_response()
}

fn remote_write_encoding(headers: &HeaderMap) -> Result<Encoding, Error> {
    let format = Format::RemoteWrite(Version::of_content_type(header(headers, CONTENT_TYPE))?);
    Ok(Encoding { format, compression: compression(headers, &[("snappy", Compression::Snappy)])? })
}

/// OTLP reports rejected points in a successful response. Many SDKs do not read that, so a request that stores nothing fails.
async fn otlp_write(State(frontend): State<Frontend>, target: Target, request: Request) -> Response {
    let format = otlp::Encoding::of_content_type(header(request.headers(), CONTENT_TYPE));
    let compression = compression(request.headers(), &PLAIN_OR_GZIP);
    let encoding = format.clone().and_then(|format| Ok(Encoding { format: Format::Otlp(format), compression: compression? }));
    match (write(&frontend, &target.name, encoding, request).await, format) {
        (Ok(outcome), Ok(format)) if outcome.stored > 0 || outcome.rejected.is_empty() => {
            ([(CONTENT_TYPE, format.content_type())], format.response(&outcome.rejected)).into_response()
        }
        (failed, _) => response(Api::RemoteWrite, failed),
    }
}

/// A database or bucket with a dot names the table. Any other becomes a label, which keeps the series of two databases apart.
async fn influx_write(State(frontend): State<Frontend>, target: Target, request: Request) -> Response {
    let mut database = parameter(request.uri(), "db").or_else(|| parameter(request.uri(), "bucket")).map(String::from);
    let named = database.take_if(|name| {
        let name = without_retention_policy(name);
        name == target.name || (!target.is_explicit && name.contains('.'))
    });
    let table = named.as_deref().map_or(target.name.as_str(), without_retention_policy);
    let encoding = influx_encoding(&request, database, frontend.cluster().clock().now().0);
    response(Api::InfluxWrite, write(&frontend, table, encoding, request).await)
}

/// Clients of InfluxDB 2 address a database of version 1 as the bucket `database/policy`.
fn without_retention_policy(bucket: &str) -> &str {
    bucket.split_once('/').map_or(bucket, |(database, _)| database)
}

fn influx_encoding(request: &Request, database: Option<String>, now: i64) -> Result<Encoding, Error> {
    let precision = match parameter(request.uri(), "precision") {
        Some(given) => Precision::parse(&given)?,
        None if request.uri().path() == INFLUX_3_ROUTE => Precision::Auto,
        None => Precision::Nanos,
    };
    if parameter(request.uri(), "accept_partial").is_some_and(|given| given == "false") {
        return Err(Error::Malformed("accept_partial=false is not supported, because a write is not atomic: remove it".to_owned()));
    }
    let compression = compression(request.headers(), &PLAIN_OR_GZIP)?;
    Ok(Encoding { format: Format::Influx(Options { precision, now, database }), compression })
}

fn response(api: Api, outcome: Result<Outcome, Failure>) -> Response {
    match outcome.and_then(|outcome| outcome.check().map_err(Failure::from)) {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(failure) => failure.response(api),
    }
}
