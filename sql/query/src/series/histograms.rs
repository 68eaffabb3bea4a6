//! Native histograms under a row policy. A scan decides which samples are visible, but shows a histogram as a stale marker.

use super::Batches;
use cluster_client::Cluster;
use common::Result;
use common::key::KeyRange;
use common::schema::Table;
use futures::{StreamExt, TryStreamExt};
use series_model::key::row_key;
use series_model::{InclusiveTimeRange, Select, SelectOutput, Series, is_stale};
use std::sync::Arc;

/// Adds the histograms that the stale markers of scanned series stand for.
pub(super) fn restored(cluster: Arc<Cluster>, table: Arc<Table>, pages: Batches<Series>) -> Batches<Series> {
    pages.and_then(move |page| restore(cluster.clone(), table.clone(), page)).boxed()
}

async fn restore(cluster: Arc<Cluster>, table: Arc<Table>, mut page: Vec<Series>) -> Result<Vec<Series>> {
    let (ranges, times): (Vec<_>, Vec<_>) = page.iter().filter_map(marked).unzip();
    let Some(times) = times.into_iter().reduce(InclusiveTimeRange::union) else { return Ok(page) };
    let mut found = cluster.select_series(&table, &ranges, &Select { matchers: Vec::new(), times, output: SelectOutput::Histograms });
    while let Some(parts) = found.try_next().await? {
        for part in parts {
            let Ok(at) = page.binary_search_by(|series| (&series.name, &series.labels).cmp(&(&part.name, &part.labels))) else { continue };
            let Series { times, values, composites, .. } = &mut page[at];
            composites
                .extend(part.composites.into_iter().filter(|(time, _)| times.binary_search(time).is_ok_and(|at| is_stale(values[at]))));
        }
    }
    Ok(page)
}

/// The keys and the times from the first stale marker of a series through its last.
fn marked(series: &Series) -> Option<(KeyRange, InclusiveTimeRange)> {
    let first = series.times[series.values.iter().copied().position(is_stale)?];
    let last = series.times[series.values.iter().copied().rposition(is_stale)?];
    let key = |time| row_key(&series.name, &series.labels, time);
    Some((KeyRange::new(key(first), KeyRange::single(&key(last)).end), InclusiveTimeRange::new(first, last)))
}
