//! The cost of a row policy on scans.

use super::shop::{Files, ROLES, ROWS, Shop, load, rows};
use crate::support::{Http, cpu};
use serde_json::json;
use std::time::Instant;

const BATCH_ROWS: usize = 50_000;
const ROUNDS: usize = 21;
const QUERIES: [&str; 3] = [
    "select count(*), sum(amount) from shop.orders",
    "select seller, count(*), max(amount) from shop.orders",
    "select sum(id % 7 + amount), max(length(note) + length(seller)) from shop.orders",
];

/// The median milliseconds of each query. They take turns, so that a change of load affects all of them.
fn medians(queries: [(&Http, &str); 3]) -> [f64; 3] {
    let mut times = [(); 3].map(|()| Vec::new());
    for _ in 0..ROUNDS {
        for ((http, sql), times) in queries.iter().zip(&mut times) {
            let start = Instant::now();
            rows(http, sql);
            times.push(start.elapsed());
        }
    }
    times.map(|mut times| times.select_nth_unstable(ROUNDS / 2).1.as_secs_f64() * 1000.0)
}

#[test]
#[ignore = "benchmark: run it in a release build"]
fn a_row_policy_costs_at_most_15_percent_more_than_the_same_filter() {
    cpu::exclusive();
    let files = Files::example().without("derived/").edited(ROWS, "region = 'eu'", "region <> 'us'");
    let shop = Shop::empty(&files.with(ROLES, "  unmasked: {members: ['*'], masks: {'*': clear}}"));
    let total = std::env::var("STELE_TEST_ROWS").map_or(2_000_000, |rows| rows.parse().unwrap());
    // The policy hides only 1% of the rows, so it saves almost no work.
    let order = |id: usize| {
        let region = if id.is_multiple_of(100) { "us" } else { ["eu", "uk", "jp"][id % 3] };
        json!({"id": id, "region": region, "seller": format!("s{}", id % 50), "amount": id % 997, "note": format!("order {id}")})
    };
    (0..total).step_by(BATCH_ROWS).for_each(|start| load(&shop.admin, "shop.orders", (start..start + BATCH_ROWS).map(order)));
    shop.procedure(&json!({"procedure": "compact", "table": "shop.orders"}));
    let unrestricted = shop.user("eve", &["engineer"]);
    let ratios = QUERIES.map(|select| {
        let groups = if select.starts_with("select seller") { "group by 1 order by 1" } else { "" };
        let (plain, filtered) = (format!("{select} {groups}"), format!("{select} where region <> 'us' {groups}"));
        assert_eq!(rows(&shop.analyst, &plain), rows(&unrestricted, &filtered));
        let [all, written, policy] = medians([(&unrestricted, &plain), (&unrestricted, &filtered), (&shop.analyst, &plain)]);
        println!(
            "{plain}: no filter {all:.1} ms, WHERE {written:.1} ms, policy {policy:.1} ms ({:.2}x, {:.2}x)",
            policy / all,
            policy / written
        );
        policy / written
    });
    assert!(ratios.iter().all(|ratio| *ratio <= 1.15), "{ratios:?}");
}
