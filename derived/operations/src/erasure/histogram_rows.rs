//! The roll-ups of native histograms, which no row read of their table returns.

use cluster_client::Cluster;
use common::Result;
use common::key::KeyRange;
use common::row::Row;
use common::schema::Table;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use series_model::{InclusiveTimeRange, Select, SelectOutput, Series, key};
use std::sync::Arc;

/// Their keys, as rows without cells. Other tables have none.
pub(super) fn scan(cluster: &Arc<Cluster>, table: &Arc<Table>) -> BoxStream<'static, Result<Vec<Row>>> {
    if !table.is_rollup() {
        return stream::empty().boxed();
    }
    let rows = |Series { name, labels, times, .. }| {
        times.into_iter().map(move |time| Row { key: key::rollup_key(&name, &labels, time).into(), cells: Vec::new() })
    };
    let select = Select { matchers: Vec::new(), times: InclusiveTimeRange::ALL, output: SelectOutput::Histograms };
    cluster.select_series(table, &[KeyRange::ALL], &select).map_ok(move |page| page.into_iter().flat_map(rows).collect()).boxed()
}

/// Whether a key is one of those.
pub(super) fn has_key(table: &Table, row_key: &[u8]) -> bool {
    table.is_rollup() && key::parse(row_key).is_some_and(|(_, _, time)| key::is_histogram_time(time))
}
