//! Random histories of the tables `d.a`, `d.b` and `d.c`. Their columns have few values, so matches, ties and nulls are frequent.

use super::database::Database;
use super::view::View;
use datafusion::arrow::array::{ArrayRef, Float64Array, Int32Array, Int64Array, RecordBatch, StringArray};
use futures::FutureExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::sync::Arc;

const NAMES: [&str; 3] = ["a", "b", "c"];
const IDS: i64 = 9;
const FLOATS: [f64; 8] = [0.0, -0.0, 0.1, 0.1, 1e20, 1e-9, -1e20, f64::NAN];

/// The columns beside the key `id`.
#[derive(Clone, Copy)]
struct Row {
    k: Option<i64>,
    v: Option<i64>,
    n: Option<i32>,
    s: Option<&'static str>,
    f: Option<f64>,
}

fn pick<T: Copy>(random: &mut StdRng, values: &[T]) -> Option<T> {
    if random.random_ratio(1, 6) { None } else { values.choose(random).copied() }
}

impl Row {
    fn random(random: &mut StdRng) -> Self {
        let (k, v, n) = (pick(random, &[0, 1, 2, 3]), pick(random, &[0, 1, 2, 5]), pick(random, &[0, 1, 2]));
        Self { k, v, n, s: pick(random, &["x", "y", "1"]), f: pick(random, &FLOATS) }
    }
}

fn batch(rows: &BTreeMap<i64, Row>) -> RecordBatch {
    let columns: [(&str, ArrayRef); 6] = [
        ("id", Arc::new(Int64Array::from_iter_values(rows.keys().copied()))),
        ("k", Arc::new(rows.values().map(|row| row.k).collect::<Int64Array>())),
        ("v", Arc::new(rows.values().map(|row| row.v).collect::<Int64Array>())),
        ("n", Arc::new(rows.values().map(|row| row.n).collect::<Int32Array>())),
        ("s", Arc::new(rows.values().map(|row| row.s).collect::<StringArray>())),
        ("f", Arc::new(rows.values().map(|row| row.f).collect::<Float64Array>())),
    ];
    RecordBatch::try_from_iter(columns).unwrap()
}

fn change(random: &mut StdRng, rows: &mut BTreeMap<i64, Row>) {
    if random.random_ratio(1, 12) {
        rows.clear();
        return;
    }
    for _ in 0..random.random_range(1..=4) {
        let (id, new) = (random.random_range(0..IDS), Row::random(random));
        match (random.random_range(0..5), rows.get(&id).copied()) {
            (0, _) => rows.remove(&id),
            (1, Some(old)) => rows.insert(id, Row { v: new.v, ..old }),
            (2, _) => rows.insert(id, rows.values().next().copied().unwrap_or(new)),
            _ => rows.insert(id, new),
        };
    }
}

/// The three tables, empty.
pub(super) fn database() -> Database {
    let mut database = Database::new();
    for name in NAMES {
        database.add(name, &["id"], batch(&BTreeMap::new()));
    }
    database
}

/// Maintains a query through a history. The seed also decides whether there are indexes, and whether small groups are stored.
pub(super) async fn maintain(database: &mut Database, sql: &str, seed: u64, steps: usize) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut tables: [BTreeMap<i64, Row>; 3] = Default::default();
    for (name, rows) in NAMES.iter().zip(&mut tables) {
        (0..4).for_each(|_| change(&mut random, rows));
        database.set(name, &batch(rows));
    }
    database.commit();
    let mut view = View::build(database, &format!("{sql} /* seed {seed} */"), random.random()).await;
    let wanted = if random.random() { view.plan.lookups(database) } else { Vec::new() };
    database.indexes = wanted.into_iter().map(|index| (index.table, index.columns)).collect();
    view.check_meaning(database).await;
    for _ in 0..steps {
        for (name, rows) in NAMES.iter().zip(&mut tables) {
            if random.random_ratio(2, 3) {
                change(&mut random, rows);
                database.set(name, &batch(rows));
            }
        }
        view.step(database).await;
        database.commit();
    }
    view.check_meaning(database).await;
}

pub(super) fn is_long() -> bool {
    std::env::var("STELE_TEST_LONG").is_ok_and(|value| value == "1")
}

/// Maintains each query with its seed, and then reports all that have failed. `d.a` is a stream.
pub(super) async fn maintain_all(queries: impl IntoIterator<Item = (String, u64)>, steps: usize) {
    let (mut database, mut failed) = (database(), Vec::new());
    database.mark_stream("a", None);
    for (sql, seed) in queries {
        if std::panic::AssertUnwindSafe(maintain(&mut database, &sql, seed, steps)).catch_unwind().await.is_err() {
            failed.push(sql);
        }
    }
    assert!(failed.is_empty(), "{} queries failed: {failed:#?}", failed.len());
}
