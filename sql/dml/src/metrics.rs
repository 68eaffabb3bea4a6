//! The Prometheus metrics of DML and DDL.

use common::Result;
use common::metrics::{Counter, Counters, Histograms, LATENCY_BUCKETS, counter, counters, histograms};
use std::sync::LazyLock;
use std::time::Instant;

/// The command that stands for sending the write buffer.
pub(crate) const COMMIT: &str = "COMMIT";

static STATEMENTS: LazyLock<Counters<2>> =
    LazyLock::new(|| counters("stele_sql_statements", "DML and DDL statements, by command and outcome"));
static DURATIONS: LazyLock<Histograms<1>> =
    LazyLock::new(|| histograms("stele_sql_statement_duration_seconds", "Time of DML and DDL statements", LATENCY_BUCKETS));
pub(crate) static WRITE_CONFLICTS: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_sql_write_conflicts", "Rows that another writer changed between their read and their write"));
pub(crate) static WRITTEN_ROWS: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_sql_written_rows", "Rows that DML and COPY have written or deleted"));

/// Creates the series of commits with the value 0.
pub fn register() {
    LazyLock::force(&WRITTEN_ROWS);
    LazyLock::force(&WRITE_CONFLICTS);
    DURATIONS.get_or_create_owned(&[("command", COMMIT)]);
    for outcome in ["ok", "error"] {
        STATEMENTS.get_or_create_owned(&[("command", COMMIT), ("outcome", outcome)]);
    }
}

/// Measures one statement. If it is dropped before its end, the statement counts as an error.
#[derive(Debug)]
pub struct StatementMeter {
    command: &'static str,
    outcome: &'static str,
    began: Instant,
}

impl StatementMeter {
    /// `command` is the first word of the command tag.
    #[must_use]
    pub fn start(command: &'static str) -> Self {
        Self { command, outcome: "error", began: Instant::now() }
    }

    /// Records the result, and returns it.
    pub fn finish<T>(mut self, result: Result<T>) -> Result<T> {
        result.inspect(|_| self.outcome = "ok")
    }
}

impl Drop for StatementMeter {
    fn drop(&mut self) {
        STATEMENTS.get_or_create_owned(&[("command", self.command), ("outcome", self.outcome)]).inc();
        DURATIONS.get_or_create_owned(&[("command", self.command)]).observe(self.began.elapsed().as_secs_f64());
    }
}
