//! Test harness: an in-process cluster with raw tables and a runner, and helpers that write rows and wait for runs.

use crate::api::{self, Status};
use cluster_client::Cluster;
use common::ids::{RunId, Seq};
use common::row::{Mutation, RowMutation};
use common::schema::{ColumnSpec, DATA_FAMILY, KeyPartSpec, PartRole, Table, TableSpec};
use common::time::{Micros, SystemClock, Timing};
use common::value::{Value, ValueType};
use datafusion::arrow::util::display::array_value_to_string;
use protocol::catalog::RunRecord;
use protocol::config::{LogKind, MasterConfig, TabletServerConfig};
use protocol::rpc::master::Command;
use query::Sql;
use runner::Runner;
use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// A test that waits longer than this for something has failed.
pub(super) const DEADLINE: Duration = Duration::from_secs(120);
/// Leases that outlast the pauses of a busy machine.
const TIMING: &str = "election_timeout=1s,server_timeout=15s,claim_ttl=8s,transaction_lease=15s,ingest_ttl=20s";
pub(super) const HOUR: i64 = 3_600_000_000;
/// 2026-01-01, where all events of tests begin.
pub(super) const BEGIN: i64 = 1_767_225_600_000_000;

/// Chooses a size for the form of the tests that `STELE_TEST_LONG` selects.
pub(super) fn size<T>(short: T, long: T) -> T {
    if std::env::var("STELE_TEST_LONG").is_ok_and(|value| value == "1") { long } else { short }
}

/// Counts events by day: `test.counts(day, events)`.
pub(super) const COUNTS: &str = r#"
name: test.counts
strategy: replace
window: {every: day}
time_column: day
key: {partition: [day], unique: [day]}
sql: select at::date as day, count(*) as events from raw.events group by 1
"#;

/// An event at the begin of each of so many days.
pub(super) fn days(n: i64) -> Vec<Event> {
    (0..n).map(|day| (format!("u{}", day % 3), day * 24, day, day % 3)).collect()
}

/// A runner as a gateway without run workers has it.
pub(super) fn start_runner(cluster: Arc<Cluster>, sql: Arc<Sql>, name: String) -> Arc<Runner> {
    let runner = Runner::start_gateway(None, false, cluster.clone(), sql.clone(), name.clone());
    crate::start_upkeep(&runner, cluster, sql, name);
    runner
}

/// A cluster with a table `raw.events(user, at, id, n)` and a runner.
pub(super) struct World {
    pub(super) cluster: Arc<Cluster>,
    pub(super) sql: Arc<Sql>,
    pub(super) events: Arc<Table>,
    users: Arc<Table>,
    pub(super) runner: Option<Arc<Runner>>,
    _servers: Vec<tabletserver::TabletServer>,
    pub(super) masters: Vec<master::Master>,
    dir: TempDir,
}

/// An event: user, hours since [`BEGIN`], number, value.
pub(super) type Event = (String, i64, i64, i64);

impl World {
    pub(super) async fn new() -> Self {
        Self::with_memtable(16 << 20).await
    }

    /// One whose tablet server flushes what is larger than this.
    pub(super) async fn with_memtable(memtable_bytes: usize) -> Self {
        Self::of(1, memtable_bytes).await
    }

    /// One with so many masters, and as many tablet servers.
    pub(super) async fn of(nodes: usize, memtable_bytes: usize) -> Self {
        Timing::parse(TIMING).and_then(Timing::install).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let listen: SocketAddr = "127.0.0.1:0".parse().unwrap();
        let (store, clock) = (dir.path().join("bucket").display().to_string(), SystemClock::shared());
        let (mut masters, mut addresses, mut servers) = (Vec::new(), Vec::new(), Vec::new());
        for n in 0..nodes {
            let config = MasterConfig::new(listen, dir.path().join(format!("master{n}")), store.clone());
            // Among several, tablets go where a test says.
            let config = MasterConfig { masters: addresses.clone(), automatic: nodes == 1, ..config };
            masters.push(master::Master::start(config, clock.clone()).await.unwrap());
            addresses.push(masters[n].local_addr().to_string());
        }
        for n in 0..nodes {
            let config = TabletServerConfig {
                listen,
                advertise: None,
                data_dir: dir.path().join(format!("server{n}")),
                store: store.clone(),
                masters: addresses.clone(),
                memtable_bytes,
                series_memtable_bytes: memtable_bytes,
                replica_memtable_bytes: None,
                log: if nodes == 1 { LogKind::Disk } else { LogKind::Object },
                cache_bytes: 64 << 20,
                disk_cache_bytes: None,
                cache_dir: None,
                scrub_interval_seconds: 0,
                scrub_bytes_per_second: 16 << 20,
                wal_puts_per_second: 0,
                serve_without_masters_seconds: 300,
                stage_worker: false,
                stage_listen: None,
                self_metrics: false,
                stage_memory_bytes: None,
                spill_dir: None,
                spill_bytes: 0,
                tls: Default::default(),
                zone: None,
            };
            servers.push(tabletserver::TabletServer::start(config, clock.clone()).await.unwrap());
        }
        let cluster = Cluster::connect(&addresses, clock).await.unwrap();
        let sql = Sql::new(cluster.clone()).unwrap();
        cluster.submit(Command::CreateTable { spec: events_spec() }).await.unwrap();
        let events = cluster.table("raw.events").unwrap();
        cluster.submit(Command::CreateTable { spec: users() }).await.unwrap();
        let users = cluster.table("raw.users").unwrap();
        cluster
            .submit(Command::CreateTable { spec: TableSpec { append_only: true, name: "raw.log".into(), ..events_spec() } })
            .await
            .unwrap();
        let runner = Some(start_runner(cluster.clone(), sql.clone(), "test".into()));
        Self { cluster, sql, events, users, runner, _servers: servers, masters, dir }
    }

    /// The objects of the store that lie in this folder, by path, with their bytes.
    pub(super) fn stored(&self, folder: &str) -> BTreeMap<PathBuf, Vec<u8>> {
        let (mut found, mut folders) = (BTreeMap::new(), vec![self.dir.path().join("bucket").join(folder)]);
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(folder).into_iter().flatten().flatten().map(|e| e.path()) {
                match entry.is_dir() {
                    true => folders.push(entry),
                    // One may be deleted meanwhile.
                    false => drop(std::fs::read(&entry).map(|bytes| found.insert(entry, bytes))),
                }
            }
        }
        found
    }

    pub(super) fn runner(&self) -> &Arc<Runner> {
        self.runner.as_ref().unwrap()
    }

    /// Replaces the runner by one whose runs plan for so many bytes. With 0, no result and no distributed state stays in memory.
    pub(super) async fn run_within(&mut self, memory: u64) {
        self.runner.take().unwrap().stop().await;
        self.runner = Some(Runner::start_within(memory, self.cluster.clone(), self.sql.clone(), format!("within {memory}")));
        crate::start_upkeep(self.runner(), self.cluster.clone(), self.sql.clone(), "upkeep".into());
    }

    pub(super) async fn apply(&self, files: &[(&str, &str)]) {
        let files: BTreeMap<String, String> = files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect();
        api::apply(&self.cluster, &self.sql, &api::ApplyOptions { files, ..api::ApplyOptions::default() }).await.unwrap();
    }

    /// Writes events into another table of the same columns.
    pub(super) async fn put_into(&self, table: &str, events: &[Event]) {
        for result in self.try_put_into(table, events).await {
            result.unwrap();
        }
    }

    /// The same where some may be refused: what became of each.
    pub(super) async fn try_put_into(&self, table: &str, events: &[Event]) -> Vec<common::Result<common::row::Committed>> {
        let table = self.cluster.table(table).unwrap();
        self.cluster.write(&table, events.iter().map(|e| self.row(e)).collect()).await.unwrap()
    }

    pub(super) async fn put(&self, events: &[Event]) {
        let rows = events.iter().map(|e| self.row(e)).collect();
        for result in self.cluster.write(&self.events, rows).await.unwrap() {
            result.unwrap();
        }
    }

    pub(super) async fn delete(&self, events: &[Event]) {
        let rows = events.iter().map(|e| RowMutation { key: self.row(e).key, mutations: vec![Mutation::DeleteRow] }).collect();
        for result in self.cluster.write(&self.events, rows).await.unwrap() {
            result.unwrap();
        }
    }

    /// All runs that have ended, from `system.runs`.
    pub(super) async fn runs(&self) -> Vec<RunRecord> {
        self.runs_in("system.runs").await
    }

    /// The same from the log of an environment.
    pub(super) async fn runs_in(&self, log: &str) -> Vec<RunRecord> {
        let moved = async {
            loop {
                let catalog = self.cluster.catalog();
                if catalog.run_records.is_empty() {
                    return;
                }
                self.cluster.catalog_after(catalog.version).await;
            }
        };
        tokio::time::timeout(DEADLINE, moved).await.unwrap();
        let columns = ["run", "table_name", "status", "reason", "path", "version", "fingerprint", "windows", "inputs"];
        let context = self.sql.context(HashMap::new()).unwrap();
        let sql = format!("select {} from {log} order by run", columns.join(", "));
        let batches = context.sql(&sql).await.unwrap().collect().await.unwrap();
        let one = |b: &arrow::array::RecordBatch, row: usize| {
            let text = |at: usize| array_value_to_string(b.column(at), row).unwrap();
            let windows: Vec<(Option<String>, Option<String>)> = serde_json::from_str(&text(7)).unwrap();
            let end = |t: Option<String>, open: Micros| t.map_or(open, |t| Micros::parse(&t).unwrap());
            RunRecord {
                run: RunId(text(0).parse().unwrap()),
                table: text(1),
                status: text(2),
                reason: text(3),
                path: text(4),
                version: Seq(text(5).parse().unwrap()),
                fingerprint: text(6),
                windows: windows.into_iter().map(|(s, e)| (end(s, Micros::MIN), end(e, Micros::MAX))).collect(),
                inputs: serde_json::from_str(&text(8)).unwrap(),
                ..RunRecord::default()
            }
        };
        batches.iter().flat_map(|b| (0..b.num_rows()).map(|row| one(b, row)).collect::<Vec<_>>()).collect()
    }

    /// Gives events a max age, by which those before this time are gone by now.
    pub(super) async fn keep_events_from(&self, micros: i64) {
        let seconds = self.cluster.clock().now().0.abs_diff(micros) / 1_000_000;
        let family =
            common::schema::FamilySpec { gc: Some(common::schema::GcRule::MaxAgeSeconds(seconds)), hidden: false, value_type: None };
        let spec = TableSpec { families: [(DATA_FAMILY.to_owned(), family)].into(), ..events_spec() };
        self.cluster.submit(Command::ChangeTable { spec }).await.unwrap();
    }

    /// Events are complete up to this hour.
    pub(super) async fn complete_until(&self, hour: i64) {
        let at = Micros(BEGIN + hour * HOUR);
        self.cluster.submit(Command::SetWatermark { name: "raw.events".into(), at }).await.unwrap();
    }

    /// Puts users in their countries; `None` deletes them.
    pub(super) async fn put_users(&self, users: &[(String, Option<String>)]) {
        let column = self.users.column("country").unwrap();
        let row = |(user, country): &(String, Option<String>)| {
            let key = self.users.key_schema().encode(&[Some(Value::String(user.clone()))]).unwrap();
            let mutation = match country {
                None => Mutation::DeleteRow,
                Some(country) => {
                    let value = Value::String(country.clone()).to_cell();
                    Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: None, value }
                }
            };
            RowMutation { key, mutations: vec![mutation] }
        };
        for result in self.cluster.write(&self.users, users.iter().map(row).collect()).await.unwrap() {
            result.unwrap();
        }
    }

    fn row(&self, event: &Event) -> RowMutation {
        self.row_at(event, Micros(BEGIN + event.1 * HOUR))
    }

    /// The write of an event at a time other than its hour.
    pub(super) fn row_at(&self, (user, _, id, n): &Event, at: Micros) -> RowMutation {
        let parts = [Some(Value::String(user.clone())), Some(Value::Timestamp(at)), Some(Value::Int64(*id))];
        let column = self.events.column("n").unwrap();
        let value = Value::Int64(*n).to_cell();
        let set = Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: Some(at), value };
        RowMutation { key: self.events.key_schema().encode(&parts).unwrap(), mutations: vec![set] }
    }

    /// Waits until nothing goes on by itself any more.
    pub(super) async fn settled(&self) -> Arc<Status> {
        let status = self.runner().settled(DEADLINE).await;
        assert!(status.settled, "not settled: {status:#?}");
        status
    }

    /// Waits until everything is fresh.
    pub(super) async fn fresh(&self) {
        let status = self.settled().await;
        assert!(status.fresh, "not fresh: {status:#?}");
    }

    /// The rows of a query as text, sorted.
    pub(super) async fn rows(&self, sql: &str) -> Vec<String> {
        let context = self.sql.context(HashMap::new()).unwrap();
        let batches = context.sql(sql).await.unwrap_or_else(|e| panic!("{sql}: {e}")).collect().await.unwrap();
        let row = |batch: &arrow::array::RecordBatch, row: usize| {
            let values: Vec<_> = batch.columns().iter().map(|c| array_value_to_string(c, row).unwrap()).collect();
            values.join(" | ")
        };
        let mut rows: Vec<_> = batches.iter().flat_map(|b| (0..b.num_rows()).map(|i| row(b, i))).collect();
        rows.sort();
        rows
    }

    pub(super) fn version(&self, table: &str) -> u64 {
        let id = self.cluster.table(table).unwrap().id;
        self.cluster.catalog().published(id).map_or(0, |p| p.version.0)
    }
}

fn events_spec() -> TableSpec {
    let part = |name: &str, ty, descending| KeyPartSpec {
        name: name.into(),
        ty,
        descending,
        nullable: false,
        hidden: false,
        role: PartRole::Declared,
    };
    TableSpec {
        key: vec![part("user", ValueType::String, false), part("at", ValueType::Timestamp, true), part("id", ValueType::Int64, false)],
        columns: vec![ColumnSpec { name: "n".into(), ty: ValueType::Int64, family: DATA_FAMILY.into(), qualifier: None }],
        time_column: Some("at".into()),
        undeclared: Some("none".into()),
        ..TableSpec::named("raw.events")
    }
}

fn users() -> TableSpec {
    TableSpec {
        key: vec![KeyPartSpec {
            name: "user".into(),
            ty: ValueType::String,
            descending: false,
            nullable: false,
            hidden: false,
            role: PartRole::Declared,
        }],
        columns: vec![ColumnSpec { name: "country".into(), ty: ValueType::String, family: DATA_FAMILY.into(), qualifier: None }],
        undeclared: Some("none".into()),
        ..TableSpec::named("raw.users")
    }
}
