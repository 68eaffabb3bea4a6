//! Row reads across tablets: a read spec goes in, and one stream of rows in key order comes out.
//!
//! After a transient failure the read resumes behind the last returned key. The first request to each tablet may be hedged.
//!
//! `single_tablet` serves small reads without a stream. `filtered` reads pages through a cell filter.

mod filtered;
mod single_tablet;

pub use filtered::FilteredRead;
pub use single_tablet::TabletRows;

use super::Cluster;
use super::call::{Client, Route, is_transient};
use super::consistency::Need;
use super::version;
use crate::remaining_ranges::RemainingRanges;
use common::Result;
use common::backoff::Backoff;
use common::key::KeyRange;
use common::row::{ReadSpec, Row};
use common::schema::{Table, TableKind};
use common::version::VersionMap;
use futures::stream::{BoxStream, StreamExt, try_unfold};
use protocol::rpc::tablet::{ReadRequest, ReadResponse, Target};
use std::sync::Arc;
use tonic::Streaming;

impl Cluster {
    /// [`Self::read`] without `at`, but with the rows that a source has not published.
    pub fn read_newest(self: &Arc<Self>, table: &Arc<Table>, spec: ReadSpec) -> BoxStream<'static, Result<Vec<Row>>> {
        read(self.clone(), table.clone(), spec, None)
    }
}

pub(super) fn read(
    cluster: Arc<Cluster>,
    table: Arc<Table>,
    spec: ReadSpec,
    at: Option<VersionMap>,
) -> BoxStream<'static, Result<Vec<Row>>> {
    let left = if spec.row_limit == 0 { u64::MAX } else { spec.row_limit };
    let remaining = RemainingRanges::new(spec.ranges.clone(), &KeyRange::ALL, spec.reverse);
    let cursor = Cursor { cluster, table, spec, at, remaining, left, open: None, backoff: None };
    try_unfold(cursor, |mut cursor| async { Ok(cursor.next().await?.map(|rows| (rows, cursor))) }).boxed()
}

/// Where a read stands: what of its ranges is still to come, and the stream it comes from.
struct Cursor {
    cluster: Arc<Cluster>,
    table: Arc<Table>,
    spec: ReadSpec,
    at: Option<VersionMap>,
    remaining: RemainingRanges,
    /// Rows still wanted.
    left: u64,
    open: Option<OpenRead>,
    backoff: Option<Backoff>,
}

/// The open response stream of one tablet.
struct OpenRead {
    route: Route,
    range: KeyRange,
    /// What came first, until it is taken.
    first: Option<Option<ReadResponse>>,
    stream: Streaming<ReadResponse>,
}

impl OpenRead {
    async fn message(&mut self, cluster: &Cluster) -> Result<Option<ReadResponse>> {
        match self.first.take() {
            Some(first) => Ok(first),
            None => cluster.answered(self.route, self.stream.message()).await,
        }
    }
}

/// Sends a read of `range` and waits for the first message of the answer.
async fn begin(cluster: &Cluster, (mut client, route): (Client, Route), range: KeyRange, request: ReadRequest) -> Result<OpenRead> {
    let mut stream = cluster.read_body(cluster.answered(route, client.read(request)).await?);
    let first = Some(cluster.answered(route, stream.message()).await?);
    Ok(OpenRead { route, range, first, stream })
}

impl Cursor {
    async fn next(&mut self) -> Result<Option<Vec<Row>>> {
        loop {
            if self.left == 0 || (self.remaining.is_empty() && self.open.is_none()) {
                return Ok(None);
            }
            match self.step().await {
                Ok(Some(rows)) => return Ok(Some(rows)),
                Ok(None) => {}
                Err(e) if is_transient(&e) && self.cluster.wait_to_resume(&mut self.backoff, &e).await => self.open = None,
                Err(e) => {
                    self.cluster.suspect(&self.table, &e);
                    return Err(e);
                }
            }
        }
    }

    /// Opens the next tablet's stream, or takes rows from the open one; `None`: nothing yet.
    async fn step(&mut self) -> Result<Option<Vec<Row>>> {
        let Some(open) = &mut self.open else {
            self.open = Some(self.open_next().await?);
            return Ok(None);
        };
        match open.message(&self.cluster).await? {
            Some(message) => {
                self.backoff = None;
                let rows: Vec<Row> = message.rows.into_iter().map(Into::into).collect();
                self.cluster.traffic.add(rows.iter().map(Row::bytes).sum(), message.object_requests);
                self.cluster.traffic.add_cpu(message.cpu_us);
                let Some(last) = rows.last() else { return Ok(None) };
                self.remaining.skip_through(&last.key);
                self.left = self.left.saturating_sub(rows.len() as u64);
                Ok(Some(rows))
            }
            None => {
                self.remaining.skip_range(&open.range);
                self.open = None;
                Ok(None)
            }
        }
    }

    async fn open_next(&mut self) -> Result<OpenRead> {
        if self.at.is_none() && self.table.kind == TableKind::Derived {
            let published = version::published(&self.cluster, &self.table)?;
            self.at = Some(version::readable(&self.cluster, &self.table, &self.spec.ranges, published).await?);
        }
        let (tablet, range) = self.remaining.next_part(&self.cluster.view(), &self.table, self.at.as_ref())?;
        let at = version::read_at(&self.cluster, &self.table, self.at.as_ref(), &range).await?;
        let ranges = self.remaining.within(&range);
        let row_limit = if self.left == u64::MAX { 0 } else { self.left };
        let spec = ReadSpec { ranges, row_limit, ..self.spec.clone() };
        let (cluster, table) = (&self.cluster, self.table.id);
        let request =
            ReadRequest { target: Some(Target::new(table, tablet)), spec: Some(spec.into()), at: Some(at), accepts_packed: false };
        if cluster.relaxed.is_some() {
            let send = |client, route, target| {
                begin(cluster, (client, route), range.clone(), ReadRequest { target: Some(target), ..request.clone() })
            };
            return cluster.read_any(Target::new(table, tablet), Need::of(self.at.is_some()), false, send).await;
        }
        let again = request.clone();
        let first = begin(cluster, cluster.client(table, tablet)?, range.clone(), request);
        let second = || async move { begin(cluster, cluster.spare_client(table, tablet)?, range, again).await };
        cluster.hedge.read(first, second).await
    }
}
