//! A row policy selects the rows that the same condition selects in `WHERE`, or is refused. The conditions are random.

use crate::policies::shop::{Files, ORDERS, Shop, load, query, rows};
use crate::support::short_or_long;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Map, Value, json};

const SOURCE: &str = "name: shop.mixed
key: [k: string, id: int64]
columns: {s: string, n: int64, d: 'decimal(8,2)', ok: bool, at: timestamp, day: date, u: uuid, j: json}";
const TEXTS: &str = r"'a'|'ab'|'10'|''|'A%'|'é'|E'a\nb'|current_user|'ab'::text";
const UUID: &str = "123e4567-e89b-12d3-a456-426614174000";
/// Each operand with constants of its type.
const OPERANDS: [(&str, &str); 9] = [
    ("k", TEXTS),
    ("s", TEXTS),
    ("j->>'x'", TEXTS),
    ("n", "5|-1|- -5|'10'|0|1e1|5.0|'5'::bigint|cast(-1 as int)"),
    ("d", "1.5|-0.25|10|'1.50'|1.5::numeric|'-0.25'::decimal(4,2)"),
    ("ok", "true|false|'true'|'false'::boolean"),
    (
        "at",
        "'2026-03-10 13:00+02'|timestamp '2026-03-10 13:00+02'|timestamptz '2026-03-10 14:00+02'|date '2026-03-10 12:00'|\
         'March 10, 2026 12:00'::timestamp|'2026-03-10T11:00:00Z'",
    ),
    ("day", "'2026-03-10'|date '2026-03-11 23:00-05'|'03/10/2026'::date|timestamp '2026-03-10'|timestamp '2026-03-10 12:00'"),
    ("u", "'123e4567-e89b-12d3-a456-426614174000'|uuid '123E4567-E89B-12D3-A456-426614174000'|'f0000000-0000-0000-0000-000000000000'"),
];
const PATTERNS: &str = r"'a%'|'_'|'%b'|'A\%'|'a_b'|'%'|''|'É'|'1.'|'a!%' escape '!'|'\a%'";

struct Generator(StdRng);

impl Generator {
    fn pick<'a>(&mut self, choices: &'a str) -> &'a str {
        let choices: Vec<_> = choices.split('|').collect();
        choices[self.0.random_range(0..choices.len())]
    }

    /// Sometimes null, or of another type.
    fn constant(&mut self, own: &'static str) -> &'static str {
        let other = OPERANDS[self.0.random_range(0..OPERANDS.len())].1;
        let choices = [other, "null"].get(self.0.random_range(0..16)).copied().unwrap_or(own);
        self.pick(choices)
    }

    fn test(&mut self) -> String {
        let (operand, constants) = OPERANDS[self.0.random_range(0..OPERANDS.len())];
        let (a, b, not, comparison) = (self.constant(constants), self.constant(constants), self.pick("|not"), self.pick("=|<>|<|<=|>|>="));
        match self.0.random_range(0..9) {
            0 | 1 => format!("{operand} {comparison} {a}"),
            2 => format!("{a} {comparison} {operand}"),
            3 => format!("{operand} {not} in ({a}, {b})"),
            4 => format!("{operand} {not} between {a} and {b}"),
            5 => format!("{operand} is {not} distinct from {a}"),
            6 => format!("{operand} is {not} null"),
            7 => format!("{not} ok"),
            _ => format!("{} {not} {} {}", self.pick("k|s|j->>'x'"), self.pick("like|ilike"), self.pick(PATTERNS)),
        }
    }

    fn condition(&mut self, depth: u32) -> String {
        match if depth == 0 { 0 } else { self.0.random_range(0..6) } {
            0 | 1 => self.test(),
            2 => format!("not ({})", self.condition(depth - 1)),
            3 => format!("({}) is {}", self.condition(depth - 1), self.pick("true|not true|false|not false")),
            _ => format!("{} {} {}", self.condition(depth - 1), self.pick("and|or|and not"), self.condition(depth - 1)),
        }
    }

    fn row(&mut self, id: usize) -> Value {
        let texts = "a|ab|10||A%|a%|é|a\nb|ann";
        let mut row = json!({
            "s": self.pick(texts),
            "n": self.pick("-1|0|5|10").parse::<i64>().unwrap(),
            "d": self.pick("1.5|-0.25|10"),
            "ok": self.0.random_bool(0.5),
            "at": format!("2026-03-10T{}:00:00Z", self.pick("00|11|12|13")),
            "day": self.pick("2026-03-10|2026-03-11|2026-03-12"),
            "u": if self.0.random_bool(0.5) { UUID.to_owned() } else { UUID.replace('1', "f") },
            "j": {self.pick("x|x|y"): self.pick(texts)},
        });
        row.as_object_mut().unwrap().retain(|_, _| self.0.random_bool(0.8));
        (row["k"], row["id"]) = (json!(self.pick(texts)), json!(id));
        row
    }
}

/// The role `rN` has the condition at position N.
fn with_policy(files: &Files, conditions: &[String]) -> Files {
    let rules: Map<_, _> = conditions.iter().enumerate().map(|(at, condition)| (format!("r{at}"), json!(condition))).collect();
    let roles: Map<_, _> = rules.keys().map(|role| (role.clone(), json!({"grants": [{"on": "shop.mixed", "rights": ["read"]}]}))).collect();
    files.with("access/mixed.yaml", &json!({"roles": roles, "row_policies": {"shop.mixed": rules}}).to_string())
}

#[test]
fn a_row_policy_selects_the_rows_of_the_same_where_clause() {
    let seed = std::env::var("STELE_FAULT_SEED").map_or_else(|_| short_or_long(1, rand::random()), |seed| seed.parse().unwrap());
    let (mut generator, count) = (Generator(StdRng::seed_from_u64(seed)), short_or_long(80, 800));
    let files = Files::example().without("derived/").with("sources/mixed.yaml", SOURCE);
    let shop = Shop::empty(&files);
    load(&shop.admin, "shop.mixed", (0..60).map(|id| generator.row(id)));

    let is_accepted = |condition: &String| {
        let (status, answer) = with_policy(&files, std::slice::from_ref(condition)).send(&shop.admin, "validate", json!({}));
        assert!(status == 200 || status == 400, "seed {seed}: {condition}: {answer}");
        status == 200
    };
    let conditions: Vec<_> = (0..count).map(|_| generator.condition(2)).filter(is_accepted).collect();
    assert!(conditions.len() > count / 2, "seed {seed}: only {} conditions were accepted", conditions.len());
    with_policy(&files, &conditions).apply(&shop.admin);

    let admin = shop.user("ann", &["admin"]);
    for (at, condition) in conditions.iter().enumerate() {
        let (status, expected) = query(&admin, &format!("select id from shop.mixed where {condition} order by k, id"));
        assert_eq!(status, 200, "seed {seed}: {condition}: {expected}");
        let reader = shop.user("ann", &[&format!("r{at}")]);
        assert_eq!(rows(&reader, "select id from shop.mixed order by k, id"), expected["rows"], "seed {seed}: {condition}");
        let page = reader.get("/v1/tables/shop.mixed/rows?limit=100");
        let ids: Value = page["rows"].as_array().unwrap().iter().map(|row| json!([row["id"]])).collect();
        assert_eq!(ids, expected["rows"], "seed {seed}: row API: {condition}");
    }
}

#[test]
fn the_layout_for_a_writer_has_no_split_keys() {
    let shop = Shop::empty(&Files::example().with(ORDERS, "split_at: [[987654]]"));
    let layout = shop.user("shop", &["checkout"]).get("/v1/tables/shop.orders/ingest/packed");
    assert_eq!(layout["table"]["spec"]["split_at"], json!([]));
}
