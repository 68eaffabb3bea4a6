//! Derived tables (incremental materialized views), and the small project that most of these tests start from.

mod changes;
mod damage;
mod distributed;
mod faults;
mod indexes;
mod models;
mod pods;
mod project_commands;
mod result_forms;
mod salt;
mod stream;
mod undo;
mod window_changes;

use crate::support::{Cluster, Finished, stele};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;

const EVENTS: &str = "name: raw.events
key: [{user_id: string}, {at: timestamp}]
columns: {cents: int64}
time_column: at
";
const DAILY: &str = "name: app.daily
window: {every: day}
time_column: day
key: {partition: [user_id], cluster: [day], unique: [user_id, day]}
sql: |
  select user_id, at::date as day, count(*) as events from raw.events group by 1, 2
";
const TOTALS: &str = "name: app.totals
key: {partition: [user_id], unique: [user_id]}
sql: select user_id, sum(events) as events from app.daily group by 1
";

struct Project {
    cluster: Cluster,
    dir: tempfile::TempDir,
}

impl Project {
    /// A project of two tables that are fresh, of 300 events: 10 each of 30 pairs of a user and a day.
    fn served() -> Self {
        Self::on(Cluster::up())
    }

    /// The same on another cluster.
    fn on(cluster: Cluster) -> Self {
        let project = Self { cluster, dir: tempfile::tempdir().unwrap() };
        for folder in ["sources", "derived"] {
            std::fs::create_dir(project.dir.path().join(folder)).unwrap();
        }
        project.write("sources/events.yaml", EVENTS);
        project.write("derived/daily.yaml", DAILY);
        project.write("derived/totals.yaml", TOTALS);
        assert!(project.derived(&["apply"]).ok().contains("raw.events: created"));
        let line = |i: u64| json!({ "user_id": format!("u{}", i % 10), "at": format!("2026-01-0{}T0{}:{:02}:00Z", 1 + i % 6, i / 60, i % 60), "cents": i });
        let lines: String = (0..300).map(|i| line(i).to_string() + "\n").collect();
        assert_eq!(project.cluster.http().ingest("raw.events", &lines).unwrap().1["rows"], 300);
        project.fresh();
        project
    }

    fn write(&self, path: &str, text: &str) {
        std::fs::write(self.dir.path().join(path), text).unwrap();
    }

    fn run(&self, arguments: &[&str]) -> Finished {
        Finished::of(stele().args(arguments).args(["--url", &self.cluster.url()]))
    }

    /// A command of `stele derived` on the project's folder.
    fn derived(&self, arguments: &[&str]) -> Finished {
        let mut command = stele();
        command.current_dir(self.dir.path()).arg("derived").args(arguments).args(["--url", &self.cluster.url()]);
        Finished::of(&mut command)
    }

    fn fresh(&self) {
        self.derived(&["status", "--wait"]).ok();
    }

    fn sql(&self, query: &str) -> String {
        self.run(&["sql", query]).ok()
    }

    /// The contents of all tablets' objects, by path.
    fn objects(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let (mut found, mut folders) = (BTreeMap::new(), vec![self.cluster.dir().join("data/bucket/tablets")]);
        while let Some(folder) = folders.pop() {
            for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
                if path.is_dir() {
                    folders.push(path);
                } else {
                    found.insert(path.clone(), std::fs::read(path).unwrap());
                }
            }
        }
        found
    }
}
