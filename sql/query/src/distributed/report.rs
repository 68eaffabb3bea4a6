//! Execution reports: the counters that a task sends when it ends, and their sums for each stage.

use super::Plan;
use super::preemption::YieldExec;
use super::stage::Stage;
use crate::bounded_memory::ReplayExec;
use crate::exec::{ROWS_EXAMINED, ROWS_SCANNED, TABLET_CPU_US};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion_distributed::NetworkBoundaryExt;
use parking_lot::Mutex;
use protocol::catalog::Catalog;
use std::collections::{BTreeSet, HashMap};

/// Starts the names of this module's counters. A counter of one operator ends in `_` and the operator's position in pre-order.
const PREFIX: &str = "stage_";
pub(super) const ROWS: &str = "stage_rows";
pub(super) const BYTES: &str = "stage_bytes";
const SCANNED: &str = "stage_scanned";
const EXAMINED: &str = "stage_examined";
const CPU_NANOS: &str = "stage_cpu";

/// What the tasks of one stage did together.
#[derive(Clone, Debug, Default)]
pub struct StageStats {
    /// From 1, and lower than that of the stage that reads it. The coordinator's own part has the number 0.
    pub number: usize,
    /// How its output travels: `shuffle`, `broadcast` or `gather`. It is `result` for the coordinator's part.
    pub exchange: &'static str,
    /// The addresses of the tablet servers whose workers ran it, sorted.
    pub servers: Vec<String>,
    /// Its number of tasks.
    pub tasks: usize,
    /// Rows of its output. A broadcast row counts once.
    pub rows: u64,
    /// Bytes of its output, as Arrow arrays.
    pub bytes: u64,
    /// Rows that its tablet scans returned, singly or in groups.
    pub rows_scanned: u64,
    /// The same with the rows that the filters of those scans dropped.
    pub rows_read: u64,
    /// Microseconds that its operators computed, and that tablet servers computed for them.
    pub cpu_us: u64,
    /// Its plan, one operator a line.
    pub operators: String,
}

/// The nodes of a plan in pre-order, down to its network boundaries. Those that a worker has added to its stage are left out.
fn nodes(plan: &Plan) -> Vec<&Plan> {
    let (mut all, mut pending) = (Vec::new(), vec![plan]);
    while let Some(node) = pending.pop() {
        if !node.is::<YieldExec>() && !node.is::<ReplayExec>() {
            all.push(node);
        }
        if !node.is_network_boundary() {
            pending.extend(node.children().into_iter().rev());
        }
    }
    all
}

/// Rows that the tablet scans of a plan have returned in this process.
pub(super) fn rows_scanned(plan: &Plan) -> usize {
    nodes(plan).into_iter().filter_map(|node| node.metrics()?.sum_by_name(ROWS_SCANNED)).map(|rows| rows.as_usize()).sum()
}

/// Rows that those scans have examined.
pub(super) fn rows_examined(plan: &Plan) -> usize {
    nodes(plan).into_iter().filter_map(|node| node.metrics()?.sum_by_name(ROWS_EXAMINED)).map(|rows| rows.as_usize()).sum()
}

/// The counters of the operators of a task.
pub(super) fn measure(plan: &Plan) -> MetricsSet {
    let counters = ExecutionPlanMetricsSet::new();
    let record = |name: String, value: usize| MetricBuilder::new(&counters).global_counter(name).add(value);
    for (position, node) in nodes(plan).into_iter().enumerate() {
        let metrics = node.metrics().unwrap_or_default();
        let of_tablets = metrics.sum_by_name(TABLET_CPU_US).map_or(0, |cpu_us| cpu_us.as_usize() * 1000);
        let nanos = metrics.elapsed_compute().unwrap_or_default() + of_tablets;
        record(format!("{ROWS}_{position}"), metrics.output_rows().unwrap_or_default());
        record(format!("{CPU_NANOS}_{position}"), nanos);
    }
    record(SCANNED.to_owned(), rows_scanned(plan));
    record(EXAMINED.to_owned(), rows_examined(plan));
    counters.clone_inner()
}

/// The counters that have reached the coordinator.
#[derive(Debug, Default)]
pub(super) struct Counters {
    /// By stage and name. Held only to read or update entries.
    sums: Mutex<HashMap<(usize, String), u64>>,
}

impl Counters {
    pub fn add(&self, stage: usize, task: &[MetricsSet]) {
        let mut sums = self.sums.lock();
        for metric in task.iter().flat_map(|set| set.iter()).filter(|metric| metric.value().name().starts_with(PREFIX)) {
            *sums.entry((stage, metric.value().name().to_owned())).or_default() += metric.value().as_usize() as u64;
        }
    }

    /// The sums of a stage. Tasks that were never read count as zero.
    pub fn stats(&self, stage: &Stage, catalog: &Catalog) -> StageStats {
        let sums = self.sums.lock();
        let sum = |name: &str| sums.get(&(stage.number, name.to_owned())).copied().unwrap_or_default();
        let (mut lines, mut cpu_us) = (Vec::new(), 0);
        for (position, line) in stage.operators.iter().enumerate() {
            let (rows, micros) = (sum(&format!("{ROWS}_{position}")), sum(&format!("{CPU_NANOS}_{position}")) / 1000);
            lines.push(format!("{line}, metrics=[output_rows={rows}, cpu_us={micros}]"));
            cpu_us += micros;
        }
        let (rows, bytes, rows_scanned) = (sum(ROWS), sum(BYTES), sum(SCANNED));
        let rows_read = rows_scanned.max(sum(EXAMINED));
        StageStats { rows, bytes, rows_scanned, rows_read, cpu_us, operators: lines.join("\n"), ..planned(stage, catalog) }
    }
}

/// What is known of a stage before it runs.
pub(super) fn planned(stage: &Stage, catalog: &Catalog) -> StageStats {
    let workers = stage.workers();
    let servers: BTreeSet<&String> =
        workers.iter().map(|w| catalog.servers.get(&w.server).map_or(&w.address, |server| &server.address)).collect();
    StageStats {
        number: stage.number,
        exchange: stage.exchange,
        servers: servers.into_iter().cloned().collect(),
        tasks: workers.len(),
        operators: stage.operators.join("\n"),
        ..StageStats::default()
    }
}
