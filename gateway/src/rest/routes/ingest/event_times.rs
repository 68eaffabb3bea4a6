//! Counts the rows of an ingest whose event time lies in the future or has expired, and warns of those that lifetime totals do not count.

use super::Ingested;
use cluster_client::Cluster;
use common::row::columnar::ColumnarRows;
use common::row::packed::PackedRows;
use common::schema::Table;
use common::time::Micros;
use operations::deploy::totals::{MAX_TIME_AHEAD, write_notices};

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
        let now = cluster.clock().now();
        let (oldest, newest) = (table.max_age().map_or(Micros::MIN, |age| now.before(age)), now.after(MAX_TIME_AHEAD));
        let counted = times.inspect(|time| {
            self.expired += u64::from(*time < oldest);
            self.ahead += u64::from(*time > newest);
        });
        let mut notices = write_notices(&cluster.catalog(), table, counted, now);
        notices.retain(|notice| !self.warnings.contains(notice));
        self.warnings.extend(notices);
    }
}
