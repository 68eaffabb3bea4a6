//! Distributed queries: the same rows as in one process, functions, plans, and failures.

mod failures;
mod functions;
mod plans;
mod results;

use crate::support::{Http, Many, stage_workers};
use serde_json::{Value, json};

/// More than there are workers, and more than any table has tablets.
const MANY_TASKS: usize = 7;
const USERS: i64 = 40;
/// The user who has most of the events.
const HEAVY_USER: i64 = 5;
const HEAVY_EVENTS: i64 = 300;
/// Three for each other user below 60.
const EVENTS: u64 = 477;

/// Two tablet servers with two tables. Users 0 to 9 have no row in `raw.users`, and users 60 to 69 have no events.
struct Fixture {
    cluster: Many,
    http: Http,
}

impl Fixture {
    fn start() -> Self {
        Self::with_variables(&[])
    }

    fn with_variables(variables: &[(&str, &str)]) -> Self {
        let cluster = Many::with_variables(2, variables);
        let http = cluster.http();
        // One split lies inside the rows of the heavy user, and the last two tablets are empty.
        let splits = json!([[2], [HEAVY_USER, 100], [30], [1000], [2000]]);
        let columns = json!({"v": "int64", "f": "float64", "s": "string", "ts": "timestamp"});
        let events = (0..60).flat_map(|u| (0..if u == HEAVY_USER { HEAVY_EVENTS } else { 3 }).map(move |n| event(u, n)));
        load(
            &http,
            &json!({"name": "raw.events", "key": [{"u": "int64"}, {"n": "int64"}], "columns": columns, "split_at": splits}),
            events,
        );
        // Only the last user, in the last tablet with rows, has a null in `friend`.
        let ids = (10..40).chain(60..70_i64);
        let users = ids.map(|id| json!({"id": id, "name": format!("u{id}"), "team": id % 4, "friend": (id != 69).then_some(id + 1)}));
        let columns = json!({"name": "string", "team": "int64", "friend": "int64"});
        load(&http, &json!({"name": "raw.users", "key": [{"id": "int64"}], "columns": columns, "split_at": [[20], [60], [500]]}), users);
        stage_workers::wait_until_listed(&http, 2);
        Self { cluster, http }
    }

    /// The rows of a query as JSON arrays. With 0 tasks it runs in one process.
    #[track_caller]
    fn rows(&self, tasks: usize, sql: &str) -> Vec<Value> {
        let (status, answer) = self.http.post("/v1/sql", &json!({"query": hinted(tasks, sql)})).unwrap();
        assert_eq!(status, 200, "{tasks} tasks: {sql}: {answer}");
        answer["rows"].as_array().unwrap().clone()
    }

    /// The `plan` of each row of an `EXPLAIN` whose `plan_type` starts with `kind`.
    #[track_caller]
    fn explained(&self, tasks: usize, statement: &str, kind: &str) -> Vec<String> {
        let rows = self.rows(tasks, statement).into_iter().filter(|row| row[0].as_str().unwrap().starts_with(kind));
        rows.map(|row| row[1].as_str().unwrap().to_owned()).collect()
    }

    /// Checks that a query has stages, and gives the same rows over 1, 2 and 7 tasks as in one process. Returns these rows.
    /// Their order is compared if the text ends in `-- ordered`.
    #[track_caller]
    fn assert_same(&self, sql: &str) -> Vec<Value> {
        let plan = self.rows(2, &format!("explain {sql}"));
        assert!(plan.iter().any(|row| row[0] == "Stage 1"), "{sql} is not distributed: {:?}", plan.last());
        let run = |tasks: usize| {
            let mut rows = self.rows(tasks, sql);
            if !sql.ends_with("-- ordered") {
                rows.sort_by_key(Value::to_string);
            }
            rows
        };
        let expected = run(0);
        for tasks in [1, 2, MANY_TASKS] {
            assert_eq!(run(tasks), expected, "{tasks} tasks: {sql}");
        }
        expected
    }
}

fn hinted(tasks: usize, sql: &str) -> String {
    format!("/*+ tasks({tasks}) */ {sql}")
}

fn event(u: i64, n: i64) -> Value {
    // A plain sum of these depends on their order.
    let f = [1e16, 1.0, -1e16][(n % 3) as usize];
    let (s, ts) = (json!({"kind": n % 5, "tags": [u]}).to_string(), format!("2026-01-{:02}T{:02}:00:00Z", 1 + n % 28, u % 24));
    json!({"u": u, "n": n, "v": (n % 7 != 2).then_some((u + n) % 11), "f": f, "s": s, "ts": ts})
}

fn load(http: &Http, spec: &Value, rows: impl Iterator<Item = Value>) {
    let (status, answer) = http.post("/v1/tables", spec).unwrap();
    assert_eq!(status, 201, "{answer}");
    let lines: String = rows.map(|row| row.to_string() + "\n").collect();
    let (status, answer) = http.ingest(spec["name"].as_str().unwrap(), &lines).unwrap();
    assert_eq!(status, 200, "{answer}");
}
