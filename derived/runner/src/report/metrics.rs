//! Prometheus metrics of derived tables: the runs of this process, and the health of all tables in the cluster.
//!
//! A table's health must not depend on the process that runs it. It is therefore built from the status, which every
//! gateway derives from the same table states.

use super::shared_state::SharedState;
use super::string_enums::TableState;
use crate::publish::executor::Outcome;
use cluster_client::Cluster;
use common::metrics::{Collector, Counter, Histogram, JOB_BUCKETS, Samples, collect, counter, counters, histogram};
use common::{Error, Reason};
use protocol::catalog::RunMethod;
use protocol::catalog::table_state;
use protocol::environment::{self, NEXT};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// The number of tables that get series of their own.
const MAX_LABELLED_TABLES: usize = 200;
/// The states that are exported even if no table has them.
const STATES: [&str; 7] = ["fresh", "due", "waiting", "running", "failed", "paused", "broken"];
/// The values of the label `path`.
const PATHS: [&str; 4] = ["delta", "keys", "append", "whole"];

static RUNS: LazyLock<Runs> = LazyLock::new(|| {
    let family = counters::<1>("stele_derived_runs", "Runs of derived tables that this process has finished");
    let paths = counters::<1>("stele_derived_run_paths", "Published runs of this process, by refresh method");
    let retries = counters::<1>("stele_derived_run_retries", "Attempts of runs that were repeated with a smaller memory footprint");
    Runs {
        distributed: counter("stele_derived_distributed_runs", "Published runs of this process that used stage workers"),
        out_of_memory: retries.get_or_create_owned(&[("cause", "out_of_memory")]),
        worker_lost: retries.get_or_create_owned(&[("cause", "worker_lost")]),
        ok: family.get_or_create_owned(&[("outcome", "ok")]),
        error: family.get_or_create_owned(&[("outcome", "error")]),
        by_path: PATHS.map(|path| paths.get_or_create_owned(&[("path", path)])),
        repairs: counter("stele_derived_repairs", "Runs that rebuilt a table because its rows or its state contradicted its inputs"),
        seconds: histogram("stele_derived_run_duration_seconds", "Duration of runs of derived tables", JOB_BUCKETS),
    }
});

struct Runs {
    distributed: Counter,
    out_of_memory: Counter,
    worker_lost: Counter,
    ok: Counter,
    error: Counter,
    /// In the order of [`PATHS`].
    by_path: [Counter; PATHS.len()],
    repairs: Counter,
    seconds: Histogram,
}

/// Counts a run of this process. An outdated run is planned again, so it is neither a success nor a failure.
pub fn count_run(outcome: &Outcome, duration: Duration) {
    match outcome {
        Outcome::Published(record) => {
            count_method(record.method.unwrap_or(RunMethod::Whole));
            RUNS.distributed.inc_by(u64::from(record.is_distributed()));
            RUNS.ok.inc()
        }
        Outcome::Failed(_) => RUNS.error.inc(),
        Outcome::Outdated(_) => return,
    };
    RUNS.seconds.observe(duration.as_secs_f64());
}

/// Counts an attempt that has failed with `error`, and that another one follows.
pub fn count_retry(error: &Error) {
    let retries = if error.has_reason(Reason::WorkerLost) { &RUNS.worker_lost } else { &RUNS.out_of_memory };
    retries.inc();
}

fn count_method(method: RunMethod) {
    let [delta, keys, append, whole] = &RUNS.by_path;
    let runs = match method {
        RunMethod::Delta => delta,
        RunMethod::Keys | RunMethod::Prefixes => keys,
        RunMethod::NewRows => append,
        RunMethod::AddedColumns | RunMethod::Repair | RunMethod::Whole => whole,
    };
    runs.inc();
    RUNS.repairs.inc_by(u64::from(method == RunMethod::Repair));
}

/// Exports the health of all derived tables until the result is dropped. A runner of a single table does not see the whole cluster,
/// and exports only its runs.
pub fn start(cluster: &Arc<Cluster>, shared: &Arc<SharedState>, sees_all_tables: bool) -> Option<Collector> {
    LazyLock::force(&RUNS);
    let (cluster, shared) = (cluster.clone(), shared.clone());
    sees_all_tables.then(|| collect(move |samples| export(&cluster, &shared, samples)))
}

fn export(cluster: &Cluster, shared: &SharedState, samples: &mut Samples) {
    let (catalog, now) = (cluster.catalog(), cluster.clock().now());
    // A cheap clone, so that the scheduler does not wait for the scrape.
    let snapshot = shared.seen.borrow().clone();
    let mut tables = snapshot.status(&catalog).tables;
    tables.retain(|table| ["", NEXT].contains(&environment::of(&table.table)));

    let mut states: BTreeMap<&str, usize> = STATES.into_iter().map(|state| (state, 0)).collect();
    for table in &tables {
        *states.entry(table.state.as_str()).or_default() += 1;
    }
    for (state, count) in states {
        samples.gauge("stele_derived_tables", "Derived tables", &[("state", state)], count as f64);
    }

    let state_bytes: usize = catalog.records_under(table_state::PREFIX).map(|record| record.value.0.len()).sum();
    samples.gauge("stele_derived_state_bytes", "Size of the table states in the masters' state", &[], state_bytes as f64);

    let health = tables.iter().map(|table| {
        let failing = matches!(table.state, TableState::Broken | TableState::Failed) || table.failures.iter().any(|f| f.attempts > 0);
        // Another process's clock may be ahead.
        let lag = snapshot.lags.get(&table.table).and_then(|lag| u64::try_from(now.0.saturating_sub(lag.since.0)).ok());
        Health { table: &table.table, failing, stale: table.stale, lag: Duration::from_micros(lag.unwrap_or(0)) }
    });
    for Health { table, failing, stale, lag } in worst(health.collect()) {
        let labels = [("table", table)];
        samples.gauge("stele_derived_lag_seconds", "Time that a table has lacked changes of its sources", &labels, lag.as_secs_f64());
        samples.gauge("stele_derived_failing", "1 if a table has failed windows or cannot be run", &labels, f64::from(failing));
        samples.gauge("stele_derived_stale", "1 if a table lags by more than its freshness", &labels, f64::from(stale));
    }
}

/// The metric values of one table.
#[derive(Clone, Copy, Debug)]
struct Health<'a> {
    table: &'a str,
    failing: bool,
    stale: bool,
    lag: Duration,
}

/// The [`MAX_LABELLED_TABLES`] worst tables. Ties go by name, so that healthy tables keep their series between scrapes.
fn worst(mut tables: Vec<Health<'_>>) -> Vec<Health<'_>> {
    tables.sort_unstable_by_key(|health| (Reverse((health.failing, health.stale, health.lag)), health.table));
    tables.truncate(MAX_LABELLED_TABLES);
    tables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_tables_are_failing_then_stale_then_lagging() {
        let names: Vec<String> = (0..1000).map(|n| format!("app.t{n:03}")).collect();
        let mut all: Vec<_> = names.iter().map(|table| Health { table, failing: false, stale: false, lag: Duration::ZERO }).collect();
        all[900].failing = true;
        all[800].stale = true;
        all[700].lag = Duration::from_secs(9);
        all[600].lag = Duration::from_secs(1);
        all.reverse();
        let kept: Vec<_> = worst(all).iter().map(|health| health.table).collect();
        assert_eq!(kept.len(), MAX_LABELLED_TABLES);
        assert_eq!(kept[..6], ["app.t900", "app.t800", "app.t700", "app.t600", "app.t000", "app.t001"]);
    }
}
