//! The same property for values that are stored but must not show: expired rows and cells, masked columns, and rows under a policy.

use super::oracle::Oracle;
use super::queries::{Queries, Relation};
use super::raw::{RawTable, Row};
use super::values::{COLUMNS, Generator};
use super::{SMALL_ROWS, setting};
use crate::auth::harness::{ADMIN_TOKEN, Secured};
use crate::support::wait_for;
use common::time::Micros;
use common::value::Value;
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::json;
use std::time::{SystemTime, UNIX_EPOCH};

const TABLE: &str = "raw.hidden";
/// Rows before this hour have expired, and so have the cells of `m` before the second one. No event time is within hours of them.
const ROWS_FROM_HOUR: i64 = 6;
const CELLS_FROM_HOUR: i64 = 18;

/// Tablets evaluate the rule of `pushed`, and the gateway that of `residual`. Both see `n` as null, and the last character of `s`.
const ACCESS: &str = r#"
roles:
  pushed:
    grants: [{on: "raw.*", rights: [read]}]
    masks: {personal: {partial: {last: 1}}}
  residual:
    grants: [{on: "raw.*", rights: [read]}]
    masks: {personal: {partial: {last: 1}}}
row_policies:
  raw.hidden:
    pushed: n > 0
    residual: n > 0 or who = 'ab'
"#;

#[test]
fn queries_show_no_expired_or_masked_values_in_any_storage_state() {
    let seed = setting("STELE_TEST_SEED", 1);
    println!("reproduce with STELE_TEST_SEED={seed}");
    let mut world = World::new(seed);
    world.write(2 * SMALL_ROWS);
    world.flush();
    world.check("flushed");
    world.write(SMALL_ROWS / 3);
    world.check("memtable over SSTables");
}

struct World {
    cluster: Secured,
    random: Generator,
    table: RawTable,
    /// Each role with a token.
    readers: Vec<(&'static str, String)>,
}

impl World {
    /// A cell has the event time of its row as its timestamp, so its expiry does not depend on when it is written.
    fn new(seed: u64) -> Self {
        let (cluster, mut random) = (Secured::up(), Generator::new(StdRng::seed_from_u64(seed)));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed();
        let family = |hour: i64| json!({"gc": {"max_age_seconds": now - random.hour(hour).0 / 1_000_000}});
        let families = json!({"data": family(ROWS_FROM_HOUR), "attrs": family(ROWS_FROM_HOUR), "short": family(CELLS_FROM_HOUR)});
        let mut table = RawTable::new(&mut random, TABLE, vec!["who", "at", "id"], json!({"time_column": "at", "families": families}));
        for (column, option, value) in
            [("m", "family", json!("short")), ("n", "tags", json!(["internal"])), ("s", "tags", json!(["personal"]))]
        {
            let body = &mut table.spec["columns"][column];
            *body = json!({"type": body.take(), option: value});
        }
        let files = json!({"sources/hidden.yaml": table.spec.to_string(), "access/roles.yaml": ACCESS});
        let (status, answer) = cluster.admin().post("/v1/derived/apply", &json!({ "files": files })).unwrap();
        assert!(status == 200 && answer["problems"].is_null(), "{status}: {answer}");
        let mut readers = vec![("admin", ADMIN_TOKEN.to_owned())];
        readers.extend(["pushed", "residual"].map(|role| (role, cluster.token(role, &[role]))));
        Self { cluster, random, table, readers }
    }

    /// Inserts, overwrites and deletes rows.
    fn write(&mut self, rows: usize) {
        let http = self.cluster.admin();
        self.table.insert(&http, &mut self.random, rows);
        self.table.delete_range(&http, &mut self.random);
        self.table.mutate(&http, &mut self.random, SMALL_ROWS / 3);
    }

    /// A clean shutdown flushes every memtable.
    fn flush(&mut self) {
        self.cluster.end();
        self.cluster.restart();
        let http = self.cluster.admin();
        wait_for("the table's tablet", || http.try_sql(&format!("select count(*) from {TABLE}")).ok());
    }

    fn check(&mut self, state: &str) {
        let columns = COLUMNS.iter().map(|(name, _)| (*name).to_owned()).collect();
        let relation = Relation { name: TABLE.into(), columns, key: self.table.key.clone(), has_attributes: true };
        let (rows_from, cells_from) = (self.random.hour(ROWS_FROM_HOUR), self.random.hour(CELLS_FROM_HOUR));
        let mut failures: Vec<String> = Vec::new();
        for (role, token) in &self.readers {
            let rows = self.table.seen_as(|row| seen_by(role, unexpired(row, rows_from, cells_from)?));
            assert!((1..self.table.expected().num_rows()).contains(&rows.num_rows()), "{role} must see some rows, but not all");
            let oracle = Oracle::new(&self.cluster.url()).with_token(token);
            oracle.add(TABLE, rows);
            let mut queries = Queries { random: &mut self.random, table: &relation };
            let mut all = vec![queries.full_scan()];
            all.extend(queries.shortcuts());
            all.extend((0..setting("STELE_TEST_QUERIES", 3)).map(|_| queries.random()));
            failures.extend(all.iter().filter_map(|sql| Some(format!("{role}: {sql:?}\n    {}", oracle.compare(sql).err()?))));
        }
        assert!(failures.is_empty(), "state '{state}':\n{}", failures.join("\n"));
    }
}

fn unexpired(mut row: Row, rows_from: Micros, cells_from: Micros) -> Option<Row> {
    let Value::Timestamp(at) = row["at"] else { panic!("{row:?} has no event time") };
    if at < cells_from {
        row.remove("m");
    }
    (at >= rows_from).then_some(row)
}

/// A row under the policy and the masks of a role in [`ACCESS`].
fn seen_by(role: &str, mut row: Row) -> Option<Row> {
    if role == "admin" {
        return Some(row);
    }
    let is_positive = matches!(row.remove("n"), Some(Value::Int64(1..)));
    let is_visible = is_positive || (role == "residual" && row["who"] == Value::String("ab".into()));
    if let Some(Value::String(text)) = row.get_mut("s") {
        *text = format!("****{}", &text[text.len() - 1..]);
    }
    is_visible.then_some(row)
}
