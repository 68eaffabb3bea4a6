//! Streaming ingest: a body of rows goes in, and is written in pipelined batches with backpressure.
//!
//! The response counts the stored rows and reports invalid lines. This module also opens and closes bulk ingests.
//!
//! Uncompressed NDJSON is parsed line by line on the request's task. `format` recognises other bodies, and `convert` reads them.
//! `batch` collects the rows of both. The rest of a large body that `convert` reads is columnar, and `converted` stores it through `load`.
//! `packed` and `columnar` take rows that `stele ingest` has encoded. `event_times` counts the rows with a doubtful time.

mod batch;
mod columnar;
mod convert;
mod converted;
mod event_times;
mod format;
pub(crate) mod load;
pub(crate) mod packed;
pub(crate) mod turn;

use crate::admission::{MinThroughput, Upload, WritePermit, offload, truncate_middle};
use crate::metrics::IngestCounters;
use crate::rest::App;
use crate::rest::extract::Params;
use crate::rest::lines::{LONG_LINE_BYTES, Line, Lines};
use crate::rest::problem::{ApiError, MAX_ROW_DETAIL_BYTES, Problem, no_content};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use batch::Batch;
use bytes::Bytes;
use cluster_client::rows::json::{JsonRows, WriteMode};
use cluster_client::{Loaded, is_row_rejection};
use common::row::{Committed, RowMutation};
use common::time::Micros;
use common::{Error, Result, limits};
use convert::Conversion;
use format::BodyFormat;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use load::PendingLoad;
use protocol::rpc::master::{Command, INGEST_TTL};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use utoipa::ToSchema;

/// The maximum number of batches that one request writes concurrently.
const MAX_IN_FLIGHT_BATCHES: usize = 4;
/// A request keeps its parse slot while waiting for its body only if the body pauses for at most 5 ms and arrives at 10 MB/s.
const PARSE_SLOT_MIN_THROUGHPUT: MinThroughput = MinThroughput::new(Duration::from_millis(5), 10e6);
/// The maximum number of failed lines that a response lists.
const MAX_REPORTED_ERRORS: usize = 100;

/// The result of an ingest.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Ingested {
    /// The number of rows stored durably.
    pub rows: u64,
    /// The number of lines that were not stored.
    pub failed: u64,
    /// The errors of the first 100 failed lines.
    #[serde(default)]
    #[schema(required = true)]
    pub errors: Vec<LineError>,
    /// The number of rows whose event time is more than 10 minutes in the future. Such rows advance no watermark, and no window
    /// runs early.
    #[serde(default)]
    #[schema(required = true)]
    pub ahead: u64,
    /// The number of rows that are older than the retention of the table, or of one of its families. Absent if there are none.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub expired: u64,
    /// The size of the request body, in bytes.
    #[serde(default)]
    #[schema(required = true)]
    pub bytes: u64,
    /// What the client may not expect, such as a detected unit of time, or rows that lifetime totals ignore. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// The error of a line that was not stored.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct LineError {
    /// The line number, starting at 1.
    pub line: u64,
    /// The problem and how to fix it.
    pub error: String,
}

/// Ingest rows as NDJSON, a JSON array, CSV, TSV or an Arrow stream.
///
/// `Content-Type` or `format` selects CSV, TSV and Arrow. The body may have `Content-Encoding: gzip` or `zstd`. Uncompressed NDJSON
/// without read options must have values in their canonical form. Other bodies are read as `stele ingest` reads files. If the rest
/// of a body is unreadable, as after an unclosed quote, the status is 400 and `detail` says how many rows are stored.
///
/// The body is streamed, and is read as fast as rows are stored. Invalid lines are reported, and all other lines are stored. The
/// status is 200 if all rows were stored, and 207 if some lines are invalid. If the cluster cannot accept rows, the response is a
/// problem document (429 or 503). Some rows may then be stored already, and it is safe to send all of them again.
///
/// `ingest` names a bulk ingest, which stays open until 10 s after the request or until it is closed. Windowed derived tables
/// that read this table wait while it is open. If `complete_until` is given and the table has no watermark yet, they wait until
/// it has one.
///
/// An existing row keeps the columns that a line omits or sets to null. With `mode=replace`, they become null.
#[utoipa::path(post, path = "/v1/tables/{table}/ingest", tag = "rows",
    params(("table", Path, description = "the table name, as `dataset.name`"), ("ingest" = Option<String>, Query, description = "the name of a bulk ingest to keep open"),
        ("complete_until" = Option<String>, Query, description = "if all rows are stored, set the table's watermark to this time"),
        ("mode" = Option<String>, Query, description = "`merge` (default), or `replace` to make each line the whole row"),
        ("format" = Option<String>, Query, description = "`ndjson`, `json`, `csv`, `tsv`, `copy` or `arrow`; default: by `Content-Type`"),
        ("encoding" = Option<String>, Query, description = "the text encoding, such as `windows-1252`"),
        ("separator" = Option<String>, Query, description = "the CSV field separator: one character, or `tab`"),
        ("escape" = Option<String>, Query, description = "how a quoted CSV field contains a quote: `double`, `backslash` or `none`"),
        ("skip" = Option<u64>, Query, description = "the number of lines above the CSV header"),
        ("header" = Option<String>, Query, description = "the column names of CSV without a header, separated by commas"),
        ("null" = Option<Vec<String>>, Query, description = "an unquoted CSV value that means null; may be repeated"),
        ("quoted_nulls" = Option<bool>, Query, description = "whether quoted values in text columns can mean null too"),
        ("trim" = Option<bool>, Query, description = "remove the spaces around CSV text"),
        ("decimal" = Option<String>, Query, description = "the decimal separator: `point` or `comma`"),
        ("date_order" = Option<String>, Query, description = "the order in dates such as 01/02/2026: `dmy`, `mdy` or `ymd`"),
        ("epoch_unit" = Option<String>, Query, description = "the unit of numeric times: `s`, `ms`, `us`, `ns` or `excel`"),
        ("time_zone" = Option<String>, Query, description = "the time zone of times without an offset; default: UTC"),
        ("round" = Option<bool>, Query, description = "round values to the scale of their decimal column")),
    request_body(content((String = "application/x-ndjson"), (String = "text/csv"), (String = "text/tab-separated-values"),
        (String = "application/vnd.apache.arrow.stream"))),
    responses((status = 200, body = Ingested), (status = 207, body = Ingested, description = "some lines are invalid"),
        (status = 400, body = Problem), (status = 404, body = Problem), (status = 409, body = Problem), (status = 429, body = Problem)))]
pub async fn ingest(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    params: Params,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let mode = params.get("mode").map_or(Ok(WriteMode::Merge), WriteMode::parse)?;
    let rows = Arc::new(JsonRows::new(app.cluster.find_writable(&name).await?).with_mode(mode)?);
    let format = BodyFormat::of(&params, &headers)?;
    let until = params.get("complete_until").map(Micros::parse).transpose().map_err(|e| Error::invalid(format!("complete_until: {e}")))?;
    // Without a watermark a table counts as complete up to now: readers wait until it has this one.
    let first = until.is_some() && !app.cluster.catalog().watermarks.contains_key(&rows.table().id);
    let own = (first && params.get("ingest").is_none()).then(|| format!("complete-until-{:032x}", rand::random::<u128>()));
    let held = match params.get("ingest").or(own.as_deref()) {
        Some(id) => Some(hold(app.clone(), name.clone(), id.to_owned()).await?),
        None => None,
    };
    let done = Ingest::new(&app, &rows, body).run(format).await?;
    if let Some(at) = until.filter(|_| done.failed == 0) {
        app.cluster.submit(Command::SetWatermark { name, at }).await?;
    }
    drop(held);
    if let Some(ingest) = own
        && let Err(e) = app.cluster.submit(Command::CloseIngest { ingest }).await
    {
        tracing::debug!(error = %e, "a bulk ingest could not be closed; it will expire");
    }
    let status = if done.failed == 0 { StatusCode::OK } else { StatusCode::MULTI_STATUS };
    Ok((status, axum::Json(done)).into_response())
}

/// Ingests the body of another protocol. `options` are the read options of [`ingest`].
pub(crate) async fn ingest_body(app: &App, rows: JsonRows, options: &[(&str, &str)], body: Body) -> Result<Ingested> {
    let params = Params(options.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect());
    let format = BodyFormat::of(&params, &HeaderMap::new())?;
    Ingest::new(app, &Arc::new(rows), body).run(format).await
}

/// Open a bulk ingest, or keep it open for another 10 s.
///
/// Windowed derived tables that read this table wait while a bulk ingest is open.
#[utoipa::path(put, path = "/v1/tables/{table}/ingests/{ingest}", tag = "rows",
    params(("table", Path, description = "the table name, as `dataset.name`"), ("ingest", Path, description = "a name for the bulk ingest, chosen by the client")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn open(State(app): State<Arc<App>>, Path((name, ingest)): Path<(String, String)>) -> Result<Response, ApiError> {
    app.cluster.find_writable(&name).await?;
    app.cluster.submit(open_command(name, ingest)?).await?;
    Ok(no_content())
}

/// Close a bulk ingest.
#[utoipa::path(delete, path = "/v1/tables/{table}/ingests/{ingest}", tag = "rows",
    params(("table", Path, description = "the table name, as `dataset.name`"), ("ingest", Path, description = "the name of the bulk ingest")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn close(State(app): State<Arc<App>>, Path((name, ingest)): Path<(String, String)>) -> Result<Response, ApiError> {
    app.cluster.find_writable(&name).await?;
    app.cluster.submit(Command::CloseIngest { ingest }).await?;
    Ok(no_content())
}

fn open_command(name: String, ingest: String) -> Result<Command> {
    turn::check_name(&ingest)?;
    Ok(Command::OpenIngest { name, ingest })
}

/// Keeps a bulk ingest open until the handle is dropped, and a little longer.
pub(crate) async fn hold(app: Arc<App>, name: String, ingest: String) -> Result<AbortOnDropHandle<()>> {
    let command = open_command(name, ingest)?;
    app.cluster.submit(command.clone()).await?;
    Ok(AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            tokio::time::sleep(INGEST_TTL / 4).await;
            if let Err(e) = app.cluster.submit(command.clone()).await {
                tracing::debug!(error = %e, "a bulk ingest could not be kept open");
            }
        }
    })))
}

/// A write that has ended.
enum Written {
    Batch { lines: Vec<u64>, keys: Vec<Bytes>, results: Result<Vec<Result<Committed>>> },
    Load(PendingLoad, Result<Loaded>),
}

/// One ingest under way.
struct Ingest<'a> {
    app: &'a App,
    rows: &'a Arc<JsonRows>,
    upload: Upload,
    lines: Lines,
    /// Room in the write buffer for the line that is being received, if it is long.
    room: Option<OwnedSemaphorePermit>,
    parse_slot: Option<OwnedSemaphorePermit>,
    throughput: MinThroughput,
    arrived_at: Instant,
    batch: Batch,
    writing: FuturesUnordered<BoxFuture<'a, Written>>,
    /// Row keys in `writing`: of two rows with one key the later must win, so it waits.
    keys: HashSet<Bytes>,
    /// Whether `batch` is the last one.
    is_read: bool,
    done: Ingested,
    counters: IngestCounters,
}

impl<'a> Ingest<'a> {
    fn new(app: &'a App, rows: &'a Arc<JsonRows>, body: Body) -> Self {
        Self {
            app,
            rows,
            upload: Upload::streaming(body),
            lines: Lines::new(limits::MAX_INGEST_LINE_BYTES),
            room: None,
            parse_slot: None,
            throughput: PARSE_SLOT_MIN_THROUGHPUT,
            arrived_at: Instant::now(),
            batch: Batch::new(rows.clone()),
            writing: FuturesUnordered::new(),
            keys: HashSet::new(),
            is_read: false,
            done: Ingested::default(),
            counters: IngestCounters::of(file_reader::Format::Ndjson),
        }
    }

    async fn run(mut self, format: BodyFormat) -> Result<Ingested> {
        let format = format.for_reader(&mut self.upload).await?;
        let app = self.app;
        let admission = &app.admission;
        let slot = match if format.is_some() { admission.reader_slot().await } else { admission.parse_slot().await } {
            Ok(slot) => slot,
            Err(refused) => {
                self.upload.discard().await;
                return Err(refused);
            }
        };
        let mut unreadable = None;
        if let Some(format) = format {
            unreadable = self.take_converted(Conversion::start(admission, slot, self.rows.clone(), format)).await?;
        } else {
            self.parse_slot = Some(slot);
            let mut number = 0;
            while let Some(line) = self.next_line().await? {
                number += 1;
                self.take_line(number, line).await?;
            }
        }
        self.is_read = true;
        self.send().await?;
        self.settle_all().await?;
        if let Some(error) = unreadable {
            self.upload.discard().await;
            let message = format!("{}; {} rows are stored, and {} failed", error.message, self.done.rows, self.done.failed);
            return Err(Error { message, ..error });
        }
        self.done.bytes = self.upload.received();
        self.done.errors.sort_by_key(|e| e.line);
        Ok(self.done)
    }

    async fn next_line(&mut self) -> Result<Option<Line>> {
        loop {
            let line = self.lines.cut();
            if line.is_some() || self.lines.has_ended() {
                return Ok(line);
            }
            self.hold_long_line().await?;
            let began = Instant::now();
            let chunk = self.next_chunk(began + self.throughput.credit()).await?;
            self.throughput.record(began.elapsed(), chunk.as_ref().map_or(0, Bytes::len));
            self.lines.push(chunk.as_deref());
        }
    }

    /// Counts an unfinished long line against the write buffer. The request's own earlier rows may be what fills it.
    async fn hold_long_line(&mut self) -> Result<()> {
        let (admission, bytes) = (&self.app.admission, self.lines.buffered());
        if bytes <= LONG_LINE_BYTES || admission.hold(&mut self.room, bytes).is_ok() {
            return Ok(());
        }
        self.send().await?;
        self.settle_all().await?;
        admission.hold(&mut self.room, bytes)
    }

    /// Waits for the body. Writes go on meanwhile, so that a slow client holds neither its turn nor room on the way to the tablets.
    async fn next_chunk(&mut self, slot_deadline: Instant) -> Result<Option<Bytes>> {
        if self.throughput.credit() < Duration::from_millis(1) {
            self.parse_slot = None;
        }
        loop {
            let (holding, due) = (self.room.is_some().then_some(&*self.app.admission), self.batch.due);
            tokio::select! {
                biased;
                Some(written) = self.writing.next() => self.settle(written)?,
                chunk = self.upload.next(holding) => return chunk,
                () = tokio::time::sleep_until(slot_deadline), if self.parse_slot.is_some() => self.parse_slot = None,
                () = tokio::time::sleep_until(due.unwrap_or(slot_deadline)), if due.is_some() => self.send().await?,
            }
        }
    }

    async fn take_line(&mut self, number: u64, line: Line) -> Result<()> {
        if self.parse_slot.is_none() {
            self.parse_slot = self.app.admission.wait_for_parse_slot().await;
        }
        let room = self.room.take();
        let added = match line {
            Line::TooLong => Err(Error::invalid(format!("the line is longer than {} bytes", limits::MAX_INGEST_LINE_BYTES))),
            Line::Text(text) => self.add(text, room).await,
        };
        match added {
            Ok(true) => self.batch.record(number),
            Ok(false) => {}
            Err(e) => self.fail(number, &e.message),
        }
        if self.batch.is_full() { self.send().await } else { Ok(()) }
    }

    /// Adds the row of a line to the batch. False for a blank line.
    async fn add(&mut self, text: Bytes, room: Option<OwnedSemaphorePermit>) -> Result<bool> {
        if text.len() <= LONG_LINE_BYTES && str::from_utf8(&text).is_ok_and(|text| self.batch.encoder.try_object(text)) {
            return Ok(true);
        }
        let rows = self.rows.clone();
        let parsed = offload(text.len(), move || Ok(parse(&rows, &text)?.map(|row| (row, room)))).await?;
        let Some((row, room)) = parsed else { return Ok(false) };
        self.batch.room.extend(room);
        self.batch.encoder.push(&row).map(|()| true)
    }

    fn fail(&mut self, line: u64, error: &str) {
        self.done.failed += 1;
        self.counters.rejected.inc();
        if self.done.errors.len() < MAX_REPORTED_ERRORS {
            self.done.errors.push(LineError { line, error: truncate_middle(error, MAX_ROW_DETAIL_BYTES) });
        }
    }

    /// Sends the batch; waits first while too many are under way, or one of them has a row of this one.
    async fn send(&mut self) -> Result<()> {
        // Others take their turns while this one waits for what it has sent.
        self.parse_slot = None;
        let (rows, lines, room) = self.batch.take();
        if rows.is_empty() {
            return Ok(());
        }
        self.done.count_packed(self.rows.table(), &rows, &self.app.cluster);
        // Most requests are one batch, which has no other to be ordered with.
        let is_alone = self.is_read && self.writing.is_empty();
        let keys: Vec<_> = if is_alone { Vec::new() } else { (0..rows.len()).map(|at| rows.key(at)).collect() };
        while self.writing.len() >= MAX_IN_FLIGHT_BATCHES || (!self.writing.is_empty() && keys.iter().any(|key| self.keys.contains(key))) {
            let Some(written) = self.writing.next().await else { break };
            self.settle(written)?;
        }
        self.keys.extend(keys.iter().cloned());
        let (cluster, table) = (&self.app.cluster, self.rows.table());
        let granted = self.acquire(rows.weight()).await?;
        self.writing.push(Box::pin(async move {
            let results = cluster.write_packed(table, &rows).await;
            drop((granted, room));
            Written::Batch { lines, keys, results }
        }));
        Ok(())
    }

    /// Acquires a write permit for `bytes`, while earlier batches continue. Only a request's first batch can be rejected, before
    /// anything is written.
    async fn acquire(&mut self, bytes: usize) -> Result<WritePermit> {
        let (app, arrived_at, is_first) = (self.app, self.arrived_at, self.writing.is_empty() && self.done.rows == 0);
        let mut right = pin!(async move {
            if is_first { app.admission.acquire(bytes, arrived_at).await } else { app.admission.acquire_waiting(bytes).await }
        });
        loop {
            tokio::select! {
                right = &mut right => return right,
                Some(written) = self.writing.next() => self.settle(written)?,
            }
        }
    }

    async fn settle_all(&mut self) -> Result<()> {
        while let Some(written) = self.writing.next().await {
            self.settle(written)?;
        }
        Ok(())
    }

    /// Counts what was written. A refusal that is not the row's fault ends the ingest.
    fn settle(&mut self, written: Written) -> Result<()> {
        let (lines, keys, results) = match written {
            Written::Batch { lines, keys, results } => (lines, keys, results),
            Written::Load(load, loaded) => return self.settle_load(&load, loaded),
        };
        for key in &keys {
            self.keys.remove(key);
        }
        for (line, result) in lines.into_iter().zip(results?) {
            match result {
                Ok(_) => {
                    self.done.rows += 1;
                    self.counters.stored.inc();
                }
                Err(e) if is_row_rejection(e.kind) => self.fail(line, &e.message),
                Err(e) => return Err(e.context(format!("{} rows are stored, line {line} may not be", self.done.rows))),
            }
        }
        Ok(())
    }
}

/// A line's row; blank lines are none.
fn parse(rows: &JsonRows, line: &[u8]) -> Result<Option<RowMutation>> {
    let text = std::str::from_utf8(line).map_err(|e| Error::invalid(format!("not UTF-8 after {} bytes", e.valid_up_to())))?;
    if text.trim().is_empty() { Ok(None) } else { rows.read(text).map(Some) }
}
