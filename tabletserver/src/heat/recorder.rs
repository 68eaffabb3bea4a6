//! Traffic recording: the request path counts rows here. A tablet is listed at its first request of an interval, so the end of an
//! interval does not visit idle tablets.

use super::keys::{LeadingParts, hull, shorten};
use super::sampler::{Sample, SampleBudget, Sampler};
use bytes::Bytes;
use common::ids::TabletId;
use common::key::KeyRange;
use common::schema::Table;
use parking_lot::Mutex;
use protocol::rpc::master::telemetry::Activity;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use storage::Tablet;

/// The direction of traffic. Each has its own sample, so that heavy writes do not hide a key that is read often.
#[derive(Clone, Copy, Debug)]
pub enum Access {
    /// Rows are read.
    Read,
    /// Rows are written.
    Write,
}

/// The traffic of one tablet in the current interval.
#[derive(Debug, Default)]
pub struct Traffic {
    reads: Sampler,
    writes: Sampler,
    /// Held for one addition per batch of a scan.
    scans: Mutex<Option<RangeTraffic>>,
    /// Whether the [`Recorder`] lists the tablet. Whoever sets it lists the tablet.
    listed: AtomicBool,
}

/// Traffic whose keys are known only to lie in a range.
#[derive(Clone, Debug)]
pub struct RangeTraffic {
    /// The range.
    pub range: KeyRange,
    /// The traffic.
    pub activity: Activity,
}

impl RangeTraffic {
    /// Adds `self` to `total`, whose range grows to cover it.
    pub fn add_to(mut self, total: &mut Option<Self>) {
        if let Some(earlier) = total.take() {
            self.range = hull(self.range, earlier.range);
            self.activity += earlier.activity;
        }
        *total = Some(self);
    }
}

/// The keys that the rows of a scan are attributed to. Its batches hold no row keys.
#[derive(Debug)]
pub enum ScanTarget {
    /// The scan reads one row, or the rows of one value of the leading key parts.
    Key(Bytes),
    /// The scan reads within this range.
    Range(KeyRange),
}

impl ScanTarget {
    /// The target of a scan of `ranges`, or `None` if there are none.
    pub fn of(table: &Table, ranges: &[KeyRange]) -> Option<Self> {
        let range = ranges.iter().cloned().reduce(hull)?;
        let key = LeadingParts::new(table.key_schema()).common_key(&range).map(Bytes::copy_from_slice);
        Some(key.map_or_else(|| Self::Range(shorten(&range)), Self::Key))
    }
}

/// The traffic of one tablet in an interval that has ended.
#[derive(Debug)]
pub struct TabletSample {
    /// The tablet.
    pub tablet: TabletId,
    /// Its table.
    pub table: Arc<Table>,
    /// Its rows.
    pub range: KeyRange,
    /// The reads with known keys.
    pub reads: Sample,
    /// The writes.
    pub writes: Sample,
    /// The other reads.
    pub scans: Option<RangeTraffic>,
}

impl TabletSample {
    /// The exact totals.
    pub fn activity(&self) -> Activity {
        let mut total = self.scans.as_ref().map(|scans| scans.activity).unwrap_or_default();
        total +=
            Activity { reads: self.reads.rows, writes: self.writes.rows, read_bytes: self.reads.bytes, written_bytes: self.writes.bytes };
        total
    }
}

/// A tablet with traffic. It holds no [`Tablet`], which may close before the interval ends.
#[derive(Debug)]
struct ActiveTablet {
    tablet: TabletId,
    table: Arc<Table>,
    range: KeyRange,
    traffic: Arc<Traffic>,
}

/// Records the traffic of all tablets of a server.
#[derive(Debug, Default)]
pub struct Recorder {
    budget: SampleBudget,
    /// Held for one push per tablet and interval, and to take the list.
    active: Mutex<Vec<ActiveTablet>>,
}

impl Recorder {
    /// Records rows of `tablet`, each given as its key and its size.
    pub fn record<'a>(
        &self,
        tablet: &Tablet,
        traffic: &Arc<Traffic>,
        access: Access,
        rows: impl ExactSizeIterator<Item = (&'a [u8], usize)>,
    ) {
        // The heat map shows the load on owners.
        if tablet.is_replica() {
            return;
        }
        let sampler = match access {
            Access::Read => &traffic.reads,
            Access::Write => &traffic.writes,
        };
        sampler.record(&self.budget, rows);
        self.list(tablet, traffic);
    }

    /// Records one batch of a scan.
    pub fn record_scan(&self, tablet: &Tablet, traffic: &Arc<Traffic>, target: &ScanTarget, rows: usize, bytes: usize) {
        let Some(row_bytes) = bytes.checked_div(rows).filter(|_| !tablet.is_replica()) else { return };
        match target {
            ScanTarget::Key(key) => self.record(tablet, traffic, Access::Read, std::iter::repeat_n((&key[..], row_bytes), rows)),
            ScanTarget::Range(range) => {
                let activity = Activity { reads: rows as u64, read_bytes: bytes as u64, ..Activity::default() };
                RangeTraffic { range: range.clone(), activity }.add_to(&mut traffic.scans.lock());
                self.list(tablet, traffic);
            }
        }
    }

    /// Runs after the counting, and [`Self::take`] clears the flag before it reads the counts. No count stays behind unlisted.
    fn list(&self, tablet: &Tablet, traffic: &Arc<Traffic>) {
        if !traffic.listed.load(Ordering::SeqCst) && !traffic.listed.swap(true, Ordering::SeqCst) {
            let (table, range, traffic) = (tablet.table(), tablet.range().clone(), traffic.clone());
            self.active.lock().push(ActiveTablet { tablet: tablet.id(), table, range, traffic });
        }
    }

    /// Ends the interval. Returns the tablets that had traffic in it.
    pub fn take(&self) -> Vec<TabletSample> {
        let active = std::mem::take(&mut *self.active.lock());
        let end = |ActiveTablet { tablet, table, range, traffic }: ActiveTablet| {
            traffic.listed.store(false, Ordering::SeqCst);
            let scans = traffic.scans.lock().take();
            let (reads, writes) = (traffic.reads.take(&self.budget), traffic.writes.take(&self.budget));
            TabletSample { tablet, table, range, reads, writes, scans }
        };
        active.into_iter().map(end).filter(|sample| sample.activity() != Activity::default()).collect()
    }
}
