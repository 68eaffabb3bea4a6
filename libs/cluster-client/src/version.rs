//! MVCC snapshots: finds the current version of a table, and translates a version into the read position for one tablet.
//!
//! A raw table's version has one sequence number per tablet. A derived table's version is the one published in the catalog.

mod past;

pub use past::PastVersion;

use super::Cluster;
use super::call::RETRY_TIMEOUT;
use super::consistency::Need;
use boxed::boxed;
use bytes::Bytes;
use common::backoff::Backoff;
use common::ids::{Seq, TabletId};
use common::key::KeyRange;
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, ErrorKind, Result};
use futures::FutureExt;
use futures::future::try_join_all;
use protocol::catalog::Tablet;
use protocol::connectors::captured::{self, Versions};
use protocol::rpc::tablet::{Ages, FollowRequest, ReadAt, RunVersion, StatusRequest, StatusResponse, TailRequest, Target};

/// The maximum number of tablets that are called concurrently.
pub(super) const MAX_CONCURRENT_CALLS: usize = 16;

pub(super) async fn status(cluster: &Cluster, table: &Table) -> Result<Vec<(Tablet, StatusResponse)>> {
    let mut tablets = status_of(cluster, table, &[KeyRange::ALL], StatusRequest::default()).await?;
    // Hidden state rows come first in key order. They are no rows of the table, and can outnumber those by far.
    let mut hidden = cluster.catalog().published(table.id).and_then(|state| state.delta.as_ref()).map_or(0, |delta| delta.state_rows);
    for (_, status) in tablets.iter_mut().take_while(|(tablet, _)| tablet.range.start < table.key_schema().data_range().start) {
        let own = hidden.min(status.row_estimate);
        (status.row_estimate, hidden) = (status.row_estimate - own, hidden - own);
    }
    Ok(tablets)
}

/// The state of those tablets that meet any of `ranges`.
#[boxed]
pub(super) async fn status_of(
    cluster: &Cluster,
    table: &Table,
    ranges: &[KeyRange],
    request: StatusRequest,
) -> Result<Vec<(Tablet, StatusResponse)>> {
    let mut backoff = Backoff::with_timeout(RETRY_TIMEOUT);
    loop {
        let meets = |t: &&Tablet| ranges.iter().any(|r| r.intersect(&t.range).is_some());
        let tablets: Vec<_> = cluster.view().tablets(table)?.iter().filter(meets).cloned().collect();
        let mut found = Vec::with_capacity(tablets.len());
        let mut failed = None;
        for some in tablets.chunks(MAX_CONCURRENT_CALLS) {
            match try_join_all(some.iter().map(|t| ask(cluster, t, request))).await {
                Ok(answers) => found.extend(answers),
                Err(e) => failed = Some(e),
            }
        }
        match failed {
            None => return Ok(found),
            // The tablets have been cut anew meanwhile.
            Some(e) if e.kind == ErrorKind::NotMine && cluster.wait(&mut backoff, &e).await => {}
            Some(e) => return Err(e),
        }
    }
}

impl Cluster {
    /// At most `parts` − 1 ascending keys that cut a tablet into parts of about equal size.
    ///
    /// # Errors
    /// `Unavailable` if the tablet stays unreachable, and `NotMine` if it was split or merged.
    pub async fn split_keys(&self, tablet: &Tablet, parts: u32) -> Result<Vec<Bytes>> {
        let send = |mut client: super::call::Client, target| async move {
            client.status(StatusRequest { target: Some(target), split_parts: parts, ..StatusRequest::default() }).await
        };
        Ok(self.call(tablet.table, tablet.id, send).await?.split_keys)
    }

    /// The storage engine's tail of a tablet after a seq, which includes the version `at`. It makes one attempt.
    ///
    /// # Errors
    /// `NotMine`, `Unavailable`.
    pub async fn tail(&self, table: &Table, tablet: (TabletId, &KeyRange), after: Seq, at: Option<&VersionMap>) -> Result<Bytes> {
        let tail = TailRequest { after: after.0, at: Some(read_at(self, table, at, tablet.1).await?) };
        let request = FollowRequest { target: Some(Target::new(table.id, tablet.0)), tail: Some(tail), ..FollowRequest::default() };
        let (mut client, route) = self.client(table.id, tablet.0)?;
        Ok(self.answered(route, client.follow(request)).await?.into_inner().update)
    }
}

async fn ask(cluster: &Cluster, tablet: &Tablet, request: StatusRequest) -> Result<(Tablet, StatusResponse)> {
    let send =
        |mut client: super::call::Client, target| async move { client.status(StatusRequest { target: Some(target), ..request }).await };
    let (response, _) = cluster.call_any(Target::new(tablet.table, tablet.id), Need::Recent, send).await?;
    cluster.note_staleness(response.staleness_ms);
    Ok((tablet.clone(), response))
}

pub(super) async fn snapshot(cluster: &Cluster, table: &Table) -> Result<VersionMap> {
    snapshot_of(cluster, table, &[KeyRange::ALL]).await
}

/// A version of the parts of the table that meet `ranges`; elsewhere it may say nothing.
pub(super) async fn snapshot_of(cluster: &Cluster, table: &Table, ranges: &[KeyRange]) -> Result<VersionMap> {
    if table.kind == TableKind::Derived {
        let mut backoff = Backoff::with_timeout(RETRY_TIMEOUT);
        loop {
            match published(cluster, table) {
                Err(e) if e.kind == ErrorKind::Unavailable && cluster.wait(&mut backoff, &e).await => {}
                version => return readable(cluster, table, ranges, version?).await,
            }
        }
    }
    match Versions::of(&cluster.catalog(), &table.name).published {
        Some(published) => Ok(published),
        None => visible(cluster, table, ranges).await,
    }
}

impl Cluster {
    /// The version of a raw table with all acknowledged writes, also those that its source has not published.
    ///
    /// # Errors
    /// As [`Self::snapshot`].
    pub async fn latest_version(&self, table: &Table) -> Result<VersionMap> {
        visible(self, table, &[KeyRange::ALL]).await
    }
}

async fn visible(cluster: &Cluster, table: &Table, ranges: &[KeyRange]) -> Result<VersionMap> {
    let found = cluster.snapshots_in(vec![(table, ranges)], None).boxed().await.remove(&table.id);
    Ok(found.ok_or_else(|| Error::internal("a snapshot lacks its table"))??.version)
}

/// The version at which a derived table is read: the `published` one, or the newest that all its answering replicas have.
pub(super) async fn readable(cluster: &Cluster, table: &Table, ranges: &[KeyRange], published: Seq) -> Result<VersionMap> {
    if cluster.relaxed.is_none() || table.spec.read_replicas.is_none() {
        return Ok(VersionMap::whole(published));
    }
    let tablets = Box::pin(status_of(cluster, table, ranges, StatusRequest::default())).await?;
    let replicas = tablets.iter().filter(|(_, status)| status.staleness_ms.is_some());
    Ok(VersionMap::whole(replicas.map(|(_, status)| Seq(status.visible_seq)).fold(published, Seq::min)))
}

/// The version for reads of the newest rows, while a captured table is stopped or being copied.
pub(super) fn served(cluster: &Cluster, table: &Table) -> Option<VersionMap> {
    captured::served(cluster.view().catalog(), &table.name)
}

/// The newest version of a derived table.
pub(super) fn published(cluster: &Cluster, table: &Table) -> Result<Seq> {
    cluster.view().tablets(table)?;
    match cluster.catalog().published(table.id) {
        // Its version may be older than one that was read before.
        Some(state) if state.resyncing => Err(Error::unavailable(format!(
            "table '{}' is recovering, and waits until all its tablets are open: retry, or see `stele admin tablets`",
            table.name
        ))),
        state => Ok(state.map_or(Seq::ZERO, |state| state.version)),
    }
}

/// A version for a request to one tablet. `at` = `None`: the newest of a raw table.
pub(super) async fn read_at(cluster: &Cluster, table: &Table, at: Option<&VersionMap>, range: &KeyRange) -> Result<ReadAt> {
    match at {
        None => Ok(ReadAt::newest()),
        Some(at) if table.kind == TableKind::Derived => derived_at(cluster, table, at.lowest(range)).await,
        Some(at) => Ok(ReadAt::seq(at.lowest(range))),
    }
}

/// The times of old and new images for a request to a tablet of this table.
pub(super) fn ages(table: &Table, (from, to): (Micros, Micros)) -> Ages {
    Ages { from: from.0, to: to.0, rules: table.age_rules() }
}

/// A version of a derived table, with the runs that lead to it for tablets that have not applied them.
async fn derived_at(cluster: &Cluster, table: &Table, version: Seq) -> Result<ReadAt> {
    let mut view = cluster.view.clone();
    // Another gateway may have seen a version that this one has yet to hear of.
    let known = view.wait_for(|v| v.catalog().published(table.id).map_or(Seq::ZERO, |p| p.version) >= version);
    match tokio::time::timeout(RETRY_TIMEOUT, known).await {
        Ok(Ok(view)) => {
            let runs = view.catalog().published(table.id).map(|p| p.runs.as_slice()).unwrap_or_default();
            let runs = runs.iter().filter(|(_, v)| *v <= version).map(|&(run, v)| RunVersion::new(run, v)).collect();
            Ok(ReadAt { seq: version.0, runs, ages: None })
        }
        _ => Err(Error::unavailable(format!("version {version} of '{}' has not reached this process yet: retry", table.name))),
    }
}
