//! Counts the rows of an ingest whose event time lies in the future or has expired.

use super::Ingested;
use common::row::columnar::ColumnarRows;
use common::row::packed::PackedRows;
use common::schema::Table;
use common::time::Micros;
use std::time::Duration;

/// Rows with an event time further in the future are counted in `ahead`. They indicate a wrong clock or time unit.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(600);

impl Ingested {
    pub(super) fn count_packed(&mut self, table: &Table, rows: &PackedRows, now: Micros) {
        self.count(table, rows.iter().filter_map(|row| row.head.timestamp), now);
    }

    pub(super) fn count_columnar(&mut self, table: &Table, rows: &ColumnarRows, now: Micros) {
        let keys = table.key_schema();
        if keys.has_time() {
            self.count(table, rows.keys().filter_map(|key| keys.event_time(key)), now);
        }
    }

    fn count(&mut self, table: &Table, times: impl Iterator<Item = Micros>, now: Micros) {
        let (oldest, newest) = (table.max_age().map_or(Micros::MIN, |age| now.before(age)), now.after(MAX_CLOCK_SKEW));
        for time in times {
            self.expired += u64::from(time < oldest);
            self.ahead += u64::from(time > newest);
        }
    }
}
