//! Writes decoded samples, and accounts for each of them.

use super::table;
use crate::metrics::{HISTORY_SAMPLES, Protocol};
use cluster_client::{Cluster, Refusal};
use common::schema::Table;
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use series_wire::{Decoded, Rejections, exposition};
use std::ops::Range;
use std::sync::Arc;

/// Current timestamps fall here if they are read in too fine a unit.
const YEAR_1970: Range<i64> = 0..365 * 24 * series_model::HOUR;
const PRECISION_HINT: &str = "a time in 1970 suggests the wrong unit, so set the parameter `precision` to s, ms or us; ";

/// The result of a write that must not be retried.
pub struct Outcome {
    /// These samples are durable.
    pub stored: usize,
    /// The native histograms among them.
    pub histograms: usize,
    /// The samples that overlap a roll-up, if the sender has asked to skip those.
    pub skipped: usize,
    pub rejected: Rejections,
}

/// How the samples of a request are stored.
#[derive(Clone, Copy, Default)]
pub struct Options {
    /// Whether the samples of a standby replica are stored too.
    pub all_replicas: bool,
    /// Whether a sample that overlaps a roll-up is skipped instead of rejected.
    pub skips_overlaps: bool,
}

impl Outcome {
    /// Fails if anything was rejected. Telegraf recognizes the words "partial write", and does not retry.
    pub fn check(&self) -> Result<()> {
        let Self { stored, rejected, .. } = self;
        if rejected.is_empty() {
            return Ok(());
        }
        Err(Error::invalid(format!("partial write: stored {stored} of {} samples: {rejected}", stored + rejected.samples())))
    }
}

/// `permit` is released before the merge of history, which can wait for other runs.
pub async fn store(
    cluster: &Arc<Cluster>,
    table: &Table,
    decoded: Decoded,
    protocol: Protocol,
    options: Options,
    permit: impl Send,
) -> Result<Outcome> {
    let mut outcome = Outcome { stored: 0, skipped: 0, histograms: decoded.batch.composites().len(), rejected: decoded.rejected };
    if !decoded.batch.is_empty() {
        // The table may have been replaced, so only the lookup of a retry can tell that it is gone.
        let retry_if_missing = |e: Error| if e.kind == ErrorKind::NotFound { Error::unavailable(e.message) } else { e };
        let mut result = cluster.write_samples(table, &decoded.batch).await.map_err(retry_if_missing)?;
        drop(permit);
        if !result.refused.is_empty() {
            let recent = result.written;
            Box::pin(operations::retention::write_history(cluster, table, &decoded.batch, &mut result)).await.map_err(retry_if_missing)?;
            HISTORY_SAMPLES.inc_by((result.written - recent) as u64);
        }
        outcome.stored = result.written;
        for refused in result.refused {
            outcome.histograms -= refused.samples.iter().filter(|at| decoded.batch.composite(**at).is_some()).count();
            if options.skips_overlaps && refused.reason == Refusal::Overlap {
                outcome.skipped = refused.samples.len();
                continue;
            }
            let is_in_1970 = refused.samples.first().is_some_and(|first| YEAR_1970.contains(&decoded.batch.times()[*first as usize]));
            let hint =
                if is_in_1970 && matches!((protocol, refused.reason), (Protocol::Influx, Refusal::TooOld)) { PRECISION_HINT } else { "" };
            outcome.rejected.add(refused.samples.len(), || format!("{hint}{}", refused.message));
        }
    }
    crate::metadata::store(cluster, table, &decoded.metadata).await;
    protocol.count(outcome.stored, outcome.rejected.samples());
    Ok(outcome)
}

/// Stores a scrape in the Prometheus or OpenMetrics text format, and returns its number of samples. It checks no rights.
///
/// Each sample gets `labels`, and the time `at` unless it has its own. Only the default table is created if it is missing.
///
/// # Errors
/// `InvalidArgument` if samples are rejected; the others are stored. Otherwise as [`Cluster::write_samples`].
pub async fn store_exposition(cluster: &Arc<Cluster>, table: &str, text: &str, labels: &[(&str, &str)], at: Micros) -> Result<usize> {
    let table = table::for_server(cluster, table).await?;
    let decoded = exposition::decode(text, labels, at.0).map_err(|e| Error::invalid(e.to_string()))?;
    let outcome = store(cluster, &table, decoded, Protocol::Exposition, Options::default(), ()).await?;
    outcome.check().map(|()| outcome.stored)
}
