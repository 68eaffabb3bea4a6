//! Reads through an index return what the same reads of a twin table without indexes return, in every state of the index.

use crate::tests::harness::start_runner;
use crate::tests::harness::{DEADLINE, World, size};
use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch};
use arrow::datatypes::Int64Type;
use arrow::util::display::array_value_to_string;
use common::ids::TableId;
use common::row::{Mutation, RowMutation};
use common::schema::{Table, TableSpec};
use common::value::Value;
use common::version::VersionMap;
use datafusion::physical_plan::{ExecutionPlan, collect, displayable};
use futures::TryStreamExt;
use protocol::rpc::master::Command;
use query::ROWS_EXAMINED;
use query::distributed::Tasks;
use query::keyed::{KeyedReader, Path};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

const TWINS: [&str; 2] = ["raw.indexed", "raw.plain"];
const FLOATS: [&str; 4] = ["0", "-0", "1.5", "NaN"];

type Pins = HashMap<TableId, VersionMap>;
/// An id, and the texts of its columns. A row without values is deleted.
type Change = (i64, Vec<(&'static str, String)>);

fn spec(name: &str, indexes: &serde_json::Value) -> TableSpec {
    let columns = json!({"tag": "int64", "n": "int64", "s": "string", "price": "decimal(6,2)", "f": "float64"});
    let spec = json!({"name": name, "key": ["salt(id, 2)", {"id": "int64 desc"}], "columns": columns, "indexes": indexes});
    serde_json::from_value(spec).unwrap()
}

/// Two of the texts differ only after the bytes that an index keeps.
fn text(random: &mut StdRng) -> String {
    let long = "x".repeat(200);
    [String::new(), "a".into(), "ab".into(), format!("{long}1"), format!("{long}2")].choose(random).unwrap().clone()
}

fn changes(random: &mut StdRng, count: usize) -> Vec<Change> {
    let change = |_| {
        let mut values = vec![("n", random.random_range(0..5).to_string()), ("s", text(random))];
        values.extend([("price", format!("{}.25", random.random_range(-2..2))), ("f", (*FLOATS.choose(random).unwrap()).to_owned())]);
        values.retain(|_| random.random_bool(0.8));
        values.push(("tag", random.random_range(0..1000).to_string()));
        (random.random_range(0..60), if random.random_bool(0.2) { Vec::new() } else { values })
    };
    (0..count).map(change).collect()
}

/// One filter of each kind that an index serves.
fn filters(random: &mut StdRng) -> Vec<String> {
    let (n, m, s) = (random.random_range(0..5), random.random_range(0..6), text(random));
    vec![
        format!("n = {n}"),
        format!("n in ({n}, {m})"),
        format!("n > {n} and n <= 4 and id < 40"),
        "n is null".to_owned(),
        format!("s = '{s}' and n < {m}"),
        format!("s {} '{s}'", ["<", "<=", ">", ">="].choose(random).unwrap()),
        format!("price >= cast('{}.25' as decimal(6, 2))", n - 2),
        format!("f = cast('{}' as double)", FLOATS.choose(random).unwrap()),
    ]
}

fn lines(batches: &[RecordBatch]) -> Vec<String> {
    let line =
        |batch: &RecordBatch, row| batch.columns().iter().map(|c| array_value_to_string(c, row).unwrap()).collect::<Vec<_>>().join("|");
    let mut lines: Vec<_> = batches.iter().flat_map(|batch| (0..batch.num_rows()).map(move |row| line(batch, row))).collect();
    lines.sort();
    lines
}

fn examined(plan: &Arc<dyn ExecutionPlan>) -> usize {
    let own = plan.metrics().and_then(|metrics| metrics.sum_by_name(ROWS_EXAMINED)).map_or(0, |rows| rows.as_usize());
    own + plan.children().into_iter().map(examined).sum::<usize>()
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

struct Twins(World);

impl Twins {
    /// The first table declares indexes, which nothing builds yet.
    async fn paused(memtable_bytes: usize) -> Self {
        let mut twins = Self(World::with_memtable(memtable_bytes).await);
        twins.pause().await;
        for (name, indexes) in TWINS.into_iter().zip([json!(["n", ["s", "n"], "price", "f"]), json!([])]) {
            twins.0.cluster.submit(Command::CreateTable { spec: spec(name, &indexes) }).await.unwrap();
        }
        twins
    }

    async fn pause(&mut self) {
        self.0.runner.take().unwrap().stop().await;
    }

    fn resume(&mut self) {
        self.0.runner = Some(start_runner(self.0.cluster.clone(), self.0.sql.clone(), "next".into()));
    }

    fn tables(&self) -> [Arc<Table>; 2] {
        TWINS.map(|name| self.0.cluster.table(name).unwrap())
    }

    async fn write(&self, changes: &[Change]) {
        for table in self.tables() {
            let set = |(name, text): &(&str, String)| {
                let column = table.column(name).unwrap();
                let value = Value::parse(column.ty, text).unwrap().to_cell();
                Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: None, value }
            };
            let row = |(id, values): &Change| RowMutation {
                key: table.key_schema().encode_unsalted(&[Some(Value::Int64(*id))]).unwrap(),
                mutations: [Mutation::DeleteRow].into_iter().chain(values.iter().map(set)).collect(),
            };
            let results = self.0.cluster.write(&table, changes.iter().map(row).collect()).await.unwrap();
            assert_eq!(results.into_iter().find_map(Result::err).map(|error| error.message), None);
        }
    }

    async fn await_indexes(&self, table: &str) {
        let (cluster, table) = (&self.0.cluster, self.0.cluster.table(table).unwrap());
        let wait = async {
            while cluster.index_statuses(&table).await.iter().any(|index| index.is_current != Some(true)) {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(DEADLINE, wait).await.unwrap();
    }

    async fn pins(&self) -> Pins {
        let mut pins = Pins::new();
        for table in self.tables() {
            pins.insert(table.id, self.0.cluster.snapshot(&table).await.unwrap());
        }
        pins
    }

    /// The sorted rows, the plan and the examined rows of a query.
    async fn run(&self, sql: &str, pins: &Pins) -> (Vec<String>, String, usize) {
        let context = self.0.sql.context(pins.clone()).unwrap();
        let plan = context.sql(sql).await.unwrap().create_physical_plan().await.unwrap();
        let rows = lines(&collect(plan.clone(), context.task_ctx()).await.unwrap());
        let text = displayable(plan.as_ref()).indent(true).to_string();
        (rows, text, examined(&plan))
    }

    async fn reader(&self, table: &str, pins: &Pins) -> KeyedReader {
        let (cluster, table) = (&self.0.cluster, self.0.cluster.table(table).unwrap());
        KeyedReader::new(cluster.clone(), table.clone(), pins[&table.id].clone(), cluster.status(&table).await.unwrap())
    }

    /// Compares queries and keyed lookups of the twins. `uses_index` is `None` while indexes become ready.
    async fn compare(&self, random: &mut StdRng, pins: &Pins, uses_index: Option<bool>, state: &str) {
        let mut found = 0;
        for filter in filters(random) {
            let columns = ["id, tag, n, s, price", "count(*), sum(tag)"][usize::from(random.random_bool(0.2))];
            let (rows, plan, _) = self.run(&format!("select {columns} from raw.indexed where {filter}"), pins).await;
            assert_eq!(rows, self.run(&format!("select {columns} from raw.plain where {filter}"), pins).await.0, "{state}: {filter}");
            // Bounds on the key win over bounds on an index.
            let expected = uses_index.map(|uses| uses && !filter.contains("id <"));
            assert!(expected.is_none_or(|expected| plan.contains(", index=by_") == expected), "{state}: {filter}: {plan}");
            found += rows.len();
        }
        assert!(found > 8, "{state}: an aggregate has a row even if its filter matches none");
        let (n, reader) = (random.random_range(0..5), self.reader(TWINS[0], pins).await);
        assert!(uses_index.is_none_or(|uses| (reader.access(&names(&["n"])).path == Path::Index) == uses), "{state}");
        let keys: ArrayRef = Arc::new(Int64Array::from(vec![Some(n), None, Some(77)]));
        let batches = reader.lookup(&names(&["n"]), &[keys], &names(&["n", "id", "tag"]), &[], u64::MAX).await.unwrap().unwrap();
        let mut rows = lines(&batches);
        rows.retain(|row| row.starts_with('|') || row.starts_with(&format!("{n}|")));
        assert_eq!(rows, self.run(&format!("select n, id, tag from raw.plain where n = {n} or n is null"), pins).await.0, "{state}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_agree_while_an_index_is_being_built_lags_is_paused_or_is_ahead() {
    let (mut twins, random) = (Twins::paused(64 << 10).await, &mut StdRng::seed_from_u64(49));
    twins.write(&changes(random, 120)).await;
    twins.compare(random, &twins.pins().await, Some(false), "not built").await;
    twins.resume();
    twins.compare(random, &twins.pins().await, None, "being built").await;
    twins.await_indexes(TWINS[0]).await;
    for _ in 0..size(1, 20) {
        twins.write(&changes(random, 30)).await;
        let earlier = twins.pins().await;
        twins.compare(random, &earlier, Some(true), "lagging").await;
        twins.pause().await;
        twins.write(&changes(random, 30)).await;
        twins.compare(random, &twins.pins().await, Some(true), "paused").await;

        // The index is ahead of one tablet's version, and behind that of the other.
        let mut mixed = earlier.clone();
        twins.resume();
        twins.await_indexes(TWINS[0]).await;
        twins.compare(random, &earlier, Some(true), "ahead").await;
        twins.pause().await;
        twins.write(&changes(random, 30)).await;
        for (table, newest) in twins.pins().await {
            mixed.insert(table, VersionMap::from_ranges(vec![earlier[&table].entries()[0].clone(), newest.entries()[1].clone()]));
        }
        twins.compare(random, &mixed, Some(true), "ahead and behind").await;
        twins.resume();
    }
    twins.0.sql.set_distribution(Tasks::Forced(NonZeroUsize::new(2).unwrap()));
    let mut answers = Vec::new();
    for table in TWINS {
        let sql = format!("select s, count(*), sum(tag) from {table} where n in (1, 3) group by s");
        let batches = twins.0.sql.query(&sql, Vec::new()).await.unwrap();
        answers.push(lines(&batches.try_collect::<Vec<_>>().await.unwrap()));
    }
    assert!(answers[0] == answers[1] && !answers[0].is_empty(), "{answers:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn filters_joins_and_lookups_examine_few_rows_until_a_scan_is_cheaper() {
    const ROWS: i64 = 5000;
    let mut twins = Twins::paused(16 << 20).await;
    let rows = |count: i64, shift: i64| (0..count).map(|id| (id, vec![("n", ((id + shift) % 1000).to_string())])).collect::<Vec<_>>();
    twins.write(&rows(ROWS, 0)).await;
    twins.0.put(&[("a".into(), 0, 1, 7), ("b".into(), 0, 2, 8)]).await;
    twins.resume();
    twins.await_indexes(TWINS[0]).await;
    twins.pause().await;
    let pins = twins.pins().await;
    for (sql, shown, most) in [
        ("select id from TABLE where n = 7", "index=by_n", 10),
        ("select id from TABLE where n = -1", "index=by_n", 0),
        ("select t.id, e.id from raw.events e join TABLE t on t.n = e.n", "on n through index by_n", 22),
        ("select count(*) from TABLE where n > 7", "index by_n skipped (too many rows match)", usize::MAX),
    ] {
        let (found, plan, examined) = twins.run(&sql.replace("TABLE", TWINS[0]), &pins).await;
        assert_eq!(found, twins.run(&sql.replace("TABLE", TWINS[1]), &pins).await.0, "{sql}");
        assert!(plan.contains(shown) && examined <= most, "{sql}: {examined} rows by {plan}");
    }

    let keys = |keys: Vec<i64>| [Arc::new(Int64Array::from(keys)) as ArrayRef];
    let (id, n) = (names(&["id"]), names(&["n"]));
    let reader = twins.reader(TWINS[0], &pins).await;
    assert_eq!([&id, &n, &names(&["tag"])].map(|columns| reader.access(columns).path), [Path::Key, Path::Index, Path::Scan]);
    let found = reader.lookup(&n, &keys(vec![7, 8]), &n, &[], 100).await.unwrap().unwrap();
    assert_eq!((lines(&found).len(), reader.rows_read()), (10, 20));
    let found = reader.lookup(&id, &keys((-2 * ROWS..2 * ROWS).step_by(2).collect()), &id, &[], u64::MAX).await.unwrap().unwrap();
    let sum: i64 = found.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec()).sum();
    assert_eq!((sum, reader.rows_read()), ((0..ROWS).step_by(2).sum(), 20 + ROWS as u64 / 2));
    let scanner = twins.reader(TWINS[1], &pins).await;
    assert_eq!(lines(&scanner.lookup(&n, &keys(vec![500]), &n, &[], u64::MAX).await.unwrap().unwrap()).len(), 5);
    assert!(scanner.rows_read() > 500, "rows that fail the filter count too");
    assert!(scanner.lookup(&n, &keys(vec![500]), &n, &[], 100).await.unwrap().is_none());

    twins.write(&rows(1500, 1)).await;
    let (found, plan, _) = twins.run("select id from raw.indexed where n = 7", &Pins::new()).await;
    assert_eq!(found, ["1006", "2007", "3007", "4007", "6"]);
    assert!(plan.contains("index by_n skipped (too many rows changed"), "{plan}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_of_a_table_without_a_key_finds_each_of_equal_rows() {
    let twins = Twins(World::new().await);
    let events: Vec<_> = (0..30).map(|id| (format!("u{}", id % 2), 0, id, id % 3)).collect();
    twins.0.put(&events).await;
    twins.0.apply(&[("copy.yaml", "name: test.copy\nindexes: [n]\nsql: select \"user\", n from raw.events\n")]).await;
    twins.0.fresh().await;
    twins.await_indexes("test.copy").await;
    for deleted in [0..0, 0..8] {
        twins.0.delete(&events[deleted]).await;
        twins.0.fresh().await;
        let (rows, plan, _) = twins.run("select * from test.copy where n = 1", &Pins::new()).await;
        assert_eq!(rows, twins.run("select \"user\", n from raw.events where n = 1", &Pins::new()).await.0);
        assert!(plan.contains("index=by_n") && rows.len() >= 7, "{plan}");
    }
}
