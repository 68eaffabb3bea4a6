//! Roll-ups of native histograms. SQL sees no histogram, so the expiry computes these itself, from hours that are about to expire.

use super::amendment::{BATCH_ROWS, RollupTable};
use super::samples::Samples;
use super::summary::{Rows, Summary};
use common::key::KeyRange;
use common::row::ReadSpec;
use common::schema::{Resolution, Table};
use common::time::Micros;
use common::value::Value;
use common::{Error, Result};
use futures::TryStreamExt;
use futures::stream::BoxStream;
use protocol::rpc::master::ExpiryStep;
use runner::table::stored_row::checksum;
use series_model::{InclusiveTimeRange, Select, SelectOutput, Series};
use std::collections::HashSet;
use std::sync::Arc;

/// An amendment ends at this many bytes of encoded roll-ups. Decoded, they take about six times as much.
const BATCH_BYTES: usize = 4 << 20;

/// Makes the roll-ups of the unexpired hours before `end` equal to their histograms. It writes only those that differ.
pub(super) async fn roll_up(samples: &Samples<'_>, end: Micros) -> Result<()> {
    for rollup in RollupTable::all(samples.cluster, samples.table)? {
        let start = rollup.resolution.window().ceil(samples.table.expired_before()).max(rollup.kept_from());
        let (mut pass, mut end) = (Pass { source: samples.table, rollup: &rollup, rows: Rows::new(), bytes: 0 }, end);
        if !pass.has_histograms(start, end).await? {
            continue;
        }
        // One day with samples at a time, which bounds the memory.
        while start < end {
            let last = samples.end_of_last_hour(start, end).await?;
            let from = last.map_or(start, |last| Resolution::DAILY.floor(Micros(last.0 - 1)).max(start));
            pass.compare(from, end).await?;
            end = from;
        }
    }
    Ok(())
}

/// The changes to one roll-up that are not published yet.
struct Pass<'a> {
    source: &'a Arc<Table>,
    rollup: &'a RollupTable,
    rows: Rows<Option<Summary>>,
    bytes: usize,
}

impl Pass<'_> {
    fn select(&self, table: &Arc<Table>, start: Micros, end: Micros) -> BoxStream<'static, Result<Vec<Series>>> {
        let select = Select { matchers: Vec::new(), times: InclusiveTimeRange::new(start.0, end.0 - 1), output: SelectOutput::Histograms };
        self.rollup.cluster.select_series(table, &[KeyRange::ALL], &select)
    }

    async fn has_histograms(&self, start: Micros, end: Micros) -> Result<bool> {
        let (mut stored, mut samples) = (self.select(&self.rollup.table, start, end), self.select(self.source, start, end));
        Ok(start < end && (stored.try_next().await?.is_some() || samples.try_next().await?.is_some()))
    }

    async fn compare(&mut self, start: Micros, end: Micros) -> Result<()> {
        let (mut unmatched, mut pages) = (HashSet::new(), self.select(&self.rollup.table, start, end));
        while let Some(page) = pages.try_next().await? {
            unmatched.extend(self.checksums(&page)?.into_values());
        }
        self.write(start, end, &mut unmatched).await?;
        pages = self.select(&self.rollup.table, start, end);
        while !unmatched.is_empty() {
            let Some(page) = pages.try_next().await? else { break };
            let vanished = self.checksums(&page)?.into_iter().filter(|(_, checksum)| unmatched.contains(checksum));
            self.rows.extend(vanished.map(|(key, _)| (key, None)));
            self.publish().await?;
        }
        Ok(())
    }

    fn checksums(&self, page: &[Series]) -> Result<Rows<u64>> {
        let mut checksums = Rows::new();
        for series in page {
            for (key, summary) in Summary::stored(series)? {
                let sum = checksum(&key, &self.rollup.cells(&key, Some(&summary))?);
                checksums.insert(key, sum);
            }
        }
        Ok(checksums)
    }

    /// Computes all roll-ups. Those whose checksums are `unmatched` are removed from that set, and the others are written.
    async fn write(&mut self, start: Micros, end: Micros, unmatched: &mut HashSet<u64>) -> Result<()> {
        // An interval can continue in the next part of its series.
        let (mut pages, mut open) = (self.select(self.source, start, end), None::<(Vec<u8>, Summary)>);
        let (mut name, mut is_excluded) = (None, false);
        while let Some(page) = pages.try_next().await? {
            for series in &page {
                if name.as_ref() != Some(&series.name) {
                    is_excluded = self.has_opted_out(&series.name).await?;
                    name = Some(series.name.clone());
                }
                if is_excluded {
                    continue;
                }
                for (key, samples) in Summary::of_samples(series, self.rollup.resolution)? {
                    self.add(open.take_if(|(earlier, _)| *earlier != key), unmatched)?;
                    open = Some(key).zip(Summary::concatenate(open.iter().map(|(_, summary)| summary).chain(&samples)));
                }
            }
            if self.bytes >= BATCH_BYTES || self.rows.len() >= BATCH_ROWS {
                self.publish().await?;
            }
        }
        self.add(open, unmatched)?;
        self.publish().await
    }

    /// The anti join that the roll-up's SQL applies to floats. The subject of a metrics table is always the metric name.
    async fn has_opted_out(&self, name: &str) -> Result<bool> {
        let Some(list) = self.source.spec.subject.as_ref().and_then(|subject| subject.opt_out_for(None)) else { return Ok(false) };
        let list = self.rollup.cluster.table(list)?;
        let prefixes = list.key_schema().prefixes(&[Some(Value::String(name.to_owned()))])?;
        let ranges = prefixes.iter().map(|prefix| KeyRange::prefix(prefix)).collect();
        let spec = ReadSpec { ranges, row_limit: 1, keep_empty_rows: true, ..ReadSpec::default() };
        Ok(!self.rollup.cluster.read(&list, spec, None).try_concat().await?.is_empty())
    }

    fn add(&mut self, row: Option<(Vec<u8>, Summary)>, unmatched: &mut HashSet<u64>) -> Result<()> {
        let Some((key, summary)) = row else { return Ok(()) };
        let cells = self.rollup.cells(&key, Some(&summary))?;
        if !unmatched.remove(&checksum(&key, &cells)) {
            self.bytes += cells.len();
            self.rows.insert(key, Some(summary));
        }
        Ok(())
    }

    /// Another gateway may have sealed the hours since they were read, and then has later samples.
    async fn publish(&mut self) -> Result<()> {
        if self.rollup.cluster.catalog().table_by_id(self.source.id) != Some(self.source) {
            return Err(Error::refused(format!("table '{}' changed while its histograms were rolled up", self.source.name)));
        }
        self.bytes = 0;
        self.rollup.replace(ExpiryStep::HISTOGRAMS_RUNNER, std::mem::take(&mut self.rows)).await
    }
}
