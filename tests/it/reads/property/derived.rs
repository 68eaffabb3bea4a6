//! Derived tables of every strategy, with random row keys.

use super::values::Generator;
use serde_json::{Value, json};

const ALL: &str = "id, who, at, at::date as day, n, f, b, y, s, j, seen";
/// Key parts to choose from. All but `who` are nullable.
const KEY_PARTS: [&str; 5] = ["who", "n", "f", "b", "y"];
/// Pairs of rows with one merge key. The ids of one load are consecutive.
const MERGE_INPUT: &str = "select id / 2 as id, b, id as serial, at::date as day, at, who, n, y, s, j from raw.events";
const MERGE_RULES: &str = "max(at) as at, min(who) as who, count(n) as n, max(s) as s";

pub struct DerivedTable {
    pub name: String,
    /// The columns of its row key, in order.
    pub key: Vec<&'static str>,
    pub definition: Value,
    /// A query over the raw tables that gives its rows.
    pub expected: String,
}

pub fn tables(random: &mut Generator) -> Vec<DerivedTable> {
    let time = random.pick(&["at", "day"]);
    let (events, log) = (format!("select {ALL} from raw.events"), format!("select {ALL} from raw.log"));
    let no_id = "select who, at, day, n, f, b, y, s, j from raw.keyed";
    let grouped = "select id / 2 as id, b, count(*) as n, min(at) as at, max(s) as s, min(y) as y from raw.events group by 1, 2";
    let windowed = |strategy: &str| json!({"strategy": strategy, "window": {"every": "day"}, "time_column": time});
    let monthly = json!({"window": {"every": "month"}, "time_column": time});
    let unique: &[&str] = if random.chance(0.5) { &["id"] } else { &[] };
    vec![
        DerivedTable::new(random, "by_key", json!({}), &events, (&KEY_PARTS, &[], &["id"])),
        DerivedTable::new(random, "duplicates", json!({}), no_id, (&KEY_PARTS, &[], &[])),
        DerivedTable::new(random, "grouped", json!({}), grouped, (&["b", "id"], &[], &["id", "b"])),
        DerivedTable::new(random, "time_in_key", windowed("replace"), &events, (&KEY_PARTS, &[time], unique)),
        DerivedTable::new(random, "time_in_column", monthly, &log, (&KEY_PARTS, &[], &["id"])),
        DerivedTable::new(random, "appended_windows", windowed("append"), &events, (&KEY_PARTS, &[time], &[])),
        DerivedTable::new(random, "appended_rows", json!({"strategy": "append"}), &log, (&KEY_PARTS, &[], &[])),
        DerivedTable::merge(random, "merged_windows", json!({"window": {"every": "day"}, "time_column": "day"}), "day, serial"),
        DerivedTable::merge(random, "merged", json!({}), "serial"),
    ]
}

/// Key parts to choose from, key parts that it must have, and the unique key.
type KeyChoice<'a> = (&'a [&'static str], &'a [&'static str], &'a [&'static str]);

impl DerivedTable {
    fn new(random: &mut Generator, name: &str, mut definition: Value, sql: &str, (optional, required, unique): KeyChoice<'_>) -> Self {
        let mut key = [random.some(optional, optional.len().min(1), 2), required.to_vec()].concat();
        let first = random.pick(&[0, key.len() - 1]);
        key.swap(0, first);
        let salt = random.chance(0.4).then(|| format!("salt({}, 3)", random.pick(&key)));
        let parts = key.iter().map(|part| format!("{part}{}", random.pick(&["", " desc"])));
        let name = format!("app.{name}");
        definition["key"] = json!({"partition": salt.into_iter().chain(parts).collect::<Vec<_>>(), "unique": unique});
        (definition["name"], definition["sql"], definition["retries"]) = (name.as_str().into(), sql.into(), 0.into());
        let hidden: Vec<_> = unique.iter().filter(|part| !key.contains(part)).collect();
        key.extend(hidden);
        Self { name, key, definition, expected: sql.to_owned() }
    }

    /// `order` is the order in which the rows of one key fold.
    fn merge(random: &mut Generator, name: &str, mut definition: Value, order: &str) -> Self {
        let rules = json!({"at": "max", "who": "min", "n": "count", "s": "max", "y": "latest", "j": "first", "day": "min"});
        definition["strategy"] = json!({"merge": {"key": ["id", "b"], "order_by": "serial", "columns": rules}});
        let ordered = format!("last_value(y order by {order}) as y, first_value(j order by {order}) as j");
        let expected = format!("select id, b, min(day) as day, {MERGE_RULES}, {ordered} from ({MERGE_INPUT}) group by 1, 2");
        Self { expected, ..Self::new(random, name, definition, MERGE_INPUT, (&[], &["b", "id"], &["id", "b"])) }
    }
}
