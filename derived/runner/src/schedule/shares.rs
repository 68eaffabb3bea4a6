//! The CPU that this gateway's recent runs took for each table. The leader assigns busy tables to gateways by these loads.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The time over which loads are averaged.
const WINDOW: Duration = Duration::from_secs(30);
/// A table with fewer runs in that time stays with whichever gateway is first.
const MIN_RUNS: usize = 3;

/// The monotonic end and the CPU microseconds of recent runs, by table name.
#[derive(Debug, Default)]
pub struct RecentRuns(BTreeMap<String, VecDeque<(Duration, u64)>>);

impl RecentRuns {
    /// Counts a published run.
    pub fn add(&mut self, table: &str, now: Duration, cpu_us: u64) {
        self.0.entry(table.to_owned()).or_default().push_back((now, cpu_us));
    }

    /// The tables that have run lately.
    pub fn tables(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// The thousandths of a core that each busy table takes.
    pub fn loads(&mut self, now: Duration) -> BTreeMap<String, u64> {
        self.0.retain(|_, runs| {
            runs.retain(|(end, _)| now < *end + WINDOW);
            !runs.is_empty()
        });
        let load = |runs: &VecDeque<(Duration, u64)>| {
            let millis = now.saturating_sub(runs[0].0).as_millis() as u64;
            runs.iter().skip(1).map(|(_, cpu_us)| cpu_us).sum::<u64>() / millis.max(1)
        };
        self.0.iter().filter(|(_, runs)| runs.len() >= MIN_RUNS).map(|(table, runs)| (table.clone(), load(runs))).collect()
    }
}
