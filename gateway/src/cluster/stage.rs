//! Staging and publishing at the tablets of derived tables.

use super::Cluster;
use super::call::Client;
use super::version::AT_ONCE;
use common::Result;
use common::catalog::Tablet;
use common::edit::RowEdit;
use common::ids::{RunId, Seq, TabletId};
use common::rpc::tablet::{ApplyRequest, DropStagedRequest, RunVersion, StageRequest};
use common::schema::Table;
use futures::stream::{self, FuturesUnordered, StreamExt, TryStreamExt};

/// Bytes of edits at which a part is closed. Each large one becomes SSTables of its own, within the time of one call.
pub(super) const PART_BYTES: usize = 24 << 20;
/// Parts of a run that are on their way at a time.
const PARTS_AT_ONCE: usize = 4;

pub(super) async fn stage(cluster: &Cluster, table: &Table, run: RunId, edits: &[u8]) -> Result<()> {
    let view = cluster.view();
    let mut rest = RowEdit::unpack(edits).peekable();
    let mut calls = FuturesUnordered::new();
    for part in 0.. {
        let Some(first) = rest.next().transpose()? else { break };
        let (tablet, mut edits) = (view.tablet_at(table, first.key)?, Vec::new());
        first.pack(&mut edits);
        while edits.len() < PART_BYTES
            && let Some(edit) = rest.next_if(|edit| edit.as_ref().is_ok_and(|edit| tablet.range.contains(edit.key)))
        {
            edit?.pack(&mut edits);
        }
        calls.push(stage_at(cluster, table, tablet.id, StageRequest { target: None, run: run.0, part, edits: edits.into() }));
        if calls.len() >= PARTS_AT_ONCE {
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
    cluster.call(table.id, tablet, send).await.map(drop)
}

pub(super) async fn apply(cluster: &Cluster, table: &Table, runs: &[(RunId, Seq)]) -> Result<()> {
    let versions: Vec<_> = runs.iter().map(|&(run, version)| RunVersion::new(run, version)).collect();
    let send = |mut client: Client, target| {
        let request = ApplyRequest { target: Some(target), runs: versions.clone() };
        async move { client.apply(request).await }
    };
    let tablets = tablets(cluster, table)?;
    stream::iter(tablets).map(Ok).try_for_each_concurrent(AT_ONCE, async |t| cluster.call(t.table, t.id, &send).await.map(drop)).await
}

pub(super) async fn drop_staged(cluster: &Cluster, table: &Table, run: RunId) -> Result<()> {
    let send = |mut client: Client, target| async move { client.drop_staged(DropStagedRequest { target: Some(target), run: run.0 }).await };
    let tablets = tablets(cluster, table)?;
    stream::iter(tablets).map(Ok).try_for_each_concurrent(AT_ONCE, async |t| cluster.call(t.table, t.id, &send).await.map(drop)).await
}

fn tablets(cluster: &Cluster, table: &Table) -> Result<Vec<Tablet>> {
    Ok(cluster.view().tablets(table)?.to_vec())
}
