//! Amendments: runs that write rows of a roll-up directly, where its SQL cannot compute them.
//!
//! Like any run, one is claimed, staged and published, and corrects the window records. Those do not count the rows of histograms.

use super::summary::{Rows, Summary, damaged};
use bytes::Bytes;
use cluster_client::erasure::ErasedRows;
use cluster_client::{Cluster, WriteToken};
use common::backoff::Backoff;
use common::edit::{EditCell, RowEdit};
use common::key::KeyRange;
use common::row::Row;
use common::schema::{Resolution, StoredQualifier, Table};
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, ErrorKind, Result};
use futures::TryStreamExt;
use protocol::catalog::RunRecord;
use protocol::rpc::master::{Command, ExpiryStep, Publish};
use runner::publish::claims::{Claim, Claims};
use runner::table::snapshot::TargetSnapshot;
use runner::table::stored_row::checksum;
use runner::table::tally::Tallies;
use runner::table::window_records::{self, Coverage, RowDigest, WindowRecord};
use series_model::key::{self, is_histogram_time};
use series_model::{InclusiveTimeRange, Select, SelectOutput};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

/// Callers begin another amendment after about this many rows.
pub(super) const BATCH_ROWS: usize = 32 << 10;
/// How long an amendment waits for a moment at which the roll-up has no other run.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(25);
const HISTOGRAM_QUALIFIER: &[u8] = b"histogram";

/// The roll-up of one resolution of a metrics table.
pub(super) struct RollupTable {
    pub(super) cluster: Arc<Cluster>,
    pub(super) table: Arc<Table>,
    pub(super) resolution: Resolution,
    expired_before: Micros,
}

/// The exclusive right to change a roll-up.
pub(super) struct Amendment<'a> {
    target: &'a RollupTable,
    claim: Claim,
    record: RunRecord,
    _renewal: AbortOnDropHandle<()>,
}

/// The packed edits of an amendment, and what they change.
#[derive(Default)]
struct Difference {
    edits: Vec<u8>,
    rows: u64,
    windows: RangeSet,
    before: Vec<RowDigest>,
    after: Vec<RowDigest>,
}

impl RollupTable {
    /// All roll-ups of a table, finest first.
    pub(super) fn all(cluster: &Arc<Cluster>, source: &Table) -> Result<Vec<Self>> {
        let open = |resolution: Resolution| {
            let name = resolution.table_name(&source.name);
            let table = cluster.catalog().table(&name).filter(|table| table.is_rollup()).cloned();
            let table = table.ok_or_else(|| Error::unavailable(format!("the roll-up '{name}' is not deployed yet: retry")))?;
            Ok(Self { cluster: cluster.clone(), table, resolution, expired_before: source.expired_before() })
        };
        source.spec.rollups().into_keys().map(open).collect()
    }

    /// The start of the first interval that its retention keeps.
    pub(super) fn kept_from(&self) -> Micros {
        self.resolution.ceil(self.table.max_age().map_or(Micros::MIN, |age| self.cluster.clock().now().before(age)))
    }

    /// The fingerprint of its definition, unless it takes no runs.
    pub(super) fn check_running(&self) -> Result<String> {
        let name = &self.table.name;
        match self.cluster.catalog().definition(name) {
            Some(definition) if !definition.paused => Ok(definition.fingerprint.clone()),
            Some(_) => Err(Error::unavailable(format!("the roll-up '{name}' is paused: run `stele derived resume {name}`, and retry"))),
            None => Err(Error::unavailable(format!("the roll-up '{name}' was removed: retry"))),
        }
    }

    /// Claims the whole table, because runs of different windows can share a window record.
    pub(super) async fn begin(&self, runner: &str) -> Result<Amendment<'_>> {
        let (cluster, table) = (&self.cluster, self.table.id);
        let (claims, mut backoff) = (Claims::new(cluster.clone()), Backoff::with_timeout(CLAIM_TIMEOUT));
        let (_renewal, mut obstacle) = (AbortOnDropHandle::new(tokio::spawn(claims.clone().keep())), "it has another run".to_owned());
        loop {
            let (catalog, fingerprint) = (cluster.catalog(), self.check_running()?);
            if catalog.published(table).is_none_or(|published| published.under_way.is_empty()) {
                let record = RunRecord {
                    table: self.table.name.clone(),
                    reason: runner.into(),
                    runner: runner.into(),
                    fingerprint: fingerprint.clone(),
                    started_at: cluster.clock().now(),
                    ..RunRecord::default()
                };
                let whole = Command::Claim {
                    table,
                    fingerprint,
                    windows: RangeSet::all(),
                    whole: true,
                    runner: runner.into(),
                    short_ttl: false,
                    cut: None,
                };
                match claims.claim(table, whole).await {
                    Ok(claim) => return Ok(Amendment { target: self, claim, record, _renewal }),
                    Err(e) if e.kind == ErrorKind::FailedPrecondition => obstacle = e.message,
                    Err(e) => return Err(e),
                }
            }
            if !backoff.sleep_or_wake(None, async { drop(cluster.catalog_after(catalog.version).await) }).await {
                return Err(Error::unavailable(format!("cannot change the roll-up '{}' now: {obstacle}; retry", self.table.name)));
            }
        }
    }

    /// Writes rows, or deletes those without a value, in one amendment.
    pub(super) async fn replace(&self, runner: &str, rows: Rows<Option<Summary>>) -> Result<()> {
        if rows.is_empty() {
            return Ok(());
        }
        let series = |key: &[u8]| key.len() - size_of::<i64>();
        let keys: Vec<&[u8]> = rows.keys().map(Vec::as_slice).collect();
        let ranges: Vec<_> =
            keys.chunk_by(|a, b| a[..series(a)] == b[..series(b)]).map(|run| through(run[0], run[run.len() - 1])).collect();
        let amendment = self.begin(runner).await?;
        let stored = amendment.read(&ranges).await?;
        amendment.publish(&stored, rows).await
    }

    /// The packed cells of a row.
    pub(super) fn cells(&self, key: &[u8], summary: Option<&Summary>) -> Result<Vec<u8>> {
        let (mut cells, family) = (Vec::new(), self.table.marker_family());
        match summary {
            Some(Summary::Floats(rollup)) => {
                for (column, word) in self.table.columns.iter().zip(rollup.to_words()) {
                    EditCell { family, qualifier: &column.stored(), value: &word.to_be_bytes() }.pack(&mut cells);
                }
            }
            Some(Summary::Histograms(rollup)) => {
                let value = rollup.clone().into_composite(time_of(key)?.0).map_err(damaged)?;
                let qualifier = StoredQualifier::Named(Bytes::from_static(HISTOGRAM_QUALIFIER)).encode();
                EditCell { family, qualifier: &qualifier, value: value.as_bytes() }.pack(&mut cells);
            }
            None => {}
        }
        Ok(cells)
    }

    fn difference(&self, stored: &Rows<Summary>, rows: Rows<Option<Summary>>) -> Result<Difference> {
        let (mut difference, window) = (Difference::default(), self.resolution.window());
        let mut erased = ErasedRows::of(&self.cluster.catalog(), self.table.id);
        for (key, summary) in rows {
            let (time, old, new) = (time_of(&key)?, self.cells(&key, stored.get(&key))?, self.cells(&key, summary.as_ref())?);
            if old == new || erased.as_mut().is_some_and(|erased| erased.contains(&Row { key: key.clone().into(), cells: Vec::new() })) {
                continue;
            }
            RowEdit { sets: &new, timestamp: time, ..RowEdit::delete(&key) }.pack(&mut difference.edits);
            let digest = |cells: &[u8]| {
                (!cells.is_empty() && !is_histogram_time(time.0)).then(|| RowDigest { time, checksum: checksum(&key, cells) })
            };
            difference.before.extend(digest(&old));
            difference.after.extend(digest(&new));
            difference.windows.insert(window.floor(time), Micros(window.floor(time).0 + window.micros()));
            difference.rows += 1;
        }
        Ok(difference)
    }
}

impl Amendment<'_> {
    /// The stored rows of key ranges, each of which is within one series.
    pub(super) async fn read(&self, ranges: &[KeyRange]) -> Result<Rows<Summary>> {
        let RollupTable { cluster, table, .. } = self.target;
        let mut catalog = cluster.catalog();
        while catalog.published(table.id).is_some_and(|published| published.version < self.claim.base) {
            catalog = cluster.catalog_after(catalog.version).await;
        }
        let times = ranges.iter().map(|range| table.key_schema().event_times(range));
        let times = times.fold(InclusiveTimeRange::EMPTY, |all, times| all.union(InclusiveTimeRange::new(times.start.0, times.end.0)));
        let mut pages = cluster.select_series(table, ranges, &Select { matchers: Vec::new(), times, output: SelectOutput::Samples });
        let mut rows = Rows::new();
        while let Some(page) = pages.try_next().await? {
            for series in &page {
                rows.extend(Summary::stored(series)?);
            }
        }
        Ok(rows)
    }

    /// Publishes those of `rows` that differ from the `stored` ones.
    pub(super) async fn publish(self, stored: &Rows<Summary>, rows: Rows<Option<Summary>>) -> Result<()> {
        let RollupTable { cluster, table, resolution, expired_before } = self.target;
        let difference = self.target.difference(stored, rows)?;
        let Some(&(earliest, _)) = difference.windows.ranges().first() else { return Ok(()) };
        // History extends the computed windows without a gap, so that readers of the roll-up find its hours complete.
        let mut windows = RangeSet::empty();
        if let Some(published) = cluster.catalog().published(table.id).filter(|_| self.record.runner == ExpiryStep::HISTORY_RUNNER) {
            windows = RangeSet::of(earliest, resolution.window().ceil(*expired_before)).subtract(&published.windows);
        }
        let record = Box::new(RunRecord { windows: difference.windows.clone(), rows_changed: difference.rows, ..self.record.clone() });
        self.stage(difference).await?;
        let (claim, fingerprint, complete) = (self.claim.id, record.fingerprint.clone(), windows.clone());
        let publish = Publish { claim, fingerprint, changed: true, windows, complete, inputs: Vec::new(), resumed: None, record };
        cluster.submit(Command::Publish(Box::new(publish))).await?;
        self.claim.settle();
        Ok(())
    }

    async fn stage(&self, mut difference: Difference) -> Result<()> {
        let RollupTable { cluster, table, .. } = self.target;
        let old = TargetSnapshot { cluster, table, version: self.claim.base }.records(&difference.windows).await?;
        let mut tallies = Tallies::default();
        tallies.add(&window_records::boundaries(&old), &difference.before, &difference.after);
        let own = WindowRecord::of(self.claim.run, difference.windows, &self.record.fingerprint, &[]);
        let records = window_records::update(old, &tallies, own, Coverage::SomeRowsOfWindows);
        // Hidden rows sort before all others.
        let mut edits = window_records::edits(table, records, cluster.clock().now())?;
        edits.append(&mut difference.edits);
        cluster.stage(table, WriteToken { run: self.claim.run, environment: "" }, edits.into()).await
    }
}

/// The keys from `first` through `last`.
pub(super) fn through(first: &[u8], last: &[u8]) -> KeyRange {
    KeyRange::new(first.to_vec(), KeyRange::single(last).end)
}

fn time_of(key: &[u8]) -> Result<Micros> {
    key::parse(key).map(|(_, _, time)| Micros(time)).ok_or_else(|| Error::internal("a key of a roll-up does not decode"))
}
