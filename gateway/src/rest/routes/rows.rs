//! Row reads: point lookups and range scans. Query parameters go in, and a JSON object, a JSON page or an NDJSON stream comes
//! out.

use crate::rest::App;
use crate::rest::extract::{JSON, NDJSON, accepted, streamed};
use crate::rest::page::PageToken;
use crate::rest::problem::{ApiError, Problem};
use crate::rest::row_query::{RowParams, RowQuery};
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use cluster_client::rows::json::JsonRows;
use cluster_client::rows::merge::{Order, merged};
use common::key::KeyRange;
use common::row::{ReadSpec, Row};
use common::version::VersionMap;
use common::{Error, Result};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt};
use std::sync::Arc;

/// The page size of a request without `limit`.
const DEFAULT_PAGE_ROWS: usize = 1_000;
/// The maximum rows and bytes of a page, which is held in memory.
const MAX_PAGE_ROWS: usize = 50_000;
const MAX_PAGE_BYTES: usize = 32 << 20;

/// Read one row.
///
/// Give each key part (or `row_key`) as a parameter of the same name. `null.NAME` selects a null key part. If a key part has the
/// name of an option, the plain name means the key part and `option.NAME` means the option. Unknown and repeated parameters are
/// rejected.
#[utoipa::path(get, path = "/v1/tables/{table}/row", tag = "rows",
    params(("table", Path, description = "the table name, as `dataset.name`"),
        ("columns" = Option<String>, Query, description = "columns, families and undeclared attributes, separated by commas; default: all"),
        ("cells" = Option<bool>, Query, description = "list all cells with family, qualifier and timestamp"),
        ("cells_from" = Option<String>, Query, description = "inclusive lower bound of cell timestamps"),
        ("cells_to" = Option<String>, Query, description = "exclusive upper bound of cell timestamps")),
    responses((status = 200, body = serde_json::Value, description = "key parts, declared columns, undeclared attributes"),
        (status = 404, body = Problem), (status = 400, body = Problem)))]
pub async fn one(State(app): State<Arc<App>>, Path(name): Path<String>, RawQuery(query): RawQuery) -> Result<Response, ApiError> {
    let rows = JsonRows::new(app.cluster.find_table(&name).await?);
    rows.table().spec.check_stores_rows()?;
    let query = RowQuery::one(&rows, &RowParams::parse(rows.table(), &query.unwrap_or_default())?)?;
    let spec = ReadSpec { row_limit: 1, ..query.spec.clone() };
    let found: Vec<Vec<Row>> = app.cluster.read(rows.table(), spec, None).try_collect().await?;
    let first = found.into_iter().flatten().next();
    let Some(row) = first.map(|row| query.select(rows.table(), row)).transpose()?.flatten() else {
        return Err(Error::not_found(format!("table '{name}' has no row of this key")).into());
    };
    let mut out = String::new();
    rows.write(&row, query.shape, &mut out)?;
    Ok(([(CONTENT_TYPE, JSON)], out).into_response())
}

/// Read rows by key, key prefix and time range.
///
/// Give the leading key parts by name. `from` and `to` bound the next key part, or the event time. A time range uses the key if
/// all key parts before the time are given, and a scan otherwise. The response is a JSON page with `next_page_token`, or all rows
/// as NDJSON, depending on `Accept`.
///
/// `null.NAME` selects a null key part. If a key part has the name of an option, the plain name means the key part and
/// `option.NAME` means the option. Raw keys are percent-encoded bytes, or base64 as in `base64.row_key`. Unknown and repeated
/// parameters are rejected.
#[utoipa::path(get, path = "/v1/tables/{table}/rows", tag = "rows",
    params(("table", Path, description = "the table name, as `dataset.name`"),
        ("from" = Option<String>, Query, description = "inclusive lower bound of the time column or of the next key part"),
        ("to" = Option<String>, Query, description = "exclusive upper bound of the time column or of the next key part"),
        ("prefix" = Option<String>, Query, description = "prefix of the next key part (a string) or of the raw key"),
        ("columns" = Option<String>, Query, description = "columns, families and undeclared attributes, separated by commas; default: all"),
        ("order" = Option<String>, Query, description = "`asc` or `desc` by the first key part that is not given; default: the key's own order"),
        ("limit" = Option<usize>, Query, description = "maximum rows per page (default 1000; a page ends at 50,000 rows or 32 MiB) or per stream (default: all)"),
        ("page_token" = Option<String>, Query, description = "`next_page_token` of the previous page; all pages are read at the same version"),
        ("cells" = Option<bool>, Query, description = "list all cells with family, qualifier and timestamp"),
        ("cells_from" = Option<String>, Query, description = "inclusive lower bound of cell timestamps"),
        ("cells_to" = Option<String>, Query, description = "exclusive upper bound of cell timestamps")),
    responses((status = 200, description = "`{rows, next_page_token}`, or one row per line", body = serde_json::Value, content_type = "application/json"),
        (status = 400, body = Problem), (status = 404, body = Problem), (status = 410, body = Problem, description = "the version of the page token is no longer available")))]
pub async fn range(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let rows = JsonRows::new(app.cluster.find_table(&name).await?);
    rows.table().spec.check_stores_rows()?;
    let params = RowParams::parse(rows.table(), &query.unwrap_or_default())?;
    let query = RowQuery::parse(&rows, &params)?;
    let reading = RangeRead::begin(app, rows, query, &params).await?;
    match accepted(&headers, &[JSON, NDJSON])? {
        NDJSON => streamed(NDJSON, reading.lines()).await,
        _ => reading.page(&params).await,
    }
}

/// A range read at a fixed table version.
struct RangeRead {
    app: Arc<App>,
    rows: JsonRows,
    query: RowQuery,
    version: VersionMap,
}

impl RangeRead {
    async fn begin(app: Arc<App>, rows: JsonRows, mut query: RowQuery, params: &RowParams) -> Result<Self> {
        let version = match &query.page_token {
            None => app.cluster.snapshot_in(rows.table(), &query.spec.ranges).await?,
            Some(text) => {
                let token = PageToken::decode(text, rows.table().id, params.selection())?;
                query.spec.ranges = behind(&query.spec, &token.after, rows.table().key_schema().bucket_bytes());
                token.version
            }
        };
        Ok(Self { app, rows, query, version })
    }

    /// The rows that pass; at most `limit` are read where none can be left out.
    fn read(&self, limit: Option<usize>) -> BoxStream<'static, Result<Vec<Row>>> {
        let pushed = limit.filter(|_| !self.query.filters()).map_or(0, |n| n as u64);
        let (table, spec) = (self.rows.table(), &self.query.spec);
        // Each bucket of a salt is in order by itself.
        let order = Order { skip: table.key_schema().bucket_bytes(), reverse: spec.reverse };
        let read = |ranges: &[KeyRange]| {
            let spec = ReadSpec { ranges: ranges.to_vec(), row_limit: pushed, ..spec.clone() };
            self.app.cluster.read(table, spec, Some(self.version.clone()))
        };
        merged(spec.ranges.chunk_by(|a, b| a.start.get(..order.skip) == b.start.get(..order.skip)).map(read).collect(), order)
    }

    async fn page(self, params: &RowParams) -> Result<Response, ApiError> {
        let limit = self.query.limit.unwrap_or(DEFAULT_PAGE_ROWS).min(MAX_PAGE_ROWS);
        // One more tells whether there is a next page.
        let mut stream = self.read(Some(limit + 1));
        let (mut out, mut count, mut last, mut more) = (String::from("{\"rows\":["), 0, None, false);
        'rows: while let Some(rows) = stream.try_next().await? {
            for row in rows {
                let Some(row) = self.query.select(self.rows.table(), row)? else { continue };
                if count == limit || out.len() > MAX_PAGE_BYTES {
                    more = true;
                    break 'rows;
                }
                if count > 0 {
                    out.push(',');
                }
                self.rows.write(&row, self.query.shape, &mut out)?;
                (count, last) = (count + 1, Some(row.key));
            }
        }
        out.push_str("],\"next_page_token\":");
        match last.filter(|_| more) {
            Some(key) => {
                let token = PageToken::new(self.rows.table().id, params.selection(), self.version, key).encode()?;
                out.push_str(&format!("\"{token}\"}}"));
            }
            None => out.push_str("null}"),
        }
        Ok(([(CONTENT_TYPE, JSON)], out).into_response())
    }

    fn lines(self) -> impl Stream<Item = Result<Bytes>> + Send + 'static {
        let mut left = self.query.limit.unwrap_or(usize::MAX);
        let stream = self.read(self.query.limit);
        let text = move |rows: Vec<Row>| {
            let mut out = String::new();
            for row in rows {
                if left > 0
                    && let Some(row) = self.query.select(self.rows.table(), row)?
                {
                    self.rows.write(&row, self.query.shape, &mut out)?;
                    out.push('\n');
                    left -= 1;
                }
            }
            Ok((Bytes::from(out), left > 0))
        };
        until_done(stream, text)
    }
}

/// Maps a stream, and ends it after the piece that says so.
fn until_done(
    rows: BoxStream<'static, Result<Vec<Row>>>,
    mut text: impl FnMut(Vec<Row>) -> Result<(Bytes, bool)> + Send + 'static,
) -> impl Stream<Item = Result<Bytes>> + Send + 'static {
    let mut done = false;
    let pieces = rows.map(move |rows| rows.and_then(&mut text));
    pieces
        .take_while(move |piece| {
            let go_on = !done;
            done = !matches!(piece, Ok((_, true)));
            std::future::ready(go_on)
        })
        .map_ok(|(bytes, _)| bytes)
}

/// What of a read's ranges comes after a key, in its order; the first `skip` bytes of keys do not count.
fn behind(spec: &ReadSpec, key: &[u8], skip: usize) -> Vec<KeyRange> {
    let rest = |range: &KeyRange| {
        let key = [range.start.get(..skip)?, key.get(skip..)?].concat();
        range.intersect(&match spec.reverse {
            true => KeyRange::new(Bytes::new(), Some(key.into())),
            false => KeyRange { start: KeyRange::single(&key).end.unwrap_or_default(), end: None },
        })
    };
    spec.ranges.iter().filter_map(rest).collect()
}
