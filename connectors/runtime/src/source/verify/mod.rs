//! Verification: compares tables with their source while it streams, and repairs the rows that differ.
//!
//! - `probe` is the link to the stream, which reports the keys that it writes, and writes the repairs under its own epoch.
//! - `touched` remembers those keys in a Bloom filter.
//! - `comparison` compares one table. `sides` reads the rows of both sides, and `checksums` sums them by key range.

mod checksums;
mod comparison;
mod probe;
mod sides;
mod touched;

pub(super) use probe::Probe;

use crate::worker::Context;
use bytes::Bytes;
use comparison::{Comparison, INSPECTION_BYTES};
use connector_api::{Failure, FailureKind, Result, Source};
use protocol::catalog::RecordWrite;
use protocol::connectors::verification::{RESULTS, TableVerification, Verdict, Verification, VerifyRequest};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const ATTEMPTS: usize = 3;
/// Longer than the runtime takes to notice DDL.
const RETRY_DELAY: Duration = Duration::from_secs(4);
/// Each inspection reads the whole table from the source. If a survey needs more, a new copy is cheaper.
const MAX_INSPECTIONS: usize = 4;
const MAX_ERROR_CHARS: usize = 500;
const ONLY_A_LOG: &str = "the source has only a log, and no present rows to compare with: `stele source resnapshot` reads the log again";

/// Answers the source's requests. A table that it was comparing when it is cancelled starts over in the next call.
pub(super) async fn serve(context: &Context, source: &dyn Source, probe: &Probe) -> Infallible {
    let request = || VerifyRequest::of(&context.cluster.catalog(), &context.connector.id);
    let mut answered = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(current) = request().filter(|current| answered != Some(current.id)) else { continue };
        let state = Verification::of(&context.cluster.catalog(), &context.connector);
        let Some(result) = state.tables.into_iter().find(|result| result.verdict == Verdict::Pending) else {
            answered = Some(state.id);
            continue;
        };
        let withdrawal = async {
            while request().as_ref() == Some(&current) {
                sleep(POLL_INTERVAL).await;
            }
        };
        let verifier = Verifier { context, source, probe, repairs: !state.dry_run, result };
        tokio::select! {
            () = withdrawal => {}
            () = verifier.run() => {}
        }
    }
}

/// The verification of one table.
struct Verifier<'a> {
    context: &'a Context,
    source: &'a dyn Source,
    probe: &'a Probe,
    repairs: bool,
    result: TableVerification,
}

impl Verifier<'_> {
    async fn run(mut self) {
        let mut outcome = self.attempt().await;
        for _ in 1..ATTEMPTS {
            if outcome.as_ref().is_err_and(|failure| failure.kind != FailureKind::Incompatible) {
                sleep(RETRY_DELAY).await;
                outcome = self.attempt().await;
            }
        }
        self.result.verdict = outcome.unwrap_or_else(|failure| {
            let failure = self.context.connection().map_or(failure.clone(), |connection| connection.redact(failure));
            self.result.error = Some(failure.message.chars().take(MAX_ERROR_CHARS).collect());
            Verdict::Failed
        });
        let (connector, TableVerification { table, verdict, missing, extra, changed, .. }) = (&self.context.connector.id, &self.result);
        tracing::info!(%connector, table, verdict = verdict.name(), missing, extra, changed, "verified a table");
        if let Err(error) = self.store().await {
            tracing::warn!(%connector, table, %error, "cannot store the result of a verification");
        }
    }

    async fn attempt(&mut self) -> Result<Verdict> {
        let index = self.context.connector.tables.iter().position(|link| link.table == self.result.table);
        let index = index.filter(|_| !self.source.is_log()).ok_or_else(|| Failure::incompatible(ONLY_A_LOG))?;
        let mut is_complete = self.compare(index).await?;
        if !is_complete && self.repairs && !self.result.copied {
            (self.result.is_partial, self.result.copied) = (true, true);
            self.store().await?;
            self.probe.request_copy(index);
            is_complete = self.compare(index).await?;
        }
        self.result.is_partial |= !is_complete;
        Ok(match self.result.differences() {
            0 => Verdict::Equal,
            _ if self.repairs && is_complete => Verdict::Repaired,
            _ => Verdict::Differs,
        })
    }

    /// Returns false if it has found differences, and given up because there may be too many more.
    async fn compare(&mut self, index: usize) -> Result<bool> {
        let result = &mut self.result;
        (result.rows, result.skipped, result.ranges, result.inspected_ranges) = (0, 0, 0, 0);
        // Differences that an earlier attempt has repaired are not found again.
        if !self.repairs {
            (result.missing, result.extra, result.changed) = (0, 0, 0);
        }
        let (comparison, mut start, known) = (Comparison::new(self.source, self.probe, index), Some(Bytes::new()), result.differences());
        while let Some(key) = start {
            let checksums = comparison.survey(key, &mut self.result).await?;
            let groups = checksums.suspects(INSPECTION_BYTES);
            start = checksums.end.clone();
            drop(checksums);
            let is_too_much = groups.len() > MAX_INSPECTIONS;
            for ranges in groups.into_iter().take(MAX_INSPECTIONS) {
                self.store().await?;
                let is_complete = comparison.inspect(ranges, self.repairs, &mut self.result).await?;
                if !is_complete || (is_too_much && self.result.differences() > known) {
                    return self.give_up(known);
                }
            }
            if is_too_much {
                return self.give_up(known);
            }
            self.store().await?;
        }
        Ok(true)
    }

    fn give_up(&self, known: u64) -> Result<bool> {
        match self.result.differences() > known {
            true => Ok(false),
            false => Err(Failure::transient("too many of its rows changed meanwhile: verify it at a quieter time")),
        }
    }

    /// Also deletes the results of tables that have left the source.
    async fn store(&self) -> Result<()> {
        let Context { cluster, claim, connector, .. } = self.context;
        let (catalog, prefix) = (cluster.catalog(), connector.id.state_key(RESULTS));
        let has_left = |key: &str| connector.tables.iter().all(|link| link.table != key[prefix.len()..]);
        let mut writes: Vec<_> =
            catalog.records_under(&prefix).filter(|record| has_left(&record.key)).map(|record| RecordWrite::delete(&record.key)).collect();
        writes.push(claim.put(&format!("{RESULTS}{}", self.result.table), &self.result)?);
        Ok(claim.commit(writes).await?)
    }
}
