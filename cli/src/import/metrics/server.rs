//! Reads a Prometheus server by remote read: day by day, and within a day metric by metric, so each series comes in time order.
//!
//! The time span of a read adapts to its metric, which bounds the memory of both sides. All times are in milliseconds.

use super::options::MetricsArgs;
use super::retry::{retried, status, warn};
use super::sink::Sink;
use crate::client::{ErrorResponse, trusting};
use anyhow::{Context, Result};
use reqwest::header::{CONTENT_ENCODING, CONTENT_TYPE};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use series_model::{Matcher, NAME_LABEL};
use series_wire::client::{read_request, read_response};
use series_wire::{Compression, Metadata};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeInclusive;
use std::time::Duration;

const DAY: i64 = 86_400_000;
/// The spans of reads. Each divides the next, so reads stay aligned to hours and days.
const SPANS: [i64; 6] = [10_000, 60_000, 600_000, 3_600_000, DAY / 4, DAY];
const FIRST_LEVEL: usize = 3;
/// A response below the first size lengthens the span, and one above the second is read again in shorter spans.
const SMALL_RESPONSE_BYTES: usize = 4 << 20;
const MAX_RESPONSE_BYTES: usize = 48 << 20;

#[derive(Deserialize)]
struct ApiResponse<T> {
    /// Tells the API from other JSON.
    #[serde(rename = "status")]
    _status: String,
    data: Option<T>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Description {
    r#type: String,
    help: String,
    unit: String,
}

pub(super) struct Server<'a> {
    args: &'a MetricsArgs,
    http: reqwest::Client,
    base: Url,
    token: Option<String>,
    /// The last time to copy.
    last: i64,
}

impl<'a> Server<'a> {
    /// Fails unless the server answers the query API.
    pub(super) async fn open(url: &str, args: &'a MetricsArgs) -> Result<Self> {
        let base = Url::parse(url).context("a source is not a valid URL: write http://host:9090")?;
        let http = trusting(reqwest::Client::builder())?.connect_timeout(Duration::from_secs(10)).read_timeout(Duration::from_secs(300));
        let token = args.source_token_file.as_ref().map(std::fs::read_to_string).transpose().context("cannot read --source-token-file")?;
        let last = args.end.map_or_else(|| chrono::Utc::now().timestamp_millis(), |end| end - 1);
        let server = Self { args, http: http.build()?, base, token, last };
        let answer = server.names(last..=last).await;
        answer.with_context(|| format!("cannot list the metrics of {}", server.base.origin().ascii_serialization()))?;
        Ok(server)
    }

    pub(super) async fn copy(&self, sink: &mut Sink<'_>) -> Result<()> {
        let (first, resumed) = ((*self.args.times().start()).max(0), sink.position.next.clone());
        let (mut from, mut levels) = (resumed.as_ref().map_or(first, |(_, time)| first.max(time - time % DAY)), HashMap::new());
        while from <= self.last {
            let last = self.last.min(end_of(from, DAY));
            let names = retried(|| self.names(from..=last)).await?;
            for name in &names {
                let start = match resumed.as_ref().filter(|(_, time)| *time >= from) {
                    Some((metric, _)) if name < metric => continue,
                    Some((metric, time)) if name == metric => *time,
                    _ => from,
                };
                self.copy_metric(name, start..=last, levels.entry(name.clone()).or_insert(FIRST_LEVEL), sink).await?;
            }
            from = if names.is_empty() { self.next_day_with_samples(last + 1).await? } else { last + 1 };
        }
        if let Err(error) = self.copy_metadata(sink).await {
            warn(&format!("the metadata of the metrics is not imported: {error:#}"));
        }
        Ok(())
    }

    /// Bisects the days that begin at `from` or later. The result is after the last time if none has samples.
    async fn next_day_with_samples(&self, from: i64) -> Result<i64> {
        let (mut low, mut high) = ((from + DAY - 1) / DAY, self.last / DAY + 1);
        while low < high {
            let middle = low.midpoint(high);
            if retried(|| self.names(low * DAY..=end_of(middle * DAY, DAY))).await?.is_empty() {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low * DAY)
    }

    /// `level` is the metric's position in [`SPANS`].
    async fn copy_metric(&self, name: &str, times: RangeInclusive<i64>, level: &mut usize, sink: &mut Sink<'_>) -> Result<()> {
        let (mut from, mut max_level) = (*times.start(), SPANS.len() - 1);
        while from <= *times.end() {
            sink.position.next = Some((name.to_owned(), from));
            sink.flush_if_due().await?;
            let last = end_of(from, SPANS[*level]).min(*times.end());
            let response = match self.read(name, from..=last).await {
                // Prometheus answers 400 above its limit on samples.
                Err(error) if *level > 0 && status(&error).is_some_and(|status| matches!(status.as_u16(), 400 | 413 | 422)) => {
                    (*level, max_level) = (*level - 1, *level - 1);
                    continue;
                }
                response => response.with_context(|| format!("cannot read the metric {name:?}"))?,
            };
            for series in read_response(&response)? {
                sink.request.add_series(series);
                sink.flush_if_due().await?;
            }
            (from, *level) = (last + 1, max_level.min(*level + usize::from(response.len() < SMALL_RESPONSE_BYTES)));
        }
        Ok(())
    }

    async fn read(&self, name: &str, times: RangeInclusive<i64>) -> Result<Vec<u8>> {
        let body = read_request(&[&[Matcher::equal(NAME_LABEL, name)], self.args.matchers()].concat(), times)?;
        let request = || {
            let request = self.request(Method::POST, "read").header("x-prometheus-remote-read-version", "0.1.0");
            fetch(request.header(CONTENT_TYPE, "application/x-protobuf").header(CONTENT_ENCODING, "snappy").body(body.clone()))
        };
        match Compression::Snappy.decode(&retried(request).await?, MAX_RESPONSE_BYTES, |plain| Ok(plain.to_vec())) {
            Err(series_wire::Error::TooLarge(_)) => Err(too_large()),
            decoded => decoded.context("the server does not answer as Prometheus's remote read does"),
        }
    }

    async fn copy_metadata(&self, sink: &mut Sink<'_>) -> Result<()> {
        let families: BTreeMap<String, Vec<Description>> = data(self.request(Method::GET, "metadata")).await?;
        for (name, variants) in &families {
            for Description { r#type: kind, help, unit } in variants {
                sink.request.add_metadata(&Metadata { name, kind, help, unit });
            }
        }
        Ok(())
    }

    /// A superset of the selected metrics that have samples at these times.
    async fn names(&self, times: RangeInclusive<i64>) -> Result<BTreeSet<String>> {
        let mut query = vec![("start", (times.start() / 1000).to_string()), ("end", (times.end() / 1000 + 1).to_string())];
        query.extend(self.args.selector.as_ref().map(|selector| ("match[]", selector.text.clone())));
        data(self.request(Method::GET, "label/__name__/values").query(&query)).await
    }

    fn request(&self, method: Method, route: &str) -> RequestBuilder {
        let mut url = self.base.clone();
        url.set_path(&format!("{}/api/v1/{route}", self.base.path().trim_end_matches('/')));
        self.token.iter().fold(self.http.request(method, url), |request, token| request.bearer_auth(token.trim()))
    }
}

/// The last time of the aligned span that contains `time`.
fn end_of(time: i64, span: i64) -> i64 {
    time - time % span + span - 1
}

async fn data<T: DeserializeOwned + Default>(request: RequestBuilder) -> Result<T> {
    let response = serde_json::from_slice::<ApiResponse<T>>(&fetch(request).await?);
    Ok(response.context("the response is not that of Prometheus's API: give the server's base URL")?.data.unwrap_or_default())
}

async fn fetch(request: RequestBuilder) -> Result<Vec<u8>> {
    let (mut response, mut body) = (request.send().await?, Vec::new());
    while let Some(piece) = response.chunk().await? {
        if body.len() + piece.len() > MAX_RESPONSE_BYTES {
            return Err(too_large());
        }
        body.extend(piece);
    }
    let status = response.status();
    if status.is_success() {
        return Ok(body);
    }
    let text = String::from_utf8_lossy(&body[..body.len().min(200)]);
    let advice = match status {
        StatusCode::UNAUTHORIZED => " (pass --source-token-file, or put a user and password in its URL)",
        StatusCode::NOT_FOUND => " (give its base URL, such as http://prometheus:9090)",
        _ => "",
    };
    Err(failure(status, format!("the source answered {status} on {}{advice}: {}", response.url().path(), text.trim())))
}

fn too_large() -> anyhow::Error {
    failure(StatusCode::PAYLOAD_TOO_LARGE, format!("a response exceeds {MAX_RESPONSE_BYTES} bytes: import in parts with --match"))
}

fn failure(status: StatusCode, message: String) -> anyhow::Error {
    ErrorResponse { status, message, reason: None, retry_after: None }.into()
}
