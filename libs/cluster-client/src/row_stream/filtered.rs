//! Filtered reads across tablets: key ranges and a cell filter go in, and pages of named rows come out.
//!
//! Each page is one call to the tablet that owns the next key, so a read continues through splits, moves and failovers.

use crate::Cluster;
use crate::call::{Route, is_transient};
use crate::remaining_ranges::RemainingRanges;
use crate::version;
use common::Result;
use common::cell_filter::{Filter, NamedRow};
use common::key::KeyRange;
use common::schema::{Table, TableKind};
use common::version::VersionMap;
use futures::FutureExt;
use protocol::rpc::local_read;
use protocol::rpc::tablet::{MAX_PAGE_MESSAGE_BYTES, Page, PageRead, ReadAt, Target, WirePageRead};
use std::pin::pin;
use std::sync::Arc;

/// Rows that the first page reads at most. Later pages grow, so that a short read does little work in vain.
const FIRST_SCAN_ROWS: u64 = 1024;
const SCAN_GROWTH: u64 = 8;
const MAX_SCAN_ROWS: u64 = 64 << 10;

/// A filtered read in progress. Each row is atomic, and a derived table is read at one version.
#[derive(Debug)]
pub struct FilteredRead {
    table: Arc<Table>,
    filter: Arc<Filter>,
    reverse: bool,
    remaining: RemainingRanges,
    at: Option<VersionMap>,
    rows_left: u64,
    scan_limit: u64,
}

impl FilteredRead {
    /// A read of at most `row_limit` rows that pass `filter`. The ranges may overlap.
    #[must_use]
    pub fn new(table: Arc<Table>, ranges: Vec<KeyRange>, reverse: bool, filter: Filter, row_limit: u64) -> Self {
        let (remaining, scan_limit) = (RemainingRanges::new(ranges, &KeyRange::ALL, reverse), row_limit.min(FIRST_SCAN_ROWS));
        Self { table, filter: Arc::new(filter), reverse, remaining, at: None, rows_left: row_limit, scan_limit }
    }

    /// Whether the last page has been returned.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.rows_left == 0 || self.remaining.is_empty()
    }

    /// The next page. It may be empty although the read is not [done](Self::is_done).
    ///
    /// # Errors
    /// `NotFound` if the table is gone, `Unavailable` if a tablet stays unreachable, and those of [`Filter::apply`].
    pub async fn next_page(&mut self, cluster: &Cluster) -> Result<Page> {
        let mut backoff = None;
        while !self.is_done() {
            match self.attempt(cluster).await {
                Err(e) if is_transient(&e) && Box::pin(cluster.wait_to_resume(&mut backoff, &e)).await => {}
                outcome => return outcome.inspect_err(|e| cluster.suspect(&self.table, e)),
            }
        }
        Ok(Page::default())
    }

    async fn attempt(&mut self, cluster: &Cluster) -> Result<Page> {
        let served = version::served(cluster, &self.table);
        let (tablet, part) = self.remaining.next_part(&cluster.view(), &self.table, served.as_ref())?;
        let at = match self.table.kind {
            TableKind::Derived => Box::pin(self.published(cluster, &part)).await?,
            _ => served.map_or_else(ReadAt::newest, |at| ReadAt::seq(at.lowest(&part))),
        };
        let request = PageRead {
            target: Target::new(self.table.id, tablet),
            ranges: self.remaining.within(&part),
            reverse: self.reverse,
            filter: self.filter.clone(),
            at,
            row_limit: self.rows_left,
            scan_limit: self.scan_limit,
        };
        let page = read_page(cluster, request).await?;
        cluster.traffic.add(page.rows.iter().map(NamedRow::weight).sum(), page.object_requests);
        self.rows_left = self.rows_left.saturating_sub(page.rows.len() as u64);
        self.scan_limit = (self.scan_limit * SCAN_GROWTH).min(MAX_SCAN_ROWS);
        match &page.resume_after {
            Some(key) => self.remaining.skip_through(key),
            None => self.remaining.skip_range(&part),
        }
        Ok(page)
    }

    async fn published(&mut self, cluster: &Cluster, part: &KeyRange) -> Result<ReadAt> {
        if self.at.is_none() {
            self.at = Some(VersionMap::whole(version::published(cluster, &self.table)?));
        }
        version::read_at(cluster, &self.table, self.at.as_ref(), part).await
    }
}

async fn read_page(cluster: &Cluster, request: PageRead) -> Result<Page> {
    let (view, table, tablet) = (cluster.view(), request.target.table_id(), request.target.tablet_id());
    let address = view.address(table, tablet)?;
    let reader = cluster.channels.net().local_services().and_then(|services| services.reader(address));
    let (Some(reader), Some(tablet)) = (reader, view.tablet(table, tablet)) else {
        return Box::pin(read_hedged(cluster, request)).await;
    };
    let mut reading = pin!(local_read::read_page(&*reader, request));
    // Rows in memory are ready at the first poll, and need neither a timer nor a watch of the catalog.
    match reading.as_mut().now_or_never() {
        Some(page) => page,
        None => Box::pin(cluster.answered(Route::of(tablet), reading.map(Ok))).await?,
    }
}

/// Large pages are not hedged: they take long on a healthy server too.
async fn read_hedged(cluster: &Cluster, request: PageRead) -> Result<Page> {
    if !cluster.hedge.is_enabled() || request.scan_limit > FIRST_SCAN_ROWS {
        return read_remote(cluster, request, false).await;
    }
    cluster.hedge.read(read_remote(cluster, request.clone(), false), || read_remote(cluster, request, true)).await
}

async fn read_remote(cluster: &Cluster, request: PageRead, spare: bool) -> Result<Page> {
    let (table, tablet) = (request.target.table_id(), request.target.tablet_id());
    let (client, route) = if spare { cluster.spare_client(table, tablet)? } else { cluster.client(table, tablet)? };
    let mut client = client.max_decoding_message_size(MAX_PAGE_MESSAGE_BYTES);
    Ok(cluster.answered(route, client.read_page(WirePageRead::try_from(request)?)).await?.into_inner().into())
}
