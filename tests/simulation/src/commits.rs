//! The transaction workload: each commit appends one token to several rows, over tablets and tables, with the production coordinator.
//!
//! A snapshot must have each token once in all its rows or in none. It has all that were acknowledged before, and none that was refused.

use crate::plan::Commits;
use crate::witness::Commit;
use crate::world::{Busy, Stage, World};
use bytes::Bytes;
use cluster_client::{Cluster, Coordinator, TableWrites, Written};
use common::row::{Mutation, ReadSpec, Row, RowMutation};
use common::schema::Table;
use common::transaction::{Condition, RowWrite};
use common::{Error, Result};
use futures::TryStreamExt;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The tables of this workload.
pub const TABLES: [&str; 2] = ["sim.checking", "sim.savings"];
/// The clients of each gateway.
pub const CLIENTS: usize = 3;
/// Ascending. Each of the first tablets has two.
const KEYS: [&str; 6] = ["b", "e", "i", "m", "r", "w"];

/// Commits and checks until the run settles.
pub async fn client(world: Arc<World>, host: String, cluster: Arc<Cluster>, seed: u64) {
    let (_busy, mut random) = (Busy::new(&world), StdRng::seed_from_u64(seed));
    while world.stage() == Stage::Run {
        let done = if random.random_bool(0.3) { check(&world, &cluster).await } else { commit(&world, &cluster, &mut random).await };
        world.note(&host, format_args!("transaction: {done:?}"));
        tokio::time::sleep(Duration::from_millis(random.random_range(1..100))).await;
    }
}

fn tokens(row: &Row) -> String {
    row.cells.first().map(|cell| String::from_utf8_lossy(&cell.value).into_owned()).unwrap_or_default()
}

async fn append(cluster: &Arc<Cluster>, table: &Arc<Table>, key: Bytes, token: u64) -> Result<RowWrite> {
    let mut rows: Vec<Row> = cluster.read(table, ReadSpec { cells_per_column: 1, ..ReadSpec::row(&key) }, None).try_concat().await?;
    let (old, (family, qualifier)) = (rows.pop(), table.stored_name("f", b"list")?);
    let value = Bytes::from(format!("{}{token} ", old.as_ref().map(tokens).unwrap_or_default()));
    let row = RowMutation { key, mutations: vec![Mutation::Set { family, qualifier, timestamp: None, value }] };
    Ok(RowWrite { row, condition: old.map_or(Condition::Absent, Condition::Unchanged) })
}

/// Records a new transaction, and returns its token and its writes. It takes each row with the probability `share`.
async fn prepare(world: &World, cluster: &Arc<Cluster>, random: &mut StdRng, share: f64) -> Result<(u64, Vec<TableWrites>)> {
    let (token, mut writes) = (world.unique.fetch_add(1, Ordering::Relaxed), Vec::new());
    for name in TABLES {
        let (table, mut rows) = (cluster.table(name)?, Vec::new());
        for key in KEYS {
            if random.random_bool(share) {
                rows.push(append(cluster, &table, Bytes::from(key), token).await?);
            }
        }
        if !rows.is_empty() {
            writes.push(TableWrites { table, truncates: false, rows });
        }
    }
    let rows = writes.iter().flat_map(|part| part.rows.iter().map(|write| (part.table.id, write.row.key.clone()))).collect();
    world.witness.seen().commits.insert(token, Commit { rows, is_applied: None });
    Ok((token, writes))
}

async fn commit(world: &World, cluster: &Arc<Cluster>, random: &mut StdRng) -> Result<()> {
    let (token, mut writes) = prepare(world, cluster, random, 0.2).await?;
    if world.plan.commits == Some(Commits::ByTable) && writes.len() > 1 {
        Coordinator::new(cluster.clone()).commit(writes.split_off(1), &mut false).await?;
    }
    finish(world, cluster, token, writes).await
}

async fn finish(world: &World, cluster: &Arc<Cluster>, token: u64, writes: Vec<TableWrites>) -> Result<()> {
    let mut in_doubt = false;
    let written = Coordinator::new(cluster.clone()).commit(writes, &mut in_doubt).await;
    let is_done = matches!(written, Ok(Written::Done));
    world.witness.seen().commits.entry(token).and_modify(|commit| commit.is_applied = (is_done || !in_doubt).then_some(is_done));
    if is_done { Ok(()) } else { Err(Error::unavailable(format!("commit {token}: {written:?}"))) }
}

/// Commits to all rows, which no dead transaction may still lock, and checks the result.
///
/// # Errors
/// Those of the commit and of the read.
pub async fn check_last(world: &World, cluster: &Arc<Cluster>) -> Result<()> {
    let (token, writes) = prepare(world, cluster, &mut StdRng::seed_from_u64(0), 1.0).await?;
    finish(world, cluster, token, writes).await?;
    check(world, cluster).await
}

async fn check(world: &World, cluster: &Arc<Cluster>) -> Result<()> {
    let before = world.witness.seen().commits.clone();
    let (tables, mut found) = ([cluster.table(TABLES[0])?, cluster.table(TABLES[1])?], BTreeMap::<String, Vec<_>>::new());
    let snapshots = cluster.snapshots(&tables, None).await;
    for table in &tables {
        let version = snapshots[&table.id].clone()?.version;
        let rows: Vec<Row> = cluster.read(table, ReadSpec::default(), Some(version)).try_concat().await?;
        for row in rows {
            tokens(&row).split_whitespace().for_each(|token| found.entry(token.to_owned()).or_default().push((table.id, row.key.clone())));
        }
    }
    let after = world.witness.seen().commits.clone();
    for (token, commit) in after {
        let is_right = match found.get(&token.to_string()) {
            Some(rows) => *rows == commit.rows && commit.is_applied != Some(false),
            None => commit.rows.is_empty() || before.get(&token).is_none_or(|earlier| earlier.is_applied != Some(true)),
        };
        if !is_right {
            world.witness.wrong(format!("commit {token} is {commit:?}, but a snapshot has it in {:?}", found.get(&token.to_string())));
        }
    }
    Ok(())
}
