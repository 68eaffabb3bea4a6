//! Counts the rows of an ingest whose event time lies in the future or has expired, and warns of those that lifetime totals ignore.

use super::Ingested;
use cluster_client::Cluster;
use common::row::columnar::ColumnarRows;
use common::row::packed::PackedRows;
use common::schema::Table;
use common::time::Micros;
use operations::deploy::totals::late_write_notice;
use std::time::Duration;

/// Rows with an event time further in the future are counted in `ahead`. They indicate a wrong clock or time unit.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(600);

impl Ingested {
    pub(super) fn count_packed(&mut self, table: &Table, rows: &PackedRows, cluster: &Cluster) {
        self.count(table, rows.iter().filter_map(|row| row.head.timestamp), cluster);
    }

    pub(super) fn count_columnar(&mut self, table: &Table, rows: &ColumnarRows, cluster: &Cluster) {
        let keys = table.key_schema();
        if keys.has_time() {
            self.count(table, rows.keys().filter_map(|key| keys.event_time(key)), cluster);
        }
    }

    fn count(&mut self, table: &Table, times: impl Iterator<Item = Micros>, cluster: &Cluster) {
        let (now, mut earliest) = (cluster.clock().now(), Micros::MAX);
        let (oldest, newest) = (table.max_age().map_or(Micros::MIN, |age| now.before(age)), now.after(MAX_CLOCK_SKEW));
        for time in times {
            self.expired += u64::from(time < oldest);
            self.ahead += u64::from(time > newest);
            earliest = earliest.min(time);
        }
        let late = late_write_notice(&cluster.catalog(), table, earliest, now).filter(|notice| !self.warnings.contains(notice));
        self.warnings.extend(late);
    }
}
