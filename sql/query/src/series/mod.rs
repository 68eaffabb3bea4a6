//! Authorized reads of metrics tables: a caller, label matchers and a time range go in, and series come out.
//!
//! Samples come from a select, unless a row policy needs more than label matchers. Then they come from a scan.
//!
//! - `matchers` converts between matchers, predicates and key ranges.
//! - `scan` turns the rows of a scan under a policy into series, and `histograms` adds their native histograms.
//! - `rollup_policy` applies a row policy to selected roll-ups.
//! - `parts` joins the parts of a series.
//! - `cardinality` counts series by metric and label.

mod cardinality;
mod histograms;
mod matchers;
mod parts;
#[cfg(test)]
mod re2_tests;
mod rollup_policy;
mod scan;

pub use cardinality::Cardinality;
pub use series_model::RollupSeries;

use crate::authorization::{Caller, ReadLog};
use crate::row_predicates::label_predicates::{LABELS, NAME};
use access_policy::{Right, TableAccess};
use cardinality::CardinalityCounter;
use cluster_client::Cluster;
use common::schema::{ROLLUP_COLUMNS, Resolution, Table};
use common::time::{Micros, TimeRange};
use common::{Error, Result};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use scan::{SAMPLE_COLUMNS, SeriesScan};
use series_model::key::HISTOGRAM_OFFSET;
use series_model::{MatchOp, Matcher, NAME_LABEL, Select, SelectOutput, Series, labels};
use std::collections::BTreeSet;
use std::sync::Arc;

const TIME: &str = "time";
/// The limit on the label names or values of one result.
const MAX_LABEL_BYTES: usize = 64 << 20;

type Batches<T> = BoxStream<'static, Result<Vec<T>>>;

/// The series that satisfy all matchers and have a sample in a time range.
#[derive(Clone, Debug)]
pub struct Selector {
    /// The metric name is the label `__name__`. Without matchers, all series are selected.
    pub matchers: Vec<Matcher>,
    /// The end is exclusive.
    pub times: TimeRange,
}

/// A metrics table, or its roll-up, as one caller may read it. Results are in key order, and have each series once.
///
/// A read fails with `PermissionDenied` if it needs a column that is masked or not granted.
#[derive(Clone, Debug)]
pub struct SeriesReader {
    cluster: Arc<Cluster>,
    caller: Caller,
    table: Arc<Table>,
    access: Option<Arc<TableAccess>>,
    log: ReadLog,
}

impl SeriesReader {
    /// Opens a metrics table. Reads are recorded in `log`.
    ///
    /// # Errors
    /// `PermissionDenied` whether or not the table exists, `NotFound`, and `InvalidArgument` for another kind of table.
    pub fn open(cluster: &Arc<Cluster>, caller: &Caller, table: &str, log: ReadLog) -> Result<Self> {
        let reader = Self::find(cluster, caller, table, log)?.ok_or_else(|| caller.not_found(&cluster.catalog(), table))?;
        if !reader.table.is_metrics() {
            return Err(Error::invalid(format!("'{table}' is not a metrics table: name one that has the setting 'metrics', or use SQL")));
        }
        Ok(reader)
    }

    fn find(cluster: &Arc<Cluster>, caller: &Caller, name: &str, log: ReadLog) -> Result<Option<Self>> {
        caller.require_on(Right::Read, name).inspect_err(|_| log.deny(name))?;
        let Some(table) = caller.catalog().unwrap_or_else(|| cluster.catalog()).table(name).cloned() else { return Ok(None) };
        let access = caller.read(&table).inspect_err(|_| log.deny(name))?;
        Ok(Some(Self { cluster: cluster.clone(), caller: caller.clone(), table, access, log }))
    }

    /// The cluster that it reads from.
    #[must_use]
    pub fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// The table.
    #[must_use]
    pub fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// The resolutions that hold a time range before the table's boundary, oldest first, each with its intervals in that range.
    #[must_use]
    pub fn rollup_parts(&self, times: TimeRange) -> Vec<(Resolution, TimeRange)> {
        let within = |(resolution, part): (Resolution, TimeRange)| {
            let (start, end) = (times.start.max(part.start), times.end.min(part.end));
            (start < end).then(|| (resolution, TimeRange { start: resolution.floor(start), end }))
        };
        self.table.rollup_parts(self.cluster.clock().now()).into_iter().filter_map(within).collect()
    }

    /// The reader of one of the table's roll-ups, unless that is missing.
    ///
    /// # Errors
    /// `PermissionDenied` without the right to read the roll-up.
    pub fn rollup(&self, resolution: Resolution) -> Result<Option<Self>> {
        let name = resolution.table_name(&self.table.name);
        Ok(Self::find(&self.cluster, &self.caller, &name, self.log.clone())?.filter(|reader| reader.table.is_rollup()))
    }

    /// The series with their samples, including stale markers.
    pub fn select(&self, selector: &Selector) -> Batches<Series> {
        parts::joined(self.read(selector, SelectOutput::Samples))
    }

    /// The series without samples.
    pub fn series(&self, selector: &Selector) -> Batches<Series> {
        parts::joined(self.read(selector, SelectOutput::Series))
    }

    /// The intervals that start in the time range, from a reader of [`Self::rollup`].
    pub fn rollups(&self, selector: &Selector) -> Batches<RollupSeries> {
        let decode = |page: Result<Vec<Series>>| -> Result<Vec<RollupSeries>> {
            page?.into_iter().map(|series| RollupSeries::try_from(series).map_err(|e| Error::corrupt(e.to_string()))).collect()
        };
        parts::joined(self.read(selector, SelectOutput::Samples).map(|pages| pages.map(decode).boxed()))
    }

    /// The label names of the series, including `__name__`.
    ///
    /// # Errors
    /// Those of the read, and `InvalidArgument` above 64 MiB.
    pub async fn label_names(&self, selector: &Selector) -> Result<BTreeSet<String>> {
        let names = |series: Series| labels::iter(&series.labels).map(|(name, _)| name.into_owned()).chain([NAME_LABEL.into()]).collect();
        distinct(self.read(selector, SelectOutput::LabelNames)?, names).await
    }

    /// The values of one label of the series.
    ///
    /// # Errors
    /// As [`Self::label_names`].
    pub async fn label_values(&self, label: &str, selector: &Selector) -> Result<BTreeSet<String>> {
        let output = SelectOutput::LabelValues(label.to_owned());
        if label == NAME_LABEL {
            return distinct(self.read(selector, output)?, |series| vec![series.name]).await;
        }
        // This lets the index skip blocks without the label.
        let mut selector = selector.clone();
        selector.matchers.extend(Matcher::new(label, MatchOp::NotEqual, ""));
        distinct(self.read(&selector, output)?, |series| labels::get(&series.labels, label).into_iter().map(Into::into).collect()).await
    }

    /// Counts the series, and lists the `top` metrics and labels with the most.
    ///
    /// # Errors
    /// Those of the read, and `InvalidArgument` for too many distinct labels.
    pub async fn cardinality(&self, selector: &Selector, top: usize) -> Result<Cardinality> {
        let (mut batches, mut counter) = (self.series(selector), CardinalityCounter::new(top));
        while let Some(batch) = batches.try_next().await? {
            batch.iter().try_for_each(|series| counter.add(series))?;
        }
        Ok(counter.finish())
    }

    fn read(&self, selector: &Selector, output: SelectOutput) -> Result<Batches<Series>> {
        let wants_samples = output == SelectOutput::Samples;
        let columns = if self.table.is_metrics() { SAMPLE_COLUMNS } else { &ROLLUP_COLUMNS };
        self.authorize(if wants_samples { columns } else { &[] })?;
        match (self.access.as_deref().map_or_else(|| Some(Vec::new()), matchers::of_policy), self.access.clone()) {
            (Some(policy), _) => self.select_with(policy, selector, output),
            (None, Some(access)) if !self.table.is_metrics() && !access.hides_all_rows() => {
                let (table, pages) = (self.table.clone(), self.select_with(Vec::new(), selector, SelectOutput::Samples)?);
                Ok(pages.map(move |page| rollup_policy::visible(&table, &access, page?, wants_samples)).boxed())
            }
            _ if wants_samples => self.scan(selector).samples(),
            _ => self.scan(selector).series(),
        }
    }

    fn select_with(&self, mut matchers: Vec<Matcher>, selector: &Selector, output: SelectOutput) -> Result<Batches<Series>> {
        matchers.extend_from_slice(&selector.matchers);
        let TimeRange { start, end } = selector.times;
        let last = if end == Micros::MAX { end.0 } else { end.0.saturating_sub(1) };
        let times = series_model::InclusiveTimeRange::new(start.0, if self.table.is_metrics() { last } else { last | HISTOGRAM_OFFSET });
        let ranges = matchers::key_ranges(&self.table, &matchers)?;
        Ok(self.cluster.select_series(&self.table, &ranges, &Select { matchers, times, output }))
    }

    fn scan<'a>(&'a self, selector: &'a Selector) -> SeriesScan<'a> {
        SeriesScan { cluster: &self.cluster, table: &self.table, access: self.access.as_ref(), selector }
    }

    /// Requires the stored values of the key and of `columns`, and logs the read. A series with masked labels would have no identity.
    fn authorize(&self, columns: &[&str]) -> Result<()> {
        let Some(access) = &self.access else { return Ok(()) };
        let (table, read) = (&self.table.name, [&[NAME, LABELS, TIME][..], columns].concat());
        access.check_enforceable().inspect_err(|_| self.log.deny(table))?;
        if let Some(column) = read.iter().find(|column| !access.is_clear(column)) {
            self.log.deny(table);
            return Err(Error::denied(format!("an access policy restricts the column '{column}' of '{table}': read the table with SQL")));
        }
        self.log.add(access, |column| read.contains(&column));
        Ok(())
    }
}

async fn distinct(mut batches: Batches<Series>, texts: impl Fn(Series) -> Vec<String>) -> Result<BTreeSet<String>> {
    let (mut found, mut bytes) = (BTreeSet::new(), 0);
    while let Some(batch) = batches.try_next().await? {
        for text in batch.into_iter().flat_map(&texts) {
            let size = text.len() + size_of::<String>();
            bytes += if found.insert(text) { size } else { 0 };
        }
        if bytes > MAX_LABEL_BYTES {
            let limit = MAX_LABEL_BYTES >> 20;
            return Err(Error::invalid(format!("the label names or values exceed {limit} MiB: add matchers, or shorten the time range")));
        }
    }
    Ok(found)
}
