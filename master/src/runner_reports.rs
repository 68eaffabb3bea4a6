//! Leader soft state: the reports that runners of derived tables and the pod controller share with each other.
//!
//! Senders repeat their reports every few seconds, so a new leader starts empty. No report affects claims or published data.

mod shares;

use common::{Error, Result};
use parking_lot::Mutex;
use protocol::rpc::master::{PodReport, TableReport};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a runner's report is kept. Runners report every second.
const TABLE_REPORT_TTL: Duration = Duration::from_secs(5);
/// How long the controller's report is kept. The controller reports every few seconds.
const POD_REPORT_TTL: Duration = Duration::from_secs(15);
/// The minimum time between two scans for expired reports.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Bytes of JSON of all runners' reports together, and also of the controller's report.
const MAX_REPORT_BYTES: usize = 16 << 20;

/// The reports. The lock is never held across an await. Times are monotonic.
#[derive(Debug, Default)]
pub struct RunnerReports(Mutex<Reports>);

#[derive(Debug, Default)]
struct Reports {
    /// By table name, then by runner name.
    tables: BTreeMap<String, BTreeMap<String, Stored>>,
    /// The sum of [`Stored::bytes`].
    bytes: usize,
    swept: Duration,
    shares: shares::Shares,
    /// When the controller last reported, and its pods by table name.
    pods: Option<(Duration, BTreeMap<String, PodReport>)>,
}

#[derive(Debug)]
struct Stored {
    report: TableReport,
    bytes: usize,
    at: Duration,
}

impl RunnerReports {
    /// Replaces the controller's report.
    ///
    /// # Errors
    /// `InvalidArgument` if the report is too large.
    pub fn report_pods(&self, pods: Vec<PodReport>, now: Duration) -> Result<()> {
        if crate::json::exceeds(&pods, MAX_REPORT_BYTES) {
            return Err(Error::invalid(format!(
                "the report of {} pods exceeds {MAX_REPORT_BYTES} bytes: set `runner: pod` on fewer tables",
                pods.len()
            )));
        }
        self.0.lock().pods = Some((now, pods.into_iter().map(|pod| (pod.table.clone(), pod)).collect()));
        Ok(())
    }

    /// Stores a runner's reports, and returns the reports and pods of the `wanted` tables. Reports beyond the size limit are dropped.
    pub fn exchange(
        &self,
        runner: &str,
        reports: Vec<TableReport>,
        wanted: &[String],
        now: Duration,
    ) -> (Vec<TableReport>, Option<Vec<PodReport>>) {
        let size = |report: &TableReport| serde_json::to_vec(report).map_or(MAX_REPORT_BYTES, |json| json.len()) + runner.len();
        let reports: Vec<_> = reports.into_iter().map(|report| Stored { bytes: size(&report), report, at: now }).collect();
        let mut all = self.0.lock();
        all.sweep(now);
        for stored in reports {
            all.insert(runner, stored);
        }
        let of_wanted = wanted.iter().filter_map(|name| all.tables.get(name)).flat_map(BTreeMap::values);
        let reports = of_wanted.map(|stored| stored.report.clone()).collect();
        let pods = all.pods.as_ref().map(|(_, pods)| wanted.iter().filter_map(|name| pods.get(name).cloned()).collect());
        (reports, pods)
    }

    /// Takes the loads of a gateway, and returns the gateway of each busy table. A runner without loads gets none.
    pub fn assign(&self, runner: &str, loads: Option<BTreeMap<String, u64>>, now: Duration) -> BTreeMap<String, String> {
        loads.map(|loads| self.0.lock().shares.report(runner, loads, now)).unwrap_or_default()
    }
}

impl Reports {
    fn insert(&mut self, runner: &str, stored: Stored) {
        let replaced = self.tables.get(&stored.report.name).and_then(|runners| runners.get(runner)).map_or(0, |old| old.bytes);
        let bytes = self.bytes - replaced + stored.bytes;
        if bytes > MAX_REPORT_BYTES {
            tracing::debug!(runner, table = %stored.report.name, "runner reports are at their size limit; dropping one");
            return;
        }
        self.bytes = bytes;
        self.tables.entry(stored.report.name.clone()).or_default().insert(runner.to_owned(), stored);
    }

    fn sweep(&mut self, now: Duration) {
        if now < self.swept + SWEEP_INTERVAL {
            return;
        }
        self.swept = now;
        self.tables.retain(|_, runners| {
            runners.retain(|_, stored| now < stored.at + TABLE_REPORT_TTL);
            !runners.is_empty()
        });
        self.bytes = self.tables.values().flat_map(BTreeMap::values).map(|stored| stored.bytes).sum();
        self.pods = self.pods.take().filter(|(at, _)| now < *at + POD_REPORT_TTL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::time::Micros;
    use protocol::rpc::master::PodState;

    fn report(name: &str) -> TableReport {
        TableReport { name: name.into(), ..TableReport::default() }
    }

    /// The numbers of reports and pods of `a.x`.
    fn counts(all: &RunnerReports, now: Duration) -> (usize, Option<usize>) {
        let (reports, pods) = all.exchange("reader", Vec::new(), &["a.x".to_owned()], now);
        (reports.len(), pods.map(|pods| pods.len()))
    }

    #[test]
    fn reports_replace_those_of_their_sender_and_expire() {
        let all = RunnerReports::default();
        assert_eq!(counts(&all, Duration::ZERO), (0, None));
        for runner in ["first", "first", "second"] {
            all.exchange(runner, vec![report("a.x"), report("a.y")], &[], Duration::ZERO);
        }
        let pod = PodReport { table: "a.x".into(), pod: "p".into(), state: PodState::Running, message: String::new(), since: Micros(0) };
        all.report_pods(vec![pod], Duration::ZERO).unwrap();
        assert_eq!(counts(&all, SWEEP_INTERVAL), (2, Some(1)));
        assert_eq!(counts(&all, TABLE_REPORT_TTL), (0, Some(1)));
        assert_eq!(counts(&all, POD_REPORT_TTL), (0, None));
        assert_eq!(all.0.lock().bytes, 0);
    }

    #[test]
    fn reports_beyond_the_size_limit_are_dropped() {
        let all = RunnerReports::default();
        all.0.lock().bytes = MAX_REPORT_BYTES - 1;
        all.exchange("first", vec![report("a.x")], &[], Duration::ZERO);
        assert_eq!(counts(&all, Duration::ZERO), (0, None));
    }
}
