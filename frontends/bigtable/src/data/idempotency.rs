//! Idempotency tokens: a row with aggregate mutations and a token is applied at most once, by the tablet's request deduplication.

use crate::v2::Idempotency;
use cluster_client::Cluster;
use common::conditional::{CheckAndMutate, Predicate};
use common::row::{Mutation, RowMutation};
use common::schema::Table;
use common::{Error, Result};
use protocol::rpc::tablet::Conditional;
use xxhash_rust::xxh3::xxh3_128;

const MIN_TOKEN_BYTES: usize = 8;
/// Tablets keep request ids for a minute. The rest of it is left for the gateway's own retries.
const MAX_AGE_SECONDS: i64 = 45;
/// A client whose clock is ahead can retry for that much longer.
const MAX_AHEAD_SECONDS: i64 = 10;

/// Whether the row has a token, and a repetition would change its value.
pub fn applies(row: &RowMutation, idempotency: &Idempotency) -> bool {
    !idempotency.token.is_empty() && row.mutations.iter().any(|mutation| matches!(mutation, Mutation::Combine { .. }))
}

pub async fn write(cluster: &Cluster, table: &Table, row: RowMutation, Idempotency { token, start_time }: Idempotency) -> Result<()> {
    if token.len() < MIN_TOKEN_BYTES {
        return Err(Error::invalid(format!("an idempotency token of {} bytes; it needs at least {MIN_TOKEN_BYTES}", token.len())));
    }
    let now = cluster.clock().now().0 / 1_000_000;
    if start_time.is_some_and(|start| start.seconds > now + MAX_AHEAD_SECONDS) {
        return Err(Error::refused(format!(
            "the idempotency token starts more than {MAX_AHEAD_SECONDS} s in the future: correct the client's clock"
        )));
    }
    if start_time.is_some_and(|start| start.seconds != 0 && start.seconds < now - MAX_AGE_SECONDS) {
        return Err(Error::refused(format!(
            "the idempotency token is older than {MAX_AGE_SECONDS} s: an earlier attempt may have been applied"
        )));
    }
    let id = xxh3_128(&[&(token.len() as u64).to_be_bytes()[..], &token, &row.key].concat()).to_be_bytes();
    let write = CheckAndMutate { key: row.key, predicate: Predicate::All(Vec::new()), then: row.mutations, otherwise: Vec::new() };
    cluster.write_once(table, &Conditional::Check(write), id).await.map(drop)
}
