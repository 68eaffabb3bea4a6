//! Every kind of data test under every strategy and refresh method, while the data is broken and repaired at random.
//!
//! After each step, a table must have failed exactly if a fresh evaluation of its SQL fails its test. Nothing is ever resumed.

use super::{apply, event, failed};
use crate::tests::harness::{World, size};
use query::distributed::Tasks;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use std::num::NonZeroUsize;

const USERS: usize = 6;
/// The values below this are valid.
const CODES: i64 = 150;
/// The input value that becomes null.
const NULL: i64 = -1;
const DAILY: &str = "window: {every: day}\ntime_column: at";
/// Each user has one row.
const ROWS: &str = "select \"user\", at, nullif(n, -1) as v from raw.events";
const GROUPED: &str = "select \"user\", max(at) as at, max(nullif(n, -1)) as v from raw.events group by 1";
const CODES_TABLE: &str = "name: a.codes\nsql: select \"user\"::bigint as code from raw.users\n";

/// A table with one test of its column `v`.
struct Table {
    name: String,
    yaml: String,
    /// The `user` and `v` that readers should see.
    rows: String,
    /// The query for the rows that fail the test.
    failing: String,
    /// The condition on its stored rows that selects the current ones.
    current: &'static str,
}

/// Each kind of test: its name, its YAML, and the clause that selects failing values.
fn kinds() -> [(&'static str, String, String); 6] {
    let column = |test: &str| format!("columns: {{v: {{tests: [{test}]}}}}");
    let (outside, codes) = (format!("where v < 0 or v >= {CODES}"), (0..CODES).collect::<Vec<_>>());
    [
        ("not_null", column("not_null"), "where v is null".into()),
        ("unique", column("unique"), "where v is not null group by v having count(*) > 1".into()),
        ("accepted", column(&format!("{{accepted_values: {codes:?}}}")), outside.clone()),
        ("range", column(&format!("{{range: {{min: 0, max: {}}}}}", CODES - 1)), outside.clone()),
        ("expect", format!("tests: [{{name: valid, expect: v between 0 and {}}}]", CODES - 1), outside),
        (
            "references",
            column("{references: {table: a.codes, column: code}}"),
            "left join raw.users u on u.\"user\"::bigint = v where v is not null and u.\"user\" is null".into(),
        ),
    ]
}

fn tables() -> Vec<Table> {
    let mut tables = Vec::new();
    for (kind, test, clause) in kinds() {
        // Every key of a merge has a part that fails the test, but that the fold hides.
        let hidden = if kind == "not_null" { "null::bigint" } else { "-50" };
        let parts = format!("{ROWS} union all select \"user\", at + interval '1 day', {hidden} from raw.events");
        let folded = format!("select \"user\", max(v) as v from ({parts}) p group by 1");
        let mut strategies = vec![
            ("whole", String::new(), ROWS, ROWS),
            ("keys", "key: {unique: [user]}".to_owned(), GROUPED, ROWS),
            ("windows", DAILY.to_owned(), ROWS, ROWS),
            ("prefixes", format!("{DAILY}\nkey: {{partition: [user], cluster: [at]}}"), ROWS, ROWS),
            ("append", format!("{DAILY}\nstrategy: append"), ROWS, ROWS),
            ("merge", "strategy: {merge: {key: [user], columns: {v: max, at: max}}}".to_owned(), &parts, &folded),
            ("merge_windows", format!("{DAILY}\nstrategy: {{merge: {{key: [user], columns: {{v: max}}}}}}"), &parts, &folded),
            ("scd2", "strategy: {scd2: {key: [user], check: all}}".to_owned(), ROWS, ROWS),
        ];
        // An appended row never changes, so only the referenced table can break and repair it.
        let log = "select \"user\", at, n as v from raw.log";
        strategies.extend((kind == "references").then(|| ("log", "strategy: append".to_owned(), log, log)));
        for (strategy, keys, sql, rows) in strategies {
            let (name, rows) = (format!("a.{strategy}_{kind}"), format!("select \"user\", v from ({rows}) r"));
            // `unique` applies to all versions: the closed ones, those about to be closed, and the new ones.
            let tested = match (strategy, kind) {
                ("scd2", "unique") => format!(
                    "select v from {name} where valid_to is not null union all \
                     select v from (select \"user\", v from {name} where valid_to is null union {rows}) c"
                ),
                _ => format!("select v from ({rows}) c"),
            };
            tables.push(Table {
                yaml: format!("name: {name}\n{keys}\nretries: 0\n{test}\nsql: |\n  {sql}\n"),
                failing: format!("select v from ({tested}) t {clause}"),
                current: if strategy == "scd2" { "valid_to is null" } else { "true" },
                name,
                rows,
            });
        }
    }
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    tables
}

/// Compares all tables with a fresh evaluation, and returns the names of the failed ones.
async fn check(world: &World, tables: &[Table], step: &str) -> Vec<String> {
    let (failed, mut expected) = (failed(world).await, Vec::new());
    for table in tables {
        let stored = world.rows(&format!("select \"user\", v from {} where {}", table.name, table.current)).await;
        if world.rows(&table.failing).await.is_empty() {
            assert_eq!(stored, world.rows(&table.rows).await, "{step}: {}", table.name);
            continue;
        }
        expected.push(table.name.clone());
        // A referenced value can vanish under published rows. No other failing row is ever published.
        let audited = crate::api::audit(&world.cluster, &world.sql, &table.name).await.unwrap();
        assert!(audited.holds || step.contains("Unreferenced"), "{step}: {audited:?}");
    }
    assert_eq!(failed, expected, "{step}");
    failed
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Null,
    Invalid,
    Duplicate,
    Unreferenced,
}

const FAULTS: [Fault; 4] = [Fault::Null, Fault::Invalid, Fault::Duplicate, Fault::Unreferenced];

/// Breaks and repairs the data with each of `faults`, in a random order.
async fn break_and_repair(world: World, seed: u64, mut faults: Vec<Fault>) {
    let (tables, mut random) = (tables(), StdRng::seed_from_u64(seed));
    let code = |value: i64, is_there: bool| (value.to_string(), is_there.then(String::new));
    let row = |user: usize, value: i64| event(&format!("u{user}"), user as i64 % 3 * 2, value);
    let (mut values, mut unused): (Vec<i64>, _) = ((0..USERS as i64).collect(), USERS as i64..CODES);
    let rows: Vec<_> = values.iter().enumerate().map(|(user, value)| row(user, *value)).collect();
    world.put_users(&(0..CODES).map(|value| code(value, true)).collect::<Vec<_>>()).await;
    world.put(&rows).await;
    world.put_into("raw.log", &rows).await;
    apply(&world, &tables.iter().map(|table| table.yaml.clone()).chain([CODES_TABLE.to_owned()]).collect::<Vec<_>>()).await;
    assert!(check(&world, &tables, "first build").await.is_empty());
    faults.shuffle(&mut random);
    for (step, fault) in faults.into_iter().enumerate() {
        let (user, step) = (random.random_range(0..USERS), format!("STELE_SEED={seed}, step {step}, {fault:?}"));
        let (old, other) = (values[user], values[(user + random.random_range(1..USERS)) % USERS]);
        match fault {
            Fault::Null => world.put(&[row(user, NULL)]).await,
            Fault::Invalid => world.put(&[row(user, CODES + old)]).await,
            Fault::Duplicate => world.put(&[row(user, other)]).await,
            Fault::Unreferenced => world.put_users(&[code(old, false)]).await,
        }
        assert!(check(&world, &tables, &step).await.len() >= 8, "{step}: every strategy fails");
        values[user] = unused.next().unwrap();
        world.put(&[row(user, values[user])]).await;
        if matches!(fault, Fault::Unreferenced) {
            world.put_into("raw.log", &[event(&step, 0, values[user])]).await;
            check(&world, &tables, &step).await;
            world.put_users(&[code(old, true)]).await;
        }
        assert!(check(&world, &tables, &format!("STELE_SEED={seed}, after {step}")).await.is_empty());
    }
    let runs = world.runs().await;
    for path in ["whole: ", "by key: ", "by key prefix", "new rows: "] {
        assert!(runs.iter().any(|run| run.path.starts_with(path)), "no run was '{path}'");
    }
}

fn seed() -> u64 {
    std::env::var("STELE_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(|| size(1, rand::random()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_is_blocked_exactly_while_its_test_fails() {
    break_and_repair(World::new().await, seed(), size(vec![Fault::Duplicate, Fault::Unreferenced], FAULTS.repeat(3))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_is_blocked_exactly_while_its_test_fails_in_partitioned_runs() {
    let world = World::new().await;
    world.sql.set_distribution(Tasks::Forced(NonZeroUsize::new(2).unwrap()));
    break_and_repair(world, seed(), size(vec![Fault::Unreferenced], FAULTS.repeat(2))).await;
}
