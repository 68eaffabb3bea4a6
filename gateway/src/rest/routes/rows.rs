//! Row reads: point lookups and range scans. Query parameters go in, and a JSON object, a JSON page or an NDJSON stream comes
//! out.

use crate::rest::App;
use crate::rest::authorized::{self, TableReader};
use crate::rest::consistency;
use crate::rest::extract::{JSON, NDJSON, accepted, streamed};
use crate::rest::page::PageToken;
use crate::rest::problem::{ApiError, Problem};
use crate::rest::row_query::{RowParams, RowQuery, key_spec};
use access_policy::{PolicyKey, TableAccess};
use axum::body::Body;
use axum::extract::{Path, RawQuery, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use bytes::Bytes;
use cluster_client::CutRead;
use cluster_client::PastVersion;
use cluster_client::rows::json::{JsonRows, Shape};
use cluster_client::rows::merge::{Order, merged};
use cluster_client::rows::values::write_string;
use common::key::KeyRange;
use common::row::packed::PackedRows;
use common::row::{ReadSpec, Row};
use common::version::VersionMap;
use common::{Error, Result};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt};
use protocol::catalog::history::History;
use protocol::rpc::local_read::RowBatch;
use std::sync::Arc;

/// The page size of a request without `limit`.
const DEFAULT_PAGE_ROWS: usize = 1_000;
/// The maximum rows and bytes of a page, which is held in memory.
const MAX_PAGE_ROWS: usize = 50_000;
const MAX_PAGE_BYTES: usize = 32 << 20;
/// The most stored bytes of a page that is read in one call.
const MAX_SMALL_PAGE_BYTES: usize = 2 << 20;
/// An estimate of the bytes that JSON adds to a stored value.
const MEMBER_BYTES: usize = 24;

/// Read one row.
///
/// Give each key part (or `row_key`) as a parameter of the same name. `null.NAME` selects a null key part. If a key part has the
/// name of an option, the plain name means the key part and `option.NAME` means the option. Unknown and repeated parameters are
/// rejected.
#[utoipa::path(get, path = "/v1/tables/{table}/row", tag = "rows",
    params(("table", Path, description = "the table name, as `dataset.name`"),
        ("columns" = Option<String>, Query, description = "columns, families and undeclared attributes, separated by commas; default: all"),
        ("as_of" = Option<String>, Query, description = "an RFC 3339 time in the table's history; default: now"),
        ("cells" = Option<bool>, Query, description = "list all cells with family, qualifier and timestamp"),
        ("cells_from" = Option<String>, Query, description = "inclusive lower bound of cell timestamps"),
        ("cells_to" = Option<String>, Query, description = "exclusive upper bound of cell timestamps")),
    responses((status = 200, body = serde_json::Value, description = "key parts, declared columns, undeclared attributes"),
        (status = 404, body = Problem), (status = 400, body = Problem)))]
pub async fn one(State(app): State<Arc<App>>, Path(name): Path<String>, RawQuery(query): RawQuery) -> Result<Response, ApiError> {
    read_one(&consistency::reader(&app), &name, &query.unwrap_or_default()).await
}

/// [`one`] without extractors.
pub async fn read_one(app: &App, name: &str, query: &str) -> Result<Response, ApiError> {
    let reader = TableReader::open(app, name).await?;
    let rows = &reader.rows;
    let query = RowQuery::one(rows, &RowParams::with_inferred_key(rows.table(), &reader.inferred_key(app), query)?)?;
    reader.audit(&query.spec.columns);
    let cut = cut_of(app, &reader, &query, true).await?;
    let spec = || ReadSpec { row_limit: 1, ..query.spec.clone() };
    // One row is never too large.
    let at = cut.versions.get(&rows.table().id).cloned();
    let small =
        if reader.restriction().is_none() && at.is_none() { app.cluster.read_small(rows.table(), spec(), usize::MAX).await? } else { None };
    let first = match small {
        Some(found) => found.rows.into_iter().next(),
        None => reader.read(app, spec(), at).try_next().await?.into_iter().flatten().next(),
    };
    let row = first.map(|row| query.select(rows.table(), row)).transpose()?.flatten();
    Ok(consistency::with_cut(row_response(rows, row, query.shape, &cut), &cut))
}

/// [`one`] for a key without options. The caller has checked that the request may read the whole table.
pub async fn read_key(app: &App, rows: &JsonRows, key: KeyRange) -> Result<Response, ApiError> {
    let table = rows.table();
    let cut = consistency::newest(app, table, &|name| authorized::caller(app).sees(name));
    let row = match app.cluster.read_small(table, key_spec(table, key.clone()), usize::MAX).await? {
        Some(found) => found.rows.into_iter().next(),
        None => app.cluster.read(table, key_spec(table, key), None).try_next().await?.into_iter().flatten().next(),
    };
    Ok(consistency::with_cut(row_response(rows, row, Shape::Values, &cut), &cut))
}

fn row_response(rows: &JsonRows, row: Option<Row>, shape: Shape, cut: &CutRead) -> Result<Response, ApiError> {
    let caveat = || cut.warnings.first().map(|warning| format!(", but {warning}")).unwrap_or_default();
    let row = row.ok_or_else(|| Error::not_found(format!("table '{}' has no row of this key{}", rows.table().name, caveat())))?;
    let mut out = String::with_capacity(text_bytes(&row));
    rows.write(&row, shape, &mut out)?;
    Ok(json_response(out))
}

/// Only the first page of a read of the present has a cut.
async fn cut_of(app: &App, reader: &TableReader, query: &RowQuery, is_one_row: bool) -> Result<CutRead> {
    let table = reader.rows.table();
    match query.as_of {
        Some(time) => {
            let past = reader.version_at(app, time).await?;
            let warnings = if is_one_row { Vec::from_iter(past.gap()) } else { PastVersion::warnings(std::slice::from_ref(&past)) };
            Ok(CutRead { versions: [(table.id, past.version)].into(), warnings, ..CutRead::default() })
        }
        None if query.page_token.is_some() => Ok(CutRead::default()),
        None => consistency::read_cut(app, std::slice::from_ref(table)).await,
    }
}

/// An estimate of the size of a row as JSON.
fn text_bytes(row: &Row) -> usize {
    row.bytes() + MEMBER_BYTES * (row.cells.len() + 2)
}

fn json_response(text: impl Into<Body>) -> Response {
    let mut response = Response::new(text.into());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(JSON));
    response
}

/// Read rows by key, key prefix and time range.
///
/// Give the leading key parts by name. `from` and `to` bound the next key part, or the event time. A time range uses the key if
/// all key parts before the time are given, and a scan otherwise. The response is a JSON page with `next_page_token`, or all rows
/// as NDJSON, depending on `Accept`.
///
/// `where.NAME=value` keeps the rows with that value in a declared column or a key part. It uses a secondary index if there is one,
/// and a scan otherwise.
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
        ("as_of" = Option<String>, Query, description = "an RFC 3339 time in the table's history; default: now"),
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
    read_range(&consistency::reader(&app), &name, &query.unwrap_or_default(), &headers).await
}

/// [`range`] without extractors.
pub async fn read_range(app: &Arc<App>, name: &str, query: &str, headers: &HeaderMap) -> Result<Response, ApiError> {
    let reader = TableReader::open(app, name).await?;
    let rows = &reader.rows;
    let params = RowParams::with_inferred_key(rows.table(), &reader.inferred_key(app), query)?;
    let query = RowQuery::parse(rows, &params)?;
    reader.audit(&query.spec.columns);
    let is_stream = accepted(headers, &[JSON, NDJSON])? == NDJSON;
    let cut = cut_of(app, &reader, &query, false).await?;
    let at = cut.versions.get(&rows.table().id).cloned();
    if !is_stream
        && at.is_none()
        && reader.restriction().is_none()
        && let Some(page) = small_page(app, rows, &query, &params).await?
    {
        return Ok(consistency::with_cut(page, &cut));
    }
    // Boxed, so that small pages do not carry this future.
    Ok(consistency::with_cut(Box::pin(stream_range(app.clone(), reader, query, params, at, is_stream)).await?, &cut))
}

async fn stream_range(
    app: Arc<App>,
    reader: TableReader,
    query: RowQuery,
    params: RowParams,
    at: Option<VersionMap>,
    is_stream: bool,
) -> Result<Response, ApiError> {
    let reading = RangeRead::begin(app, reader, query, &params, at).await?;
    if is_stream { streamed(NDJSON, reading.lines()).await } else { Ok(reading.page(&params).await?) }
}

/// A first page that one call to one tablet fills. That call also reports the version, so no snapshot is taken before it.
async fn small_page(app: &App, rows: &JsonRows, query: &RowQuery, params: &RowParams) -> Result<Option<Response>> {
    let mut page = Page::new(rows, query);
    if query.page_token.is_some() || query.as_of.is_some() || query.filters() || page.limit > DEFAULT_PAGE_ROWS {
        return Ok(None);
    }
    let spec = ReadSpec { row_limit: page.limit as u64 + 1, ..query.spec.clone() };
    let version = if query.returns_read_values() && !rows.table().key.is_empty() {
        let Some(found) = app.cluster.read_small_values(rows.table(), spec, MAX_SMALL_PAGE_BYTES).await? else { return Ok(None) };
        for batch in found.rows {
            match batch {
                RowBatch::Cells(rows) => page.extend(rows)?,
                RowBatch::Packed(rows) => page.extend_packed(&rows)?,
            }
        }
        found.version
    } else {
        let Some(found) = app.cluster.read_small(rows.table(), spec, MAX_SMALL_PAGE_BYTES).await? else { return Ok(None) };
        page.extend(found.rows)?;
        found.version
    };
    match version {
        None if page.is_full => Ok(None),
        version => {
            page.finish(params, || History::of(&app.cluster.catalog(), rows.table().id), version.unwrap_or_default(), None).map(Some)
        }
    }
}

/// A JSON page that is being written.
struct Page<'a> {
    rows: &'a JsonRows,
    query: &'a RowQuery,
    limit: usize,
    out: Vec<u8>,
    count: usize,
    last_key: Bytes,
    /// Whether a row was left for the next page.
    is_full: bool,
}

impl<'a> Page<'a> {
    fn new(rows: &'a JsonRows, query: &'a RowQuery) -> Self {
        let limit = query.limit.unwrap_or(DEFAULT_PAGE_ROWS).min(MAX_PAGE_ROWS);
        Self { rows, query, limit, out: Vec::from("{\"rows\":["), count: 0, last_key: Bytes::new(), is_full: false }
    }

    /// Writes rows until the page is full.
    fn extend(&mut self, rows: Vec<Row>) -> Result<()> {
        self.out.reserve(rows.iter().map(text_bytes).sum());
        let mut text = String::new();
        for row in rows {
            let Some(row) = self.query.select(self.rows.table(), row)? else { continue };
            if !self.begin_row() {
                break;
            }
            text.clear();
            self.rows.write(&row, self.query.shape, &mut text)?;
            self.out.extend_from_slice(text.as_bytes());
            self.last_key = row.key;
        }
        Ok(())
    }

    /// [`Self::extend`] for a query that [returns the values as read](RowQuery::returns_read_values).
    fn extend_packed(&mut self, rows: &PackedRows) -> Result<()> {
        self.out.reserve(rows.payload() + MEMBER_BYTES * (rows.mutation_count() + 2 * rows.len()));
        let (writer, before) = (self.rows.packed_writer(rows)?, self.count);
        for row in rows.iter() {
            if !self.begin_row() {
                break;
            }
            writer.write(&row, &mut self.out)?;
        }
        if self.count > before {
            self.last_key = rows.key(self.count - before - 1);
        }
        Ok(())
    }

    /// Counts a row and writes its separator. Returns false if the page is full.
    fn begin_row(&mut self) -> bool {
        self.is_full = self.count == self.limit || self.out.len() > MAX_PAGE_BYTES;
        if self.is_full {
            return false;
        }
        if self.count > 0 {
            self.out.push(b',');
        }
        self.count += 1;
        true
    }

    /// The response. The next page, if there is one, is read at `version`.
    fn finish(
        mut self,
        params: &RowParams,
        history: impl FnOnce() -> History,
        version: VersionMap,
        key: Option<&PolicyKey>,
    ) -> Result<Response> {
        let mut end = String::from("],\"next_page_token\":");
        if self.is_full {
            write_string(
                &PageToken::new(self.rows.table().id, history(), params.selection(), version, self.last_key).encode(key)?,
                &mut end,
            );
        } else {
            end.push_str("null");
        }
        end.push('}');
        self.out.extend_from_slice(end.as_bytes());
        Ok(json_response(self.out))
    }
}

/// A range read at a fixed table version.
struct RangeRead {
    app: Arc<App>,
    reader: TableReader,
    query: RowQuery,
    version: VersionMap,
    /// The catalog from before `version` was fixed.
    catalog: Arc<protocol::catalog::Catalog>,
}

impl RangeRead {
    async fn begin(app: Arc<App>, reader: TableReader, mut query: RowQuery, params: &RowParams, at: Option<VersionMap>) -> Result<Self> {
        let (rows, key) = (&reader.rows, reader.restriction().map(TableAccess::key));
        let catalog = app.cluster.catalog();
        let version = match (&query.page_token, at) {
            (None, Some(version)) => version,
            (None, None) => app.cluster.snapshot_in(rows.table(), &query.spec.ranges).await?,
            (Some(text), _) => {
                let token = PageToken::decode(text, rows.table().id, params.selection(), key)?;
                token.check_history(&catalog)?;
                query.spec.ranges = behind(&query.spec, &token.after, rows.table().key_schema().bucket_bytes());
                token.version
            }
        };
        if !query.values.is_empty() {
            let is_clear = |name: &str| reader.restriction().is_none_or(|access| access.is_clear(name));
            let ranges = std::mem::take(&mut query.spec.ranges);
            query.spec.ranges = query.values.narrow(&app.cluster, rows.table(), &version, ranges, is_clear).await;
        }
        Ok(Self { app, reader, query, version, catalog })
    }

    /// The rows that pass; at most `limit` are read where none can be left out.
    fn read(&self, limit: Option<usize>) -> BoxStream<'static, Result<Vec<Row>>> {
        let pushed = limit.filter(|_| !self.query.filters()).map_or(0, |n| n as u64);
        let (table, spec) = (self.reader.rows.table(), &self.query.spec);
        // Each bucket of a salt is in order by itself.
        let order = Order { skip: table.key_schema().bucket_bytes(), reverse: spec.reverse };
        let read = |ranges: &[KeyRange]| {
            let spec = ReadSpec { ranges: ranges.to_vec(), row_limit: pushed, ..spec.clone() };
            self.reader.read(&self.app, spec, Some(self.version.clone()))
        };
        merged(spec.ranges.chunk_by(|a, b| a.start.get(..order.skip) == b.start.get(..order.skip)).map(read).collect(), order)
    }

    async fn page(self, params: &RowParams) -> Result<Response> {
        let mut page = Page::new(&self.reader.rows, &self.query);
        // One more tells whether there is a next page.
        let mut stream = self.read(Some(page.limit + 1));
        while !page.is_full
            && let Some(rows) = stream.try_next().await?
        {
            page.extend(rows)?;
        }
        let history = || History::of(&self.catalog, self.reader.rows.table().id);
        page.finish(params, history, self.version.clone(), self.reader.restriction().map(TableAccess::key))
    }

    fn lines(self) -> impl Stream<Item = Result<Bytes>> + Send + 'static {
        let mut left = self.query.limit.unwrap_or(usize::MAX);
        let stream = self.read(self.query.limit);
        let text = move |rows: Vec<Row>| {
            let mut out = String::new();
            for row in rows {
                if left > 0
                    && let Some(row) = self.query.select(self.reader.rows.table(), row)?
                {
                    self.reader.rows.write(&row, self.query.shape, &mut out)?;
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
