//! Change data capture (CDC): two versions of a table go in, and the changed rows, or only their event times, come out.

use super::call::Client;
use super::consistency::Need;
use super::ipc::BatchReader;
use super::scan::Batches;
use super::{Cluster, version};
use common::Result;
use common::ids::Seq;
use common::schema::Table;
use common::time::{Micros, TimeRange};
use common::version::{RangeSet, VersionMap, cut};
use futures::stream::{self, StreamExt, TryStreamExt};
use protocol::catalog::Tablet;
use protocol::rpc::tablet::{Ages, ChangedTimes, ChangesRequest, ReadAt, Target};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A tablet and the sequence numbers `(from, to]` of its changes.
type ChangedTablet = (Tablet, Seq, Seq);

impl Cluster {
    /// The rows that changed between two versions, as Arrow: the asked columns and [`protocol::rpc::tablet::IMAGE_COLUMN`].
    pub fn changes(self: &Arc<Self>, table: &Arc<Table>, columns: Vec<String>, from: &VersionMap, to: &VersionMap) -> Batches {
        self.changes_at(table, columns, None, from, to)
    }

    /// As [`Self::changes`], without the rows whose key has an event time outside `times`.
    pub fn changes_at(
        self: &Arc<Self>,
        table: &Arc<Table>,
        columns: Vec<String>,
        times: Option<TimeRange>,
        from: &VersionMap,
        to: &VersionMap,
    ) -> Batches {
        let wanted = ChangesRequest { columns, times: times.map(Into::into), ..ChangesRequest::default() };
        rows(self.clone(), table.clone(), wanted, None, from, to)
    }

    /// As [`Self::changes`], in key order. With `ages`, old images are as of its first time and new ones as of its second.
    pub fn aged_changes(
        self: &Arc<Self>,
        table: &Arc<Table>,
        columns: Vec<String>,
        ages: Option<(Micros, Micros)>,
        from: &VersionMap,
        to: &VersionMap,
    ) -> Batches {
        let wanted = ChangesRequest { columns, ..ChangesRequest::default() };
        rows(self.clone(), table.clone(), wanted, ages.map(|times| version::ages(table, times)), from, to)
    }

    /// Event times among which are those in the keys of all these rows; `None`: some tablet cannot tell without reading them.
    ///
    /// # Errors
    /// `Unavailable` and the like.
    pub async fn changed_times(&self, table: &Table, from: &VersionMap, to: &VersionMap) -> Result<Option<RangeSet>> {
        let answers = summaries(self, table, moved(self, table, from, to, false)?, false).await?;
        let all = answers.iter().flat_map(|answer| &answer.times).map(|times| (Micros(times.start), Micros(times.end)));
        Ok(answers.iter().all(|answer| answer.known).then(|| all.collect()))
    }

    /// Estimates the rows that were written between two versions and are in SSTables. Those include bulk loads and large runs, whose size
    /// the versions do not show.
    ///
    /// # Errors
    /// `Unavailable` and the like.
    pub async fn stored_changes(&self, table: &Table, from: &VersionMap, to: &VersionMap) -> Result<u64> {
        let mut tablets = moved(self, table, from, to, false)?;
        tablets.dedup_by_key(|(tablet, ..)| tablet.id);
        Ok(summaries(self, table, tablets, true).await?.iter().map(|answer| answer.rows).sum())
    }
}

/// The parts of tablets that may have changes of rows which are not hidden. A merged tablet has one for each seq in the versions.
///
/// If rows `expire`, a tablet without writes has changes too.
fn moved(cluster: &Cluster, table: &Table, from: &VersionMap, to: &VersionMap, expire: bool) -> Result<Vec<ChangedTablet>> {
    let mut found = Vec::new();
    for tablet in cluster.view().tablets(table)? {
        let Some(rows) = table.key_schema().data_range().intersect(&tablet.range) else { continue };
        let versions = [from.within(&rows), to.within(&rows)];
        let starts = versions.iter().flat_map(VersionMap::entries).map(|(range, _)| range.start.clone());
        let cuts: Vec<_> = starts.filter(|start| *start > rows.start).collect::<BTreeSet<_>>().into_iter().collect();
        for range in cut(&cuts).iter().filter_map(|part| part.intersect(&rows)) {
            let (from, to) = (from.lowest(&range), to.lowest(&range));
            found.extend((from < to || (expire && from == to && to > Seq::ZERO)).then(|| (Tablet { range, ..tablet.clone() }, from, to)));
        }
    }
    Ok(found)
}

async fn request(cluster: &Cluster, table: &Table, (tablet, from, to): &ChangedTablet) -> Result<ChangesRequest> {
    let to = version::read_at(cluster, table, Some(&VersionMap::whole(*to)), &tablet.range).await?;
    Ok(ChangesRequest { from: from.0, to: Some(to), range: Some(tablet.range.clone().into()), ..ChangesRequest::default() })
}

fn rows(
    cluster: Arc<Cluster>,
    table: Arc<Table>,
    wanted: ChangesRequest,
    ages: Option<Ages>,
    from: &VersionMap,
    to: &VersionMap,
) -> Batches {
    let tablets = moved(&cluster, &table, from, to, ages.is_some_and(|ages| ages.rules != 0 && ages.from < ages.to));
    let each = move |moved| rows_of(cluster.clone(), table.clone(), moved, wanted.clone(), ages);
    stream::iter([tablets.map(|tablets| stream::iter(tablets).then(each).try_flatten())]).try_flatten().boxed()
}

async fn rows_of(
    cluster: Arc<Cluster>,
    table: Arc<Table>,
    moved: ChangedTablet,
    wanted: ChangesRequest,
    ages: Option<Ages>,
) -> Result<Batches> {
    let ChangesRequest { from, to, range, .. } = request(&cluster, &table, &moved).await?;
    let request = ChangesRequest { from, to: to.map(|to| ReadAt { ages, ..to }), range, ..wanted };
    let send = |mut client: Client, target| {
        let request = ChangesRequest { target: Some(target), ..request.clone() };
        async move { client.changes(request).await }
    };
    let (chunks, route) = cluster.call_any(Target::new(table.id, moved.0.id), Need::Version, send).await?;
    let next = |(mut reader, cluster, table): (BatchReader, Arc<Cluster>, Arc<Table>)| async move {
        let batch = reader.next(&cluster).await.inspect_err(|e| cluster.suspect(&table, e))?;
        Ok(batch.map(|batch| (batch.rows, (reader, cluster, table))))
    };
    Ok(stream::try_unfold((BatchReader::new(route, chunks), cluster, table), next).boxed())
}

async fn summaries(cluster: &Cluster, table: &Table, tablets: Vec<ChangedTablet>, estimates_rows: bool) -> Result<Vec<ChangedTimes>> {
    let asked: Vec<_> = tablets.into_iter().map(|moved| summary(cluster, table, moved, estimates_rows)).collect();
    stream::iter(asked).buffer_unordered(version::MAX_CONCURRENT_CALLS).try_collect().await
}

async fn summary(cluster: &Cluster, table: &Table, moved: ChangedTablet, estimates_rows: bool) -> Result<ChangedTimes> {
    let request = ChangesRequest { estimates_rows, ..request(cluster, table, &moved).await? };
    let send = |mut client: Client, target| {
        let request = ChangesRequest { target: Some(target), ..request.clone() };
        async move { client.changed_times(request).await }
    };
    cluster.call(table.id, moved.0.id, send).await
}
