//! Random queries. Each relation has the columns `k` and `v` of type `bigint`, and `s` of type `text`.

use super::histories::{is_long, maintain_all};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

/// `$x` and `$y` are relations, and `$on` is a condition on their aliases `x` and `y`.
const OPERATORS: &[&str] = &[
    "select k, v, s from $x where v > 0 or s = 'x'",
    "select v as k, coalesce(k, v) as v, s from $x",
    "select k % 2 as k, v, case when k > 1 then s else 'y' end as s from $x",
    "select k, v, s from $x union all select v, 1, s from $y",
    "select k, v, s from $x union select k, v, s from $y",
    "select k, v, s from $x except all select k, v, s from $y",
    "select k, k as v, s from $x intersect select k, k, s from $y",
    "select x.k, y.v, x.s from $x join $y on $on",
    "select y.k, x.v, y.s from $x left join $y on $on",
    "select x.k, y.v, x.s from $x right join $y on $on",
    "select coalesce(x.k, y.k) as k, y.v, x.s from $x full join $y on $on",
    "select k, v, s from $x where exists (select 1 from $y where $on)",
    "select k, v, s from $x where not exists (select 1 from $y where $on)",
    "select k, v, s from $x where v = 0 or exists (select 1 from $y where $on)",
    "select k, v, s from $x where k not in (select v from $y where s = 'x')",
    "select k, v, s from $x where v <= (select max(v) from $y)",
    "select k, (select count(*) from $y where y.k = x.k) as v, s from $x",
    "select k, sum(v)::bigint as v, min(s) as s from $x group by k",
    "select k, count(distinct v) as v, s from $x group by k, s having count(*) < 3",
    "select count(*) as k, max(v) as v, max(s) as s from $x",
    "select k, bit_xor(v) as v, string_agg(s, '' order by s) as s from $x group by k",
    "select k, count(*) as v, s from $x group by rollup (k, s)",
    "select distinct on (k) k, v, s from $x order by k, v, s",
    "select k, rank() over (partition by k order by v)::bigint as v, s from $x",
    "select k, lag(v) over (partition by s order by k) as v, s from $x /* ambiguous */",
    "select k, v, s from $x order by v desc, k, s limit 4",
    "select k, v, s from $x order by k limit 3 offset 1 /* ambiguous */",
    "with t as (select k, v, s from $x) select x.k, y.v, y.s from t x left join t y on $on",
];
const CONDITIONS: &[&str] =
    &["x.k = y.k", "x.k = y.v", "x.k = y.k and x.s = y.s", "x.k = y.k and x.v < y.v", "x.s is not distinct from y.s", "x.v > y.v + 2"];
const TABLES: &[&str] =
    &["select k, v, s from d.a", "select k, v, s from d.b", "select id as k, v, s from d.a", "select id as k, n::bigint as v, s from d.c"];

fn relation(random: &mut StdRng, depth: usize) -> String {
    if depth == 0 {
        return (*TABLES.choose(random).unwrap()).to_owned();
    }
    let mut sql = OPERATORS.choose(random).unwrap().replace("$on", CONDITIONS.choose(random).unwrap());
    let other = random.random_range(0..depth);
    for (alias, depth) in [("x", depth - 1), ("y", other)] {
        sql = sql.replace(&format!("${alias}"), &format!("({}) {alias}", relation(random, depth)));
    }
    sql
}

async fn check(depth: usize, count: u64) {
    let (count, steps) = if is_long() { (count * 20, 12) } else { (count, 4) };
    let seeds = (0..count).map(|seed| seed * 10 + depth as u64);
    maintain_all(seeds.map(|seed| (relation(&mut StdRng::seed_from_u64(seed), depth), seed)), steps).await;
}

#[tokio::test]
async fn random_queries_of_two_operators_equal_their_evaluation() {
    check(2, 24).await;
}

#[tokio::test]
async fn random_queries_of_three_operators_equal_their_evaluation() {
    check(3, 10).await;
}
