//! `MutateRow` and `MutateRows`: each entry is atomic, and has its own status.

use super::fields::{repeated, tag};
use super::mutations::{self, Rows};
use super::{counts, idempotency, tables};
use crate::v2::mutate_rows_request::Entry;
use crate::v2::{MutateRowRequest, MutateRowResponse, MutateRowsRequest, MutateRowsResponse, mutate_rows_response};
use crate::{grpc, names, status};
use axum::extract::Request;
use axum::response::Response;
use common::{Error, Result};
use futures::{StreamExt, stream};
use gateway::frontend::{Frontend, write_each};
use tokio::sync::OwnedSemaphorePermit;

/// Clients accept messages of at most 4 MiB, and an error message can be long.
const MAX_OUTCOMES_PER_MESSAGE: usize = 1_000;
/// Entries with an idempotency token take one tablet call each.
const MAX_CONCURRENT_TOKENS: usize = 64;

pub async fn mutate_row(frontend: Frontend, request: Request) -> Result<Response> {
    let (message, _permit) = grpc::receive_write(&frontend, request.into_body(), counts::check_mutate_row).await?;
    let parse_slot = frontend.admission().wait_for_parse_slot().await;
    let MutateRowRequest { table_name, authorized_view_name, row_key, mut mutations, idempotency, .. } = grpc::decode(&message)?;
    names::no_view(&authorized_view_name)?;
    mutations::truncate_generated_timestamps(&mut mutations, &message, tag::MUTATE_ROW_MUTATIONS)?;
    let outcomes = write(&frontend, &table_name, vec![Entry { row_key, mutations, idempotency }], parse_slot).await?;
    outcomes.into_iter().collect::<Result<()>>()?;
    Ok(grpc::unary(&MutateRowResponse {}))
}

pub async fn mutate_rows(frontend: Frontend, request: Request) -> Result<Response> {
    let (message, _permit) = grpc::receive_write(&frontend, request.into_body(), counts::check_mutate_rows).await?;
    let parse_slot = frontend.admission().wait_for_parse_slot().await;
    let MutateRowsRequest { table_name, authorized_view_name, mut entries, .. } = grpc::decode(&message)?;
    names::no_view(&authorized_view_name)?;
    if entries.is_empty() {
        return Err(mutations::none_provided());
    }
    for (entry, encoded) in entries.iter_mut().zip(repeated(&message, [tag::MUTATE_ROWS_ENTRIES])) {
        mutations::truncate_generated_timestamps(&mut entry.mutations, encoded?, tag::ENTRY_MUTATIONS)?;
    }
    Ok(respond(write(&frontend, &table_name, entries, parse_slot).await?))
}

/// Returns one result for each entry. The parse slot is released once the entries are converted.
async fn write(frontend: &Frontend, name: &str, entries: Vec<Entry>, parse_slot: Option<OwnedSemaphorePermit>) -> Result<Vec<Result<()>>> {
    let cluster = frontend.cluster();
    let table =
        &tables::writable(frontend, name, |table| entries.iter().all(|entry| mutations::has_families(table, &entry.mutations))).await?;
    let converter = Rows::of(table, cluster.clock().now());
    let (mut rows, mut with_token) = (Vec::with_capacity(entries.len()), Vec::new());
    for (index, entry) in entries.into_iter().enumerate() {
        match (converter.row(entry.row_key, entry.mutations), entry.idempotency) {
            (Ok(row), Some(token)) if idempotency::applies(&row, &token) => {
                with_token.push((index, row, token));
                rows.push(Err(Error::internal("the entry is written separately")));
            }
            (row, _) => rows.push(row),
        }
    }
    drop(parse_slot);
    let mut outcomes: Vec<_> = write_each(cluster, table, rows).await?.into_iter().map(|outcome| outcome.map(drop)).collect();
    let write_once = |(index, row, token)| async move { (index, idempotency::write(cluster, table, row, token).await) };
    let mut written = stream::iter(with_token).map(write_once).buffer_unordered(MAX_CONCURRENT_TOKENS);
    while let Some((index, outcome)) = written.next().await {
        outcomes[index] = outcome;
    }
    Ok(outcomes)
}

fn respond(outcomes: Vec<Result<()>>) -> Response {
    let mut all = (0..).zip(outcomes).map(|(index, outcome)| {
        let status = outcome.err().map(|e| status::of_row(&e)).unwrap_or_default();
        mutate_rows_response::Entry { index, status: Some(status) }
    });
    grpc::finished(std::iter::from_fn(move || {
        let entries: Vec<_> = all.by_ref().take(MAX_OUTCOMES_PER_MESSAGE).collect();
        (!entries.is_empty()).then(|| grpc::frame(&MutateRowsResponse { entries, rate_limit_info: None }))
    }))
}
