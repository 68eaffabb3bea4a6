//! Filtered reads: applies a cell filter to a tablet's rows until a page is full.

use super::{Reading, RowSize, count_read, record_miss, version};
use crate::host::Host;
use common::cell_filter::{Filter, ReadStats};
use common::ids::Seq;
use common::row::{ReadSpec, Row};
use common::schema::Table;
use common::{Error, Result};
use protocol::rpc::local_read::RowBatch;
use protocol::rpc::tablet::{Page, PageRead};
use storage::{Requests, Tablet};

/// A page ends with the row that takes its output beyond this size.
const MAX_OUTPUT_BYTES: usize = 4 << 20;
/// The stored bytes after which a page ends, even if the filter has passed nothing.
const MAX_INPUT_BYTES: usize = 32 << 20;
/// The filter steps after which a page ends.
const MAX_STEPS: u64 = 4_000_000;

/// Reads one page.
pub async fn read_page(host: &Host, request: PageRead) -> Result<Page> {
    let PageRead { target, ranges, reverse, filter, at, row_limit, scan_limit } = request;
    let tablet = host.readable_tablet(Some(target)).await?;
    if !ranges.iter().all(|range| tablet.range().covers(range)) {
        return Err(Error::not_mine(format!("a read reaches beyond tablet {}: refresh the tablet map", tablet.id())));
    }
    let at = if Seq(at.seq) == Seq::MAX { Seq::MAX } else { Box::pin(version(host, &tablet, Some(at))).await? };
    host.settle(&tablet, &ranges, at).await?;
    let table = tablet.table();
    let spec = ReadSpec { reverse, row_limit: scan_limit, ..filter.read_spec(&table, ranges) };
    let mut builder = PageBuilder::new(&table, &filter, row_limit, scan_limit);
    let object_requests = match spec.ranges.as_slice() {
        [range] if range.is_single() => builder.look_up(host, &tablet, &range.start, &spec, at).await?,
        _ => Box::pin(builder.scan(host, Reading::open(host, tablet, spec, at, false)?)).await?,
    };
    // A server that has stopped serving during the read must not return the result.
    host.lease.check()?;
    Ok(Page { rows_seen: builder.stats.rows_seen, cells_seen: builder.stats.cells_seen, object_requests, ..builder.page })
}

struct PageBuilder<'a> {
    table: &'a Table,
    filter: &'a Filter,
    row_limit: u64,
    scan_limit: u64,
    page: Page,
    stats: ReadStats,
    input_bytes: usize,
    output_bytes: usize,
}

impl<'a> PageBuilder<'a> {
    fn new(table: &'a Table, filter: &'a Filter, row_limit: u64, scan_limit: u64) -> Self {
        Self { table, filter, row_limit, scan_limit, page: Page::default(), stats: ReadStats::default(), input_bytes: 0, output_bytes: 0 }
    }

    /// Adds the row of one key. Returns the number of requests to the object store.
    async fn look_up(&mut self, host: &Host, tablet: &Tablet, key: &[u8], spec: &ReadSpec, at: Seq) -> Result<u64> {
        let (meter, requests) = (host.registry.meter(tablet.id()), Requests::default());
        match requests.count(tablet.read_row(key, spec, at)).await.map_err(|e| host.refuse(tablet, e))? {
            Some(row) => {
                count_read(host, tablet, &meter, &[RowSize::of(&row)]);
                self.page.rows.extend(self.filter.apply(self.table, row, &mut self.stats)?);
            }
            None => record_miss(host, tablet, &meter, key),
        }
        Ok(requests.take())
    }

    /// Adds rows until the page is full. Returns the number of requests to the object store.
    async fn scan(&mut self, host: &Host, mut reading: Reading) -> Result<u64> {
        // The size limit applies to the filter's output.
        reading.limits_row_size = false;
        while let Some(RowBatch::Cells(rows)) = reading.next(host).await? {
            for row in rows {
                let key = row.key.clone();
                self.push(row)?;
                if self.is_full() {
                    self.page.resume_after = Some(key);
                    return Ok(reading.requests.take());
                }
            }
            tokio::task::yield_now().await;
        }
        Ok(reading.requests.take())
    }

    fn push(&mut self, row: Row) -> Result<()> {
        self.input_bytes += row.bytes();
        if let Some(row) = self.filter.apply(self.table, row, &mut self.stats)? {
            self.output_bytes += row.weight();
            self.page.rows.push(row);
        }
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.page.rows.len() as u64 >= self.row_limit
            || self.stats.rows_seen >= self.scan_limit
            || self.output_bytes >= MAX_OUTPUT_BYTES
            || self.input_bytes >= MAX_INPUT_BYTES
            || self.stats.steps >= MAX_STEPS
    }
}
