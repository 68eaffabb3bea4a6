//! Staged writes to derived tables: sends a run's edits to their tablets, and later applies them.
//!
//! Staged edits are durable, but invisible until the run is published. The master has those of an aborted run dropped.

use super::Cluster;
use super::call::{BULK_TIMEOUT, Client};
use super::version::MAX_CONCURRENT_CALLS;
use bytes::Bytes;
use common::edit::{RowEdit, length_while};
use common::ids::{RunId, Seq, TabletId};
use common::key::KeyRange;
use common::schema::Table;
use common::{Error, Result};
use futures::stream::{self, FuturesUnordered, StreamExt, TryStreamExt};
use protocol::catalog::Tablet;
use protocol::rpc::tablet::{ApplyRequest, RunVersion, StageRequest};
use std::ops::Range;

/// Bytes of edits at which a part is closed. Each large one becomes SSTables of its own, within the time of one call.
pub(super) const PART_BYTES: usize = 24 << 20;
/// The maximum number of parts of one run that are in flight.
const MAX_CONCURRENT_PARTS: usize = 4;

/// Who stages rows. Tablet servers take them only for tables that its environment owns.
#[derive(Clone, Copy, Debug)]
pub struct WriteToken<'a> {
    /// The run.
    pub run: RunId,
    /// That of the definition which it computes; `""` is production.
    pub environment: &'a str,
}

impl Cluster {
    /// As [`Self::stage`], for one of several writers of a run. No two writers may have the same row key.
    ///
    /// A tablet ignores a part whose number it already has. Each writer therefore takes its numbers from its own range, `parts`.
    /// [`Self::stage`] counts from 0.
    ///
    /// # Errors
    /// As [`Self::stage`], and `InvalidArgument` if `parts` runs out.
    pub async fn stage_parts(&self, table: &Table, token: WriteToken<'_>, edits: Bytes, parts: &mut Range<u32>) -> Result<()> {
        stage_parts(self, table, token, edits, parts).await
    }
}

pub(super) async fn stage(cluster: &Cluster, table: &Table, token: WriteToken<'_>, edits: Bytes) -> Result<()> {
    stage_parts(cluster, table, token, edits, &mut (0..u32::MAX)).await
}

async fn stage_parts(cluster: &Cluster, table: &Table, token: WriteToken<'_>, mut rest: Bytes, parts: &mut Range<u32>) -> Result<()> {
    let view = cluster.view();
    let mut calls = FuturesUnordered::new();
    let exhausted = || Error::invalid(format!("table '{}': the run stages too many parts: use shorter windows", table.name));
    while !rest.is_empty() {
        let Some(first) = RowEdit::unpack(&rest).next().transpose()? else { break };
        let part = parts.next().ok_or_else(exhausted)?;
        let tablet = view.tablet_at(table, first.key)?;
        let takes_all = rest.len() <= PART_BYTES && tablet.range == KeyRange::ALL;
        let fits = |before, edit: &RowEdit<'_>| before < PART_BYTES && tablet.range.contains(edit.key);
        let edits = rest.split_to(if takes_all { rest.len() } else { length_while(&rest, fits)? });
        let request = StageRequest { target: None, run: token.run.0, part, edits, environment: token.environment.to_owned() };
        calls.push(stage_at(cluster, table, tablet.id, request));
        if calls.len() >= MAX_CONCURRENT_PARTS {
            calls.try_next().await?;
        }
    }
    calls.try_collect().await
}

async fn stage_at(cluster: &Cluster, table: &Table, tablet: TabletId, request: StageRequest) -> Result<()> {
    let send = |mut client: Client, target| {
        let request = StageRequest { target: Some(target), ..request.clone() };
        async move { client.stage(request).await }
    };
    cluster.call_within(BULK_TIMEOUT, table.id, tablet, send).await.map(|(staged, _)| cluster.traffic.add_cpu(staged.cpu_us))
}

pub(super) async fn apply(cluster: &Cluster, table: &Table, runs: &[(RunId, Seq)]) -> Result<()> {
    let versions: Vec<_> = runs.iter().map(|&(run, version)| RunVersion::new(run, version)).collect();
    let send = |mut client: Client, target| {
        let request = ApplyRequest { target: Some(target), runs: versions.clone() };
        async move { client.apply(request).await }
    };
    let tablets = tablets(cluster, table)?;
    stream::iter(tablets)
        .map(Ok)
        .try_for_each_concurrent(MAX_CONCURRENT_CALLS, async |t| cluster.call(t.table, t.id, &send).await.map(drop))
        .await
}

fn tablets(cluster: &Cluster, table: &Table) -> Result<Vec<Tablet>> {
    Ok(cluster.view().tablets(table)?.to_vec())
}
