//! A derived table that is reported as fresh has all the rows of its SQL.

use crate::support::{Cluster, Finished, Http, Role};
use serde_json::{Value, json};

const ORDERS: &str = "name: raw.orders\nkey: [id: int64]\ncolumns: {at: timestamp, due: date}\ntime_column: at\nlateness: 0s\n";

struct Project {
    cluster: Cluster,
    http: Http,
    /// The name and SQL of each derived table.
    tables: Vec<(String, String)>,
}

impl Project {
    /// Applies `raw.orders` with these rows, and then tables given by name, settings and SQL.
    fn new(rows: &[Value], tables: &[(&str, &str, &str)]) -> Self {
        let cluster = Cluster::up();
        let named = tables.iter().map(|(name, _, sql)| (format!("app.{name}"), (*sql).to_owned())).collect();
        let project = Self { http: cluster.http(), cluster, tables: named };
        let mut files = json!({"sources/orders.yaml": ORDERS});
        project.apply(&files);
        project.ingest(rows);
        for (name, settings, sql) in tables {
            files[format!("derived/{name}.yaml")] = format!("name: app.{name}\nretries: 0\n{settings}\nsql: |\n  {sql}\n").into();
        }
        project.apply(&files);
        project
    }

    fn apply(&self, files: &Value) {
        let (status, answer) = self.http.post("/v1/derived/apply", &json!({ "files": files })).unwrap();
        assert!(status == 200 && answer.get("problems").is_none(), "{answer}");
    }

    fn ingest(&self, rows: &[Value]) {
        let lines: String = rows.iter().map(|row| format!("{row}\n")).collect();
        assert_eq!(self.http.ingest("raw.orders", &lines).unwrap().0, 200);
    }

    fn restart(&mut self) {
        self.cluster.end(Role::Gateway);
        self.cluster.restart(Role::Gateway);
        self.cluster.wait_ready();
        self.http = self.cluster.http();
    }

    fn run(&self, arguments: &[&str]) -> String {
        Finished::of(&mut self.cluster.stele(arguments)).ok()
    }

    #[track_caller]
    fn assert_complete_when_fresh(&self) {
        self.run(&["derived", "status", "--wait"]);
        self.assert_complete();
    }

    #[track_caller]
    fn assert_complete(&self) {
        let sorted = |sql: &str| {
            let mut rows: Vec<_> = self.http.sql(sql).iter().map(Value::to_string).collect();
            rows.sort();
            rows
        };
        for (name, sql) in &self.tables {
            let expected = sorted(sql);
            assert!(!expected.is_empty(), "{sql}");
            assert_eq!(sorted(&format!("select * from {name}")), expected, "{name}");
        }
    }
}

#[test]
fn a_table_that_follows_no_input_is_computed_whole() {
    let unique = "key: {partition: [id], unique: [id]}";
    let ignoring = format!("{unique}\ninputs: {{raw.orders: {{on_change: ignore}}}}");
    let project = Project::new(
        &[json!({"id": 1})],
        &[
            ("constant", unique, "select 1 as id"),
            ("series", unique, "select value as id from generate_series(1, 3)"),
            ("merged", "strategy: {merge: {key: [id], columns: {n: sum}}}", "select 1 as id, 2 as n"),
            ("ignoring", &ignoring, "select id from raw.orders"),
        ],
    );
    project.assert_complete_when_fresh();
    project.ingest(&[json!({"id": 2})]);
    project.run(&["derived", "backfill", "app.ignoring", "--wait"]);
    project.assert_complete_when_fresh();
}

#[test]
fn rows_dated_before_the_first_input_row_are_computed() {
    let daily = "window: {every: day}\ntime_column: day\nkey: {partition: [day], cluster: [id], unique: [day, id]}";
    let calendar = "select day, count(o.id) as id from (values (date '2026-01-02'), (date '2026-01-15')) as c(day) \
                    left join raw.orders o on o.at::date = c.day group by 1";
    let mut project = Project::new(
        &[json!({"id": 1, "at": "2026-01-15T02:00:00Z", "due": "2026-01-10"})],
        &[
            ("months", daily, "select make_date(year(at), month(at), 1) as day, id from raw.orders"),
            ("due", daily, "select due as day, id from raw.orders"),
            ("ranked", daily, "select due as day, rank() over (order by id desc) as id from raw.orders"),
            ("calendar", daily, calendar),
            ("reader", daily, "select day, id from app.due"),
        ],
    );
    project.assert_complete_when_fresh();
    // The event time of this row is not the earliest, but its date is.
    project.ingest(&[json!({"id": 2, "at": "2026-02-15T10:00:00Z", "due": "2019-06-01"})]);
    project.assert_complete_when_fresh();
    project.restart();
    project.ingest(&[json!({"id": 2, "due": "2020-01-01"}), json!({"id": 3, "at": "2026-01-20T10:00:00Z", "due": "2018-01-01"})]);
    project.assert_complete_when_fresh();
    for (name, _) in &project.tables {
        project.run(&["derived", "verify", name]);
    }
}

#[test]
fn waiting_covers_rows_without_an_event_time() {
    let monthly = "window: {every: month}\ntime_column: day\nkey: {partition: [id], cluster: [day]}";
    let sql = "select id, coalesce(at::date, date '2026-01-20') as day from raw.orders";
    let project = Project::new(&[json!({"id": 1})], &[("jobs", monthly, sql)]);
    project.assert_complete_when_fresh();
    for id in 2..6 {
        project.ingest(&[json!({"id": id}), json!({"id": -id, "at": format!("{}-01-01T00:00:00Z", 2026 - id)})]);
        assert_eq!(project.http.get("/v1/derived?wait=60s")["fresh"], true);
        project.assert_complete();
    }
}
