//! The metrics of the storage engine, the master, queries and derived tables, as `stele up` serves them.

use crate::support::{Cluster, Finished, Http, Role, wait_for};
use reqwest::Method;
use serde_json::json;

const REFERENCE: &str = include_str!("../../docs/reference/metrics.md");
const ROWS: u64 = 300;
const EVENTS: &str = "name: raw.events
key: [{user_id: string}, {at: timestamp}]
columns: {cents: int64}
time_column: at
";
const TOTALS: &str = "name: app.totals
freshness: 1h
key: {partition: [user_id], unique: [user_id]}
sql: select user_id, count(*) as events from raw.events group by 1
";
/// Fails on every row, because user ids are not numbers.
const BAD: &str = "name: app.bad
freshness: 1s
retries: 0
key: {partition: [user_id], unique: [user_id]}
sql: select user_id, max(cast(user_id as bigint)) as number from raw.events group by 1
";

/// One response of `/metrics`.
struct Scrape(String);

impl Scrape {
    fn of(http: &Http) -> Self {
        let (status, text) = http.request(Method::GET, "/metrics", "*/*", None).unwrap();
        assert_eq!(status, 200, "{text}");
        Self(text)
    }

    /// Scrapes until each series has the given value.
    fn when(http: &Http, expected: &[(&str, f64)]) -> Self {
        let matches = |scrape: &Self| expected.iter().all(|(series, value)| scrape.find(series) == Some(*value));
        wait_for(&format!("{expected:?}"), || Some(Self::of(http)).filter(matches))
    }

    fn find(&self, series: &str) -> Option<f64> {
        self.0.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }

    #[track_caller]
    fn get(&self, series: &str) -> f64 {
        self.find(series).unwrap_or_else(|| panic!("{series} is missing from:\n{}", self.0))
    }

    /// The names of all metric families, with the suffix of counters.
    fn names(&self) -> Vec<String> {
        let families = self.0.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
        families.map(|(name, kind)| if kind == "counter" { format!("{name}_total") } else { name.to_owned() }).collect()
    }
}

fn apply_and_ingest(cluster: &Cluster) {
    let project = tempfile::tempdir().unwrap();
    for (path, text) in [("sources/events.yaml", EVENTS), ("derived/totals.yaml", TOTALS), ("derived/bad.yaml", BAD)] {
        let path = project.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    Finished::of(cluster.stele(&["derived", "apply"]).current_dir(project.path())).ok();
    let line = |i: u64| json!({ "user_id": format!("u{i}"), "at": "2026-01-01T00:00:00Z", "cents": i }).to_string() + "\n";
    let lines: String = (0..ROWS).map(line).collect();
    assert_eq!(cluster.http().ingest("raw.events", &lines).unwrap().1["rows"], ROWS);
}

#[test]
fn metrics_follow_writes_reads_and_derived_tables_and_are_documented() {
    let mut cluster = Cluster::up();
    let http = cluster.http();
    let healthy = [
        ("stele_lease_valid", 1.0),
        ("stele_raft_leader", 1.0),
        ("stele_raft_has_leader", 1.0),
        ("stele_raft_voters", 1.0),
        ("stele_raft_replication_lag_entries", 0.0),
        ("stele_cluster_servers{state=\"live\"}", 1.0),
        ("stele_cluster_servers{state=\"dead\"}", 0.0),
        ("stele_cluster_tablets{state=\"unavailable\"}", 0.0),
        ("stele_flushes_total{outcome=\"error\"}", 0.0),
        ("stele_compactions_total{outcome=\"error\"}", 0.0),
        ("stele_query_workers_busy", 0.0),
    ];
    let before = Scrape::when(&http, &healthy);

    apply_and_ingest(&cluster);
    assert_eq!(http.number("select sum(cents) from raw.events"), (0..ROWS).sum::<u64>());
    assert!(http.try_sql("select nothing from nowhere").is_err());
    wait_for("all rows of app.totals", || (http.try_sql("select * from app.totals").ok()?.len() as u64 == ROWS).then_some(()));
    let derived = [
        ("stele_cluster_tables", 3.0),
        ("stele_derived_tables{state=\"fresh\"}", 1.0),
        ("stele_derived_tables{state=\"failed\"}", 1.0),
        ("stele_derived_tables{state=\"paused\"}", 0.0),
        ("stele_derived_failing{table=\"app.bad\"}", 1.0),
        ("stele_derived_stale{table=\"app.bad\"}", 1.0),
        ("stele_derived_failing{table=\"app.totals\"}", 0.0),
        ("stele_derived_stale{table=\"app.totals\"}", 0.0),
        ("stele_derived_lag_seconds{table=\"app.totals\"}", 0.0),
    ];
    let after = Scrape::when(&http, &[&healthy[..], &derived[..]].concat());
    for (series, growth) in [
        ("stele_rows_written_total", ROWS),
        ("stele_ingest_rows_total{format=\"ndjson\",outcome=\"stored\"}", ROWS),
        ("stele_rows_read_total", ROWS),
        ("stele_tablets_open", 3),
        ("stele_cluster_tablets{state=\"open\"}", 3),
        ("stele_wal_commits_total", 1),
        ("stele_wal_bytes_total", ROWS),
        ("stele_wal_commit_duration_seconds_count", 1),
        ("stele_memtable_bytes", ROWS),
        ("stele_raft_applied_index", 1),
        ("stele_queries_total{outcome=\"ok\"}", 2),
        ("stele_queries_total{outcome=\"error\"}", 1),
        ("stele_derived_runs_total{outcome=\"ok\"}", 1),
        ("stele_derived_runs_total{outcome=\"error\"}", 1),
        ("stele_derived_run_duration_seconds_count", 2),
    ] {
        let (from, to) = (before.get(series), after.get(series));
        assert!(to >= from + growth as f64, "{series} went from {from} to {to}");
    }
    assert!(after.get("stele_derived_lag_seconds{table=\"app.bad\"}") >= 1.0);

    let mut undocumented = after.names();
    undocumented.retain(|name| !REFERENCE.contains(&format!("| `{name}` |")));
    assert!(undocumented.is_empty(), "docs/reference/metrics.md lacks {undocumented:?}");

    // A shutdown flushes the memtables, so the next process reads SSTables through a cold cache.
    cluster.end(Role::TabletServer);
    cluster.restart(Role::TabletServer);
    cluster.wait_ready();
    let http = cluster.http();
    assert_eq!(http.number("select sum(cents) from raw.events"), (0..ROWS).sum::<u64>());
    let restarted = Scrape::when(&http, &healthy);
    let misses = "stele_cache_requests_total{cache=\"block\",outcome=\"miss\"}";
    for series in ["stele_sstables", "stele_sstable_bytes", "stele_sorted_runs_max", misses] {
        assert!(restarted.get(series) >= 1.0, "{series}");
    }
}
