//! Selects across tablets: key ranges, label matchers and a time range go in, and series come out in key order.
//!
//! Several tablets are read at once. After a split, a move or a failover, a select resumes behind the last returned sample.

use crate::Cluster;
use crate::call::{Route, is_transient};
use crate::remaining_ranges::RemainingRanges;
use crate::version;
use common::backoff::Backoff;
use common::key::KeyRange;
use common::schema::{Table, TableKind};
use common::{Error, Result};
use futures::stream::{self, BoxStream, try_unfold};
use futures::{FutureExt, StreamExt, TryStreamExt};
use protocol::rpc::tablet::{SeriesPage, SeriesPages, SeriesRead, Target, WireSeriesPage, WireSeriesRead};
use series_model::key::write_row_key;
use series_model::{Select, Series};
use std::future::ready;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;
use tracing::Instrument;

const CONCURRENT_TABLETS: usize = 8;
/// The pages, of 1 to 2 MiB, that each tablet is read ahead.
const BUFFERED_PAGES: usize = 4;

type Batches = BoxStream<'static, Result<Vec<Series>>>;

impl Cluster {
    /// The newest state of the selected series of a metrics table or a roll-up. A series may come in consecutive parts.
    pub fn select_series(self: &Arc<Self>, table: &Arc<Table>, ranges: &[KeyRange], select: &Select) -> Batches {
        let tablets = match self.tablets_in(table, ranges) {
            Ok(tablets) => tablets,
            Err(e) => return stream::once(ready(Err(e))).boxed(),
        };
        let part = |bounds: &KeyRange| {
            let remaining = RemainingRanges::new(ranges.to_vec(), bounds, false);
            let cursor =
                Cursor { cluster: self.clone(), table: table.clone(), select: select.clone(), remaining, open: None, backoff: None };
            try_unfold(Box::new(cursor), |mut cursor| async { Ok(cursor.next().await?.map(|batch| (batch, cursor))) }).boxed()
        };
        if tablets.len() <= 1 {
            return part(&KeyRange::ALL);
        }
        let parts: Vec<Batches> = tablets.iter().map(|tablet| part(&tablet.range)).collect();
        stream::iter(parts).map(|part| ready(read_ahead(part))).buffered(CONCURRENT_TABLETS).flatten().boxed()
    }
}

/// Runs a stream on its own task, which ends when the result is dropped.
fn read_ahead(mut batches: Batches) -> Batches {
    let (sender, receiver) = mpsc::channel(BUFFERED_PAGES);
    let forward = async move {
        while let Some(batch) = batches.try_next().await?
            && sender.send(batch).await.is_ok()
        {}
        Ok::<_, Error>(())
    };
    let task = AbortOnDropHandle::new(tokio::spawn(forward.in_current_span()));
    let received = try_unfold((receiver, task), |(mut receiver, task)| async move {
        match receiver.recv().await {
            Some(batch) => Ok(Some((batch, (receiver, task)))),
            None => task.await.map_err(|e| Error::internal(format!("a select has failed: {e}")))?.map(|()| None),
        }
    });
    received.boxed()
}

struct Cursor {
    cluster: Arc<Cluster>,
    table: Arc<Table>,
    select: Select,
    remaining: RemainingRanges,
    open: Option<OpenSelect>,
    backoff: Option<Backoff>,
}

struct OpenSelect {
    route: Route,
    range: KeyRange,
    pages: Pages,
}

enum Pages {
    /// From a tablet server in this process, without encoding.
    Local(SeriesPages),
    Remote(Box<Streaming<WireSeriesPage>>),
}

impl OpenSelect {
    async fn next(&mut self, cluster: &Cluster) -> Result<Option<SeriesPage>> {
        match &mut self.pages {
            Pages::Local(pages) => cluster.answered(self.route, pages.try_next().map(Ok)).await?,
            Pages::Remote(pages) => cluster.answered(self.route, pages.message()).await?.map(SeriesPage::try_from).transpose(),
        }
    }
}

impl Cursor {
    async fn next(&mut self) -> Result<Option<Vec<Series>>> {
        while !self.remaining.is_empty() {
            match self.step().await {
                Ok(series) if series.is_empty() => {}
                Ok(series) => return Ok(Some(series)),
                Err(error) => {
                    // A former owner can fail in any way, for example on a file that the new owner has deleted.
                    let has_moved = self.open.take().is_some_and(|open| open.route.is_stale(&self.cluster.view()));
                    if !(has_moved || is_transient(&error)) || !self.cluster.wait_to_resume(&mut self.backoff, &error).await {
                        return Err(error);
                    }
                }
            }
        }
        Ok(None)
    }

    /// Opens the next tablet, or takes a page from the open one.
    async fn step(&mut self) -> Result<Vec<Series>> {
        let Some(open) = &mut self.open else {
            self.open = Some(self.open_next().await?);
            return Ok(Vec::new());
        };
        let Some(page) = open.next(&self.cluster).await? else {
            self.remaining.skip_range(&open.range);
            (self.open, self.backoff) = (None, None);
            return Ok(Vec::new());
        };
        self.cluster.traffic.add(page.bytes(), page.object_requests);
        if let Some(last) = page.series.last() {
            let mut key = self.table.key_schema().prefix();
            write_row_key(&last.name, &last.labels, last.times.last().copied().unwrap_or(i64::MAX), &mut key);
            self.remaining.skip_through(&key.into());
            self.backoff = None;
        }
        Ok(page.series)
    }

    async fn open_next(&mut self) -> Result<OpenSelect> {
        let mut at_least = None;
        if self.table.kind == TableKind::Derived {
            let published = self.cluster.snapshot(&self.table).await?;
            at_least = Some(version::read_at(&self.cluster, &self.table, Some(&published), &KeyRange::ALL).await?);
        }
        let (cluster, view, table) = (&self.cluster, self.cluster.view(), self.table.id);
        let (tablet, range) = self.remaining.next_part(&view, &self.table, None)?;
        let request =
            SeriesRead { target: Target::new(table, tablet), ranges: self.remaining.within(&range), select: self.select.clone(), at_least };
        let address = view.address(table, tablet)?;
        let reader = cluster.channels.net().local_services().and_then(|services| services.reader(address));
        if let (Some(reader), Some(tablet)) = (reader, view.tablet(table, tablet)) {
            return Ok(OpenSelect { route: Route::of(tablet), range, pages: Pages::Local(reader.select(request)?) });
        }
        let (mut client, route) = cluster.client(table, tablet)?;
        let pages = Box::pin(cluster.answered(route, client.select(WireSeriesRead::try_from(request)?))).await?.into_inner();
        Ok(OpenSelect { route, range, pages: Pages::Remote(Box::new(pages)) })
    }
}
