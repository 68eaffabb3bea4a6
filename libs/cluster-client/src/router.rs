//! Write routing: splits a batch of rows into per-tablet requests (pieces), sends them, and returns one result per row.
//!
//! These rules make retries idempotent and keep writes in order:
//!
//! - A piece is resent only under its original request id, until its outcome is known.
//! - Rows are regrouped into new pieces only when they are certain not to have been written.
//! - The pieces of one tablet are sent sequentially, so that the later of two mutations of a row wins.
//!
//! A split or merged tablet passes its deduplication state to its successors. A piece that it may have written is sent whole to
//! each successor, under the same id. A successor that inherited the response repeats it for all rows. Any other successor writes
//! the rows in its own range and rejects the rest. Each row takes its result from the tablet that now owns it.
//!
//! Packed rows travel as they are.
//! `combined` joins the pieces of one server into one RPC. `load` routes the columnar batches of bulk loads.

mod combined;
mod durability;
mod fenced;
mod load;
mod sample_rows;
pub(crate) mod sequences;

pub use durability::Durability;
pub use load::{Loaded, is_row_rejection};
pub use sample_rows::kept_rollups;

use super::Cluster;
use super::call::{RETRY_TIMEOUT, Route, is_transient};
use super::erasure::{Carriers, ErasedRows};
use boxed::boxed;
use common::backoff::Backoff;
use common::ids::{Seq, TabletId};
use common::row::packed::PackedRows;
use common::row::{Committed, RowMutation};
use common::schema::Table;
use common::time::Micros;
use common::{Error, ErrorKind, Result, limits};
use futures::FutureExt;
use protocol::catalog::Tablet;
use protocol::rpc::local_write::{self, SharedWriter};
use protocol::rpc::tablet::{RowResult, Target, WriteRequest, WriteResponse};
use std::collections::BTreeMap;
use std::time::Duration;

/// The size at which a piece is split, which keeps requests far below the RPC message limit.
const MAX_PIECE_BYTES: usize = 4 << 20;
/// The maximum number of tablets that a delete, a batch of samples, a step of a transaction or a fence is sent to concurrently.
/// Further ones wait for another commit of the WAL.
pub(super) const MAX_CONCURRENT_WRITES: usize = 128;
/// How long an overloaded tablet server is retried before its rejection is returned. Rows should wait in the clients, because a
/// gateway would have to buffer the rows of all of them.
pub(super) const OVERLOAD_RETRY_TIMEOUT: Duration = Duration::from_secs(1);

const _: () = assert!(MAX_PIECE_BYTES + limits::MAX_CELL_BYTES < limits::MAX_RPC_MESSAGE_BYTES);

type Results = Vec<Option<Result<Committed>>>;

/// The fields of a [`WriteRequest`] that identify its sender.
#[derive(Clone, Copy, Default)]
struct Writer {
    internal: bool,
    epoch: u64,
    /// Only an erasure writes tombstones whose keys hold an erased subject, because it purges them afterwards.
    is_erasure: bool,
}

/// The rows of a write.
#[derive(Clone, Copy)]
enum Batch<'a> {
    Mutations(&'a [RowMutation]),
    Packed(&'a PackedRows),
}

impl<'a> Batch<'a> {
    fn key(self, index: usize) -> &'a [u8] {
        match self {
            Self::Mutations(rows) => &rows[index].key,
            Self::Packed(rows) => rows.row(index).head.key,
        }
    }

    /// The weight of a row, and the number of its mutations.
    fn size(self, index: usize) -> (usize, usize) {
        match self {
            Self::Mutations(rows) => (rows[index].weight(), rows[index].mutations.len()),
            Self::Packed(rows) => {
                let row = rows.row(index);
                (row.weight(), row.mutations)
            }
        }
    }

    /// A request with only the rows at `indices`.
    fn request(self, indices: &[usize]) -> WriteRequest {
        match self {
            Self::Mutations(rows) => WriteRequest { rows: indices.iter().map(|&i| rows[i].clone().into()).collect(), ..Default::default() },
            Self::Packed(rows) => WriteRequest { packed: rows.select(indices).encode(), ..Default::default() },
        }
    }
}

/// Rows that travel together to one tablet.
struct Piece {
    tablet: TabletId,
    /// Of the rows in the request: position there, index into the batch. All of them, but for a tablet that has some of a
    /// piece's rows from another one.
    rows: Vec<(usize, usize)>,
    /// The number of rows in the request.
    count: usize,
    request: WriteRequest,
}

/// A piece and the tablet's response to it.
type PieceOutcome = (Piece, Result<WriteResponse>);

pub(super) async fn write(cluster: &Cluster, table: &Table, mut rows: Vec<RowMutation>, internal: bool) -> Result<Vec<Result<Committed>>> {
    let results = if table.is_metrics() {
        // The tablets learn each other's series counts, for the series limit.
        Box::pin(cluster.refresh_series_counts(table)).await?;
        rows.iter_mut().map(|r| sample_rows::prepare(table, r).err().map(Err)).collect()
    } else {
        rows.iter().map(|r| r.check().err().map(Err)).collect()
    };
    route(cluster, table, Batch::Mutations(&rows), results, Writer { internal, ..Writer::default() }).await
}

impl Cluster {
    /// [`Self::write`] of packed rows.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub async fn write_packed(&self, table: &Table, rows: &PackedRows) -> Result<Vec<Result<Committed>>> {
        if table.is_metrics() {
            return Box::pin(write(self, table, rows.mutations(), false)).await;
        }
        route(self, table, Batch::Packed(rows), vec![None; rows.len()], Writer::default()).await
    }

    /// [`Self::write`] of the deletes of an erasure.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub async fn erase_rows(&self, table: &Table, deletes: Vec<RowMutation>) -> Result<Vec<Result<Committed>>> {
        route(self, table, Batch::Mutations(&deletes), vec![None; deletes.len()], Writer { is_erasure: true, ..Writer::default() }).await
    }
}

/// Writes the rows that have no result yet.
#[boxed]
async fn route(cluster: &Cluster, table: &Table, rows: Batch<'_>, mut results: Results, writer: Writer) -> Result<Vec<Result<Committed>>> {
    cluster.view().tablets(table)?;
    if let Some(mut carriers) = Carriers::of(cluster, table.id) {
        match rows {
            Batch::Mutations(rows) => rows.iter().for_each(|row| carriers.add_mutations(&row.mutations)),
            Batch::Packed(rows) => carriers.add_packed(rows),
        }
        Box::pin(carriers.record(cluster)).await?;
    }
    let (mut backoff, mut busy) = (Backoff::with_timeout(RETRY_TIMEOUT), Backoff::with_timeout(OVERLOAD_RETRY_TIMEOUT));
    loop {
        let checked_version = if writer.is_erasure { 0 } else { settle_erased(cluster, table, rows, &mut results) };
        let mut by_tablet = cut(cluster, table, rows, &results, writer)?;
        by_tablet.iter_mut().flatten().for_each(|piece| piece.request.checked_version = checked_version);
        let sent = deliver_all(cluster, table, rows, by_tablet).await;
        let mut refused = None;
        for (piece, outcome) in sent {
            record_outcome(&mut results, &piece, outcome, &mut refused);
        }
        let Some(error) = refused else { return finish(results) };
        let backoff = if error.kind == ErrorKind::ResourceExhausted { &mut busy } else { &mut backoff };
        if !cluster.wait(backoff, &error).await {
            results.iter_mut().for_each(|r| _ = r.get_or_insert_with(|| Err(error.clone())));
            return finish(results);
        }
    }
}

/// Rejects the rows of erased subjects, and acknowledges deletes whose tombstones would store one. Returns the ledger's catalog version.
fn settle_erased(cluster: &Cluster, table: &Table, rows: Batch<'_>, results: &mut Results) -> u64 {
    let catalog = cluster.catalog();
    let Some(mut erased) = ErasedRows::of(&catalog, table.id) else { return catalog.version };
    for (index, result) in results.iter_mut().enumerate().filter(|(_, result)| result.is_none()) {
        *result = match check_ledger(&mut erased, rows, index) {
            Ok(is_sent) => (!is_sent).then(|| Ok(Committed { seq: Seq::ZERO, timestamp: cluster.clock().now() })),
            Err(rejection) => Some(Err(rejection)),
        };
    }
    catalog.version
}

/// Whether a row is to be sent.
fn check_ledger(erased: &mut ErasedRows, rows: Batch<'_>, index: usize) -> Result<bool> {
    match rows {
        Batch::Mutations(rows) => erased.check(&rows[index].key, &rows[index].mutations)?,
        Batch::Packed(rows) => erased.check_packed(rows, index)?,
    }
    Ok(!erased.contains_key(rows.key(index)))
}

/// The same request under the present ledger, if that allows all of its rows.
fn checked_again(cluster: &Cluster, table: &Table, rows: Batch<'_>, piece: &Piece) -> Option<Piece> {
    let catalog = cluster.catalog();
    let mut erased = ErasedRows::of(&catalog, table.id).filter(|_| piece.request.checked_version > 0)?;
    let request = || WriteRequest { checked_version: catalog.version, ..piece.request.clone() };
    let is_allowed = piece.rows.iter().all(|(_, index)| matches!(check_ledger(&mut erased, rows, *index), Ok(true)));
    is_allowed.then(|| Piece { rows: piece.rows.clone(), request: request(), ..*piece })
}

fn finish(results: Results) -> Result<Vec<Result<Committed>>> {
    results.into_iter().map(|r| r.ok_or_else(|| Error::internal("a row without a result"))).collect()
}

/// The rows without a result, by tablet and cut by size, under new request ids.
fn cut(cluster: &Cluster, table: &Table, rows: Batch<'_>, results: &Results, writer: Writer) -> Result<Vec<Vec<Piece>>> {
    let view = cluster.view();
    let mut by_tablet: BTreeMap<TabletId, Vec<usize>> = BTreeMap::new();
    let mut last: Option<&Tablet> = None;
    for i in (0..results.len()).filter(|i| results[*i].is_none()) {
        let key = rows.key(i);
        let tablet = match last.filter(|tablet| tablet.range.contains(key)) {
            Some(tablet) => tablet,
            None => view.tablet_at(table, key)?,
        };
        last = Some(tablet);
        by_tablet.entry(tablet.id).or_default().push(i);
    }
    let piece = |tablet, indices: &[usize]| Piece {
        tablet,
        rows: indices.iter().copied().enumerate().collect(),
        count: indices.len(),
        request: WriteRequest {
            target: Some(Target::new(table.id, tablet)),
            request_id: rand::random::<[u8; 16]>().to_vec().into(),
            internal: writer.internal,
            writer_epoch: writer.epoch,
            ..rows.request(indices)
        },
    };
    Ok(by_tablet.iter().map(|(&t, all)| pieces_of(rows, all).into_iter().map(|some| piece(t, some)).collect()).collect())
}

/// Whether these rows travel in one request if one tablet holds them all: then readers see all of them at once.
#[must_use]
pub fn fit_one_request(rows: &[RowMutation]) -> bool {
    let all: Vec<usize> = (0..rows.len()).collect();
    pieces_of(Batch::Mutations(rows), &all).len() <= 1
}

/// Cuts `indices` so that no piece is much above its limits; a row is never cut.
fn pieces_of<'a>(rows: Batch<'_>, mut indices: &'a [usize]) -> Vec<&'a [usize]> {
    let mut pieces = Vec::new();
    while !indices.is_empty() {
        let (mut bytes, mut mutations) = (0, 0);
        let fits = |&&i: &&usize| {
            let (weight, count) = rows.size(i);
            bytes += weight;
            mutations += count;
            bytes <= MAX_PIECE_BYTES && mutations <= limits::MAX_MUTATIONS_PER_REQUEST
        };
        let count = indices.iter().take_while(fits).count().max(1);
        let (piece, rest) = indices.split_at(count);
        pieces.push(piece);
        indices = rest;
    }
    pieces
}

/// Sends the pieces of several tablets concurrently.
async fn deliver_all(cluster: &Cluster, table: &Table, rows: Batch<'_>, mut by_tablet: Vec<Vec<Piece>>) -> Vec<PieceOutcome> {
    // A set of futures would allocate, and reschedule the task once more.
    if by_tablet.len() == 1 {
        return deliver_in_order(cluster, table, rows, by_tablet.swap_remove(0), None).await;
    }
    combined::deliver(cluster, table, rows, by_tablet).boxed().await
}

/// The result of a first attempt that a combined write has made.
type FirstAttempt = Option<Result<WriteResponse>>;

/// Sends the pieces of one tablet. Those behind one that was not written wait for another round.
async fn deliver_in_order(
    cluster: &Cluster,
    table: &Table,
    rows: Batch<'_>,
    pieces: Vec<Piece>,
    mut first: FirstAttempt,
) -> Vec<PieceOutcome> {
    let mut outcomes = Vec::with_capacity(pieces.len());
    for piece in pieces {
        let from = outcomes.len();
        deliver(cluster, table, rows, piece, &mut first, &mut outcomes).await;
        if outcomes[from..].iter().any(|(_, outcome)| outcome.as_ref().is_err_and(Error::is_retryable)) {
            break;
        }
    }
    outcomes
}

/// Sends a piece until its outcome is known or the retry deadline has passed; if its tablet is no more, to those that have its
/// rows.
async fn deliver(
    cluster: &Cluster,
    table: &Table,
    rows: Batch<'_>,
    piece: Piece,
    first: &mut FirstAttempt,
    outcomes: &mut Vec<PieceOutcome>,
) {
    let mut backoff = Backoff::with_timeout(RETRY_TIMEOUT);
    let mut open = vec![(piece, false)];
    while let Some((piece, uncertain)) = open.pop() {
        match deliver_to_one(cluster, table, rows, &piece, first, uncertain, &mut backoff).await {
            Delivered::Answered(outcome) => outcomes.push((piece, outcome)),
            Delivered::Inherited(pieces) => open.extend(pieces.into_iter().map(|piece| (piece, true))),
        }
    }
}

/// How sending to one tablet ends.
enum Delivered {
    /// A retryable error means: surely not written.
    Answered(Result<WriteResponse>),
    /// The tablet is no more, and may have written: these know, or will decide.
    Inherited(Vec<Piece>),
}

async fn deliver_to_one(
    cluster: &Cluster,
    table: &Table,
    rows: Batch<'_>,
    piece: &Piece,
    first: &mut FirstAttempt,
    mut uncertain: bool,
    backoff: &mut Backoff,
) -> Delivered {
    let mut renewed: Option<Box<Piece>> = None;
    loop {
        let piece = renewed.as_deref().unwrap_or(piece);
        let gone = uncertain && cluster.view().tablet(table.id, piece.tablet).is_none();
        let sent = if let Some(attempt) = first.take() {
            attempt.map(|response| Delivered::Answered(Ok(response)))
        } else if gone {
            for_successors(cluster, table, rows, piece).map(Delivered::Inherited)
        } else {
            send_once(cluster, table, piece).await
        };
        let error = match sent {
            Ok(delivered) => return delivered,
            Err(e) => e,
        };
        uncertain |= matches!(error.kind, ErrorKind::Unavailable | ErrorKind::DeadlineExceeded);
        let refused = matches!(error.kind, ErrorKind::NotMine | ErrorKind::Fenced | ErrorKind::ResourceExhausted);
        let again = is_transient(&error) || error.kind == ErrorKind::DeadlineExceeded;
        if !again || (refused && !uncertain) || !cluster.wait(backoff, &error).await {
            return Delivered::Answered(Err(if uncertain && again { unknown(&error) } else { error }));
        }
        renewed = checked_again(cluster, table, rows, piece).map(Box::new);
    }
}

/// Copies a request for each tablet that now owns some of its rows.
fn for_successors(cluster: &Cluster, table: &Table, batch: Batch<'_>, piece: &Piece) -> Result<Vec<Piece>> {
    let view = cluster.view();
    let mut by_tablet: BTreeMap<TabletId, Vec<(usize, usize)>> = BTreeMap::new();
    for (at, row) in &piece.rows {
        let tablet = view.tablet_at(table, batch.key(*row))?;
        by_tablet.entry(tablet.id).or_default().push((*at, *row));
    }
    let heir = |(tablet, rows)| {
        let request = WriteRequest { target: Some(Target::new(table.id, tablet)), ..piece.request.clone() };
        Piece { tablet, rows, count: piece.count, request }
    };
    Ok(by_tablet.into_iter().map(heir).collect())
}

async fn send_once(cluster: &Cluster, table: &Table, piece: &Piece) -> Result<Delivered> {
    let answer = match local_writer(cluster, table, piece.tablet, &piece.request) {
        Some((writer, route)) => cluster.answered(route, local_write::write(writer, piece.request.clone()).map(Ok)).await??,
        // Boxed, because a large future costs every write that moves it.
        None => Box::pin(send_remote(cluster, table, piece)).await?,
    };
    note_write(cluster, piece, &answer);
    Ok(Delivered::Answered(Ok(answer)))
}

fn note_write(cluster: &Cluster, piece: &Piece, response: &WriteResponse) {
    cluster.note_write(piece.tablet, response.results.iter().map(|row| row.seq).max());
}

/// The server of a tablet, if it is in this process and takes `request` that way.
fn local_writer(cluster: &Cluster, table: &Table, tablet: TabletId, request: &WriteRequest) -> Option<(SharedWriter, Route)> {
    let (services, view) = (cluster.channels.net().local_services()?, cluster.view());
    let writer = services.writer(view.address(table.id, tablet).ok()?)?;
    let route = Route::of(view.tablet(table.id, tablet)?);
    local_write::accepts(request).then_some((writer, route))
}

async fn send_remote(cluster: &Cluster, table: &Table, piece: &Piece) -> Result<WriteResponse> {
    let (mut client, route) = cluster.client(table.id, piece.tablet)?;
    Ok(cluster.answered(route, client.write(piece.request.clone())).await?.into_inner())
}

pub(super) fn unknown(error: &Error) -> Error {
    Error::unavailable(format!("it is not known whether the row was written: read it, or write it again ({error})"))
}

/// Records the outcome of a piece. Rows that can be resent get no result yet, and `refused` receives the reason.
fn record_outcome(results: &mut Results, piece: &Piece, outcome: Result<WriteResponse>, refused: &mut Option<Error>) {
    let asked = piece.count;
    let response = match outcome {
        Ok(response) if response.results.len() == asked => Ok(response),
        Ok(response) => Err(Error::internal(format!("{} results for {asked} rows", response.results.len()))),
        Err(e) if e.is_retryable() => return *refused = Some(e),
        Err(e) => Err(e),
    };
    let mut response = match response {
        Ok(response) => response,
        Err(e) => return piece.rows.iter().for_each(|(_, row)| results[*row] = Some(Err(e.clone()))),
    };
    for (at, row) in &piece.rows {
        match committed(std::mem::take(&mut response.results[*at])) {
            Err(e) if e.is_retryable() => *refused = Some(e),
            known => results[*row] = Some(known),
        }
    }
}

fn committed(result: RowResult) -> Result<Committed> {
    match result.error() {
        Some(e) => Err(e),
        None => Ok(Committed { seq: Seq(result.seq), timestamp: Micros(result.timestamp) }),
    }
}
