//! Selects: streams the series of one tablet of a metrics table or a roll-up.

use crate::heat::ScanTarget;
use crate::host::Host;
use common::ids::Seq;
use common::{Error, Result};
use futures::stream::{once, try_unfold};
use futures::{StreamExt, TryStreamExt};
use protocol::rpc::tablet::{SeriesPage, SeriesPages, SeriesRead};
use std::sync::Arc;
use storage::{Requests, SeriesBatches, SeriesSpec, Tablet};
use tracing::Instrument;

struct Selecting {
    host: Arc<Host>,
    tablet: Tablet,
    batches: SeriesBatches,
    /// Where the heat map counts the samples.
    heat: Option<ScanTarget>,
}

/// The pages are read while the stream is polled.
pub fn select(host: Arc<Host>, SeriesRead { target, ranges, select, at_least }: SeriesRead) -> Result<SeriesPages> {
    let span = tracing::debug_span!(target: "stele_trace", "tablet.select", tablet = target.tablet);
    let tablet = host.tablet(Some(target))?;
    if !ranges.iter().all(|range| tablet.range().covers(range)) {
        return Err(Error::not_mine(format!("a select reaches beyond tablet {}: refresh the tablet map", tablet.id())));
    }
    let heat = ScanTarget::of(&tablet.table(), &ranges);
    let pages = async move {
        super::versions::version(&host, &tablet, at_least).await?;
        let batches = tablet.select(SeriesSpec { ranges, select }, Seq::MAX).map_err(|e| host.refuse(&tablet, e))?;
        Ok::<_, Error>(try_unfold(Selecting { host, tablet, batches, heat }, move |state| state.next_page().instrument(span.clone())))
    };
    Ok(once(pages).try_flatten().boxed())
}

impl Selecting {
    async fn next_page(mut self) -> Result<Option<(SeriesPage, Self)>> {
        let (host, tablet, requests) = (&self.host, &self.tablet, Requests::default());
        let batch = requests.count(self.batches.try_next()).await.map_err(|e| host.refuse(tablet, e))?;
        host.confirm_owner(tablet).await?;
        let Some(series) = batch else { return Ok(None) };
        let page = SeriesPage { series, object_requests: requests.take() };
        if let Some(target) = &self.heat {
            let rows = page.series.iter().map(|series| series.times.len().max(1)).sum();
            host.heat.record_scan(tablet, &host.registry.meter(tablet.id()).traffic, target, rows, page.bytes());
        }
        Ok(Some((page, self)))
    }
}
