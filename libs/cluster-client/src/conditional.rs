//! Conditional writes: sends a check-and-mutate or read-modify-write of one row, or a batch of them. Each row has a request id
//! that its retries reuse, so they are idempotent.

use super::Cluster;
use super::call::{RETRY_TIMEOUT, is_transient};
use super::erasure::{Carriers, ErasedRows};
use super::router::unknown;
use boxed::boxed;
use common::backoff::Backoff;
use common::ids::TabletId;
use common::schema::Table;
use common::{Error, ErrorKind, Result};
use futures::future::join_all;
use protocol::rpc::tablet::{Conditional, ConditionalRequest, ConditionalResponse, RowResult, Target};
use std::collections::BTreeMap;

/// The records of one request, unless a single one is larger.
const MAX_BATCH_BYTES: usize = 1 << 20;

impl Cluster {
    /// [`Self::write_conditionally`] for several rows, of which those of one tablet share a request. Each has its own result.
    #[boxed]
    pub async fn write_each_conditionally(&self, table: &Table, rows: &[Conditional]) -> Vec<Result<ConditionalResponse>> {
        let requests: Vec<_> = rows.iter().map(|row| request(self, table, row, rand::random())).collect();
        let sent: Vec<_> = batches(self, table, rows, &requests).into_iter().map(|batch| batch.send(self, table)).collect();
        let mut first_results: BTreeMap<_, _> = join_all(sent).await.into_iter().flatten().collect();
        let mut results = Vec::with_capacity(rows.len());
        for (at, (row, request)) in rows.iter().zip(requests).enumerate() {
            let first = first_results.remove(&at);
            results.push(async move {
                match first {
                    Some(Ok(response)) => Ok(response),
                    first => Box::pin(send(self, table, row, request?, first.and_then(Result::err))).await,
                }
            });
        }
        join_all(results).await
    }
}

/// The first attempts of some rows of one tablet.
struct Batch {
    tablet: TabletId,
    /// Each with its position among all rows.
    rows: Vec<(usize, ConditionalRequest)>,
    bytes: usize,
}

fn batches(cluster: &Cluster, table: &Table, rows: &[Conditional], requests: &[Result<ConditionalRequest>]) -> Vec<Batch> {
    let (view, mut open, mut full) = (cluster.view(), BTreeMap::new(), Vec::new());
    for (at, (row, request)) in rows.iter().zip(requests).enumerate() {
        let (Ok(request), Ok(tablet)) = (request, view.tablet_at(table, row.key()).map(|tablet| tablet.id)) else { continue };
        let empty = || Batch { tablet, rows: Vec::new(), bytes: 0 };
        let batch = open.entry(tablet).or_insert_with(empty);
        if batch.bytes > 0 && batch.bytes + request.record.len() > MAX_BATCH_BYTES {
            full.push(std::mem::replace(batch, empty()));
        }
        batch.bytes += request.record.len();
        batch.rows.push((at, request.clone()));
    }
    full.into_iter().chain(open.into_values()).collect()
}

impl Batch {
    /// The results by position.
    async fn send(self, cluster: &Cluster, table: &Table) -> Vec<(usize, Result<ConditionalResponse>)> {
        let (positions, mut others): (Vec<_>, Vec<_>) = self.rows.into_iter().unzip();
        let first = others.remove(0);
        match send_to(cluster, table, self.tablet, ConditionalRequest { others, ..first }).await {
            Ok(mut first) => {
                let others = std::mem::take(&mut first.others);
                let result = |response: ConditionalResponse| response.refusal.as_ref().and_then(RowResult::error).map_or(Ok(response), Err);
                positions.into_iter().zip(std::iter::once(first).chain(others).map(result)).collect()
            }
            Err(error) => positions.into_iter().map(|at| (at, Err(error.clone()))).collect(),
        }
    }
}

fn request(cluster: &Cluster, table: &Table, wanted: &Conditional, id: [u8; 16]) -> Result<ConditionalRequest> {
    let checked_version = check_ledger(cluster, table, wanted)?;
    Ok(ConditionalRequest { request_id: id.to_vec().into(), record: wanted.encode()?, checked_version, ..Default::default() })
}

/// Returns the catalog version whose erasure ledger allows the write.
fn check_ledger(cluster: &Cluster, table: &Table, wanted: &Conditional) -> Result<u64> {
    let catalog = cluster.catalog();
    ErasedRows::of(&catalog, table.id).map_or(Ok(()), |mut erased| erased.check_conditional(wanted)).map(|()| catalog.version)
}

pub(super) async fn write(cluster: &Cluster, table: &Table, wanted: &Conditional, id: [u8; 16]) -> Result<ConditionalResponse> {
    if let Some(mut carriers) = Carriers::of(cluster, table.id) {
        carriers.add_conditional(wanted);
        Box::pin(carriers.record(cluster)).await?;
    }
    send(cluster, table, wanted, request(cluster, table, wanted, id)?, None).await
}

/// Sends until the outcome is known or the retry deadline has passed, always under one request id: a tablet that has the row from
/// one that was split or merged meanwhile has what that one knew of requests, too. `failed` is the error of an attempt in a batch.
async fn send(
    cluster: &Cluster,
    table: &Table,
    wanted: &Conditional,
    mut request: ConditionalRequest,
    mut failed: Option<Error>,
) -> Result<ConditionalResponse> {
    let (mut backoff, mut uncertain) = (Backoff::with_timeout(RETRY_TIMEOUT), false);
    loop {
        let attempt = match failed.take() {
            Some(error) => Err(error),
            None => send_once(cluster, table, wanted, &request).await,
        };
        let error = match attempt {
            Ok(response) => return Ok(response),
            Err(e) => e,
        };
        uncertain |= matches!(error.kind, ErrorKind::Unavailable | ErrorKind::DeadlineExceeded);
        let again = is_transient(&error) || error.kind == ErrorKind::DeadlineExceeded;
        if !again || !cluster.wait(&mut backoff, &error).await {
            return Err(if uncertain && again { unknown(&error) } else { error });
        }
        request.checked_version = check_ledger(cluster, table, wanted)?;
    }
}

/// To the tablet that has the row now.
async fn send_once(cluster: &Cluster, table: &Table, wanted: &Conditional, request: &ConditionalRequest) -> Result<ConditionalResponse> {
    let tablet = cluster.view().tablet_at(table, wanted.key())?.id;
    send_to(cluster, table, tablet, request.clone()).await
}

async fn send_to(cluster: &Cluster, table: &Table, tablet: TabletId, mut request: ConditionalRequest) -> Result<ConditionalResponse> {
    request.target = Some(Target::new(table.id, tablet));
    let (mut client, route) = cluster.client(table.id, tablet)?;
    let response = cluster.answered(route, client.conditional(request)).await?.into_inner();
    cluster.note_write(tablet, response.others.iter().filter_map(|other| other.seq).chain(response.seq).max());
    Ok(response)
}
