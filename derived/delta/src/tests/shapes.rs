//! One query for each form of SQL that has a delta rule.

use super::histories::{is_long, maintain_all};

async fn check(queries: &[&str]) {
    let (rounds, steps) = if is_long() { (8, 25) } else { (1, 6) };
    let seeded = (0..rounds).flat_map(|round| (0..).zip(queries).map(move |(at, sql)| ((*sql).to_owned(), round * 1000 + at)));
    maintain_all(seeded, steps).await;
}

#[tokio::test]
async fn linear_operators_follow_their_inputs() {
    check(&[
        "select k, v from d.a",
        "select f, s || '!' as t, v / nullif(k, 0) as q from d.a where v > 0 or s = 'x' order by f",
        "select id from d.a where v <> 0 and 10 / v > 2",
        "select 1 as one from d.a where k in (1, 2)",
        "select k, 'a' as origin from d.a union all select n, 'b' from d.b union all select 7, 'c'",
        "select id, unnest(array[k, v]) as e from d.a",
        "select x.e, b.s from (select k, unnest(array[v, 2]) as e from d.a) x join d.b on b.k = x.k",
        "select s, x.e from d.a, lateral unnest(array[k, v]) x(e)",
        "select g.i, a.s from generate_series(0, 2) g(i) left join d.a on a.k = g.i",
        "select g.i, count(a.id) as n from generate_series(0, 1) g(i) left join d.a on a.k = g.i group by 1 \
         union all select g.i, count(a.id) from generate_series(0, 3) g(i) left join d.a on a.k = g.i group by 1",
        "with recursive r(i) as (select 0::bigint union all select i + 1 from r where i < 2) select i, v from r join d.a on k = i",
        "select t.label, a.v from (values (1, 'one'), (2, 'two')) t(k, label) join d.a using (k)",
        "select json_build_object('k', k, 's', s) as document, array[k, v] as pair from d.a",
    ])
    .await;
}

#[tokio::test]
async fn inner_joins_follow_changes_of_both_sides() {
    check(&[
        "select a.v, b.s from d.a join d.b on a.k = b.k",
        "select x.v, y.v as w from d.a x join d.a y on x.k = y.v",
        "select a.v, b.v as w, c.s from d.a, d.b, d.c where a.k = b.id and b.k = c.k and c.v = a.v",
        "select a.id, b.id as other from d.a join d.b on a.k is not distinct from b.k",
        "select a.id, b.id as other from d.a join d.b on a.k = b.k and a.s is not distinct from b.s",
        "select a.id, b.f from d.a join d.b on a.f = b.f",
        "select a.id, b.v from d.a join d.b on a.n = b.id and a.v < b.v",
        "select a.id, b.v from d.a join d.b on a.id::text = b.s",
        "select a.id, b.v from d.a join d.b on a.k + 1 = b.k % 2",
        "select a.v, b.v as w from d.a join d.b on a.k between b.k and b.v",
        "select a.s, b.s as t, c.v from d.a cross join d.b join d.c on c.k = a.k and c.v = b.v",
        "select u.origin, c.s from (select k, 1 as origin from d.a union all select k, 2 from d.b) u \
         join d.c on c.k = u.k and c.v = u.origin",
        "select count(*) as pairs from d.a, d.b",
    ])
    .await;
}

#[tokio::test]
async fn outer_joins_pad_rows_that_lose_their_matches() {
    check(&[
        "select a.v, b.s from d.a left join d.b on a.k = b.k",
        "select a.v, b.s from d.a right join d.b on a.k = b.k and a.v > b.v",
        "select a.v, b.s from d.a full join d.b on a.k = b.k",
        "select x.id, y.id as other from d.a x full join d.a y on x.k = y.v and x.id <> y.id",
        "select k, a.v, b.s, c.f from d.a full join d.b using (k) full join d.c using (k)",
        "select a.id, b.v, c.s from d.a left join d.b on a.k = b.id left join d.c on b.k = c.k",
        "select a.id, c.s from d.a left join d.b on a.k = b.k join d.c on b.v is not distinct from c.v",
        "select a.id, c.s from d.a left join d.b on a.k = b.k join d.c on coalesce(b.v, 2) = c.v",
        "select a.id, b.v from d.a left join d.b on a.v < b.v",
        "select a.id from d.a left join d.b on a.k = b.k where b.id is null",
        "select a.id, l.v from d.a left join lateral (select v from d.b where b.k = a.k order by v desc nulls last limit 1) l on true",
        "select a.id, b.v from d.a left join d.b on a.k = b.k and a.v + b.v > (select min(v) from d.c)",
    ])
    .await;
}

#[tokio::test]
async fn subqueries_follow_their_inputs() {
    check(&[
        "select v from d.a where exists (select 1 from d.b where b.k = a.k)",
        "select v from d.a where not exists (select 1 from d.b where b.k = a.k and b.v <> a.v)",
        "select v from d.a where k in (select k from d.b) or s = 'x'",
        "select id from d.a where k not in (select v from d.b where s = 'x')",
        "select id from d.a where id not in (select k from d.b where s = 'y') and v not in (select id from d.c where n = 1)",
        "select id, k in (select v from d.b where n = 1) as found from d.a",
        "select id from d.a where k not in (select v from d.b where b.s = a.s)",
        "select id, exists (select 1 from d.b where v = 5) as any_five from d.a",
        "select id from d.a where exists (select 1 from d.b where v = 5) and not exists (select 1 from d.c where k = 0)",
        "select id from d.a where k = 1 or exists (select 1 from d.b where v = 5)",
        "select id from d.a where v > all (select v from d.b where b.k = a.k)",
        "select id from d.a where v = (select max(v) from d.a)",
        "select id from d.a where v >= (select avg(v) from d.b) and k <> 1",
        "select id, (select v from d.b where id = 3) as third from d.a",
        "select id, (select count(*) from d.b where b.k = a.k) as n from d.a",
        "select id, (select v from d.b where b.k <= a.k order by id limit 1) as first from d.a",
        "select k, sum(v * (select count(*) from d.b)) as total from d.a group by k having count(*) > (select min(n) from d.c)",
        "select (select count(*) from d.a) as a, (select max(s) from d.b) as b",
    ])
    .await;
}

#[tokio::test]
async fn set_operations_count_duplicates() {
    check(&[
        "select k, s from d.a union select k, s from d.b",
        "select k from d.a intersect select v from d.b",
        "select k, s from d.a except select k, s from d.b",
        "select k from d.a intersect all select k from d.b",
        "select s from d.a except all select s from d.b",
        "select distinct f from d.a",
    ])
    .await;
}

#[tokio::test]
async fn aggregates_follow_their_groups() {
    check(&[
        "select k, count(*) as c, sum(v) as total, min(s) as least, avg(v) as mean from d.a group by k",
        "select a.id, count(b.id) as c, max(b.v) as top from d.a left join d.b on b.id = a.k group by 1",
        "/* ambiguous */ select k % 2 as odd, sum(f) as total, median(v) as middle from d.a group by 1",
        "select f, bit_or(v) as bits, percentile_disc(0.5) within group (order by v) as middle from d.a group by f",
        "select median(v) as middle, count(*) filter (where k > 1) as c from d.a",
        "select k, s, count(*) as c, grouping(k, s) as level from d.a group by cube (k, s)",
        "select k, sum(v) as total from d.a group by rollup (k)",
        "select c, count(*) as n from (select k, count(distinct v) as c from d.a group by k) t group by c",
        "with t as (select k, sum(v) as total from d.a group by k) select k from t where total = (select max(total) from t)",
        "with t as (select k, s, count(*) as c from d.a group by 1, 2) select x.k, x.c, y.c as d from t x join t y on x.k = y.k + 1",
        "select k, array_agg(v order by id) as vs, string_agg(s, ',' order by id desc) as ss from d.a group by k",
        "/* ambiguous */ select k, array_agg(v) as vs, string_agg(s, ',' order by n) as ss, any_value(f) as f from d.a group by k",
        "/* ambiguous */ select k, array_agg(distinct v) as vs, string_agg(distinct s, ',') as ss, json_agg(s) as js from d.a group by k",
        "/* ambiguous */ select case when k = 1 then interval '1 month' else interval '30 days' end as span, count(*) as c \
         from d.a group by 1",
        "select s, max(case when k = 1 then interval '1 month' else interval '30 days' end) as span from d.a group by 1",
        "select distinct on (k) k, v, s from d.a order by k, id desc",
        "/* ambiguous */ select distinct on (k) k, v, s, f from d.a order by k, n",
    ])
    .await;
}

#[tokio::test]
async fn windows_recompute_their_partitions() {
    check(&[
        "select id, sum(v) over (partition by k order by id) as running, rank() over (partition by k order by v) as place from d.a",
        "select k, v, count(*) over (partition by f) as c, dense_rank() over (order by v desc) as place from d.a",
        "select k, row_number() over (partition by k % 2, s order by k) as n from d.a",
        "/* ambiguous */ select sum(v) as total from (select v, row_number() over (partition by k order by n) as r from d.a) t where r = 1",
        "/* ambiguous */ select s, lag(v) over w as before, ntile(2) over w as half, rank() over w as place from d.a \
         window w as (partition by k order by n)",
        "/* ambiguous */ select v, row_number() over (partition by k) as x, row_number() over (partition by s) as y from d.a",
        "/* ambiguous */ select id, sum(f) over (partition by k order by n) as running, avg(f) over (partition by s) as mean from d.a",
        "/* ambiguous */ select id, sum(f) over (order by v range between 1 preceding and 1 following) as near from d.a",
        "/* ambiguous */ select s, sum(f) over w as total, stddev(v) over w as spread from d.a window w as (order by n rows 2 preceding)",
        "select id, first_value(v) over (partition by k order by v desc) as top, \
         last_value(v) over (partition by k order by v range between unbounded preceding and unbounded following) as last from d.a",
        "select id, sum(v) over (partition by k order by n groups between 1 preceding and current row exclude ties) as near from d.a",
        "select b.s, t.r from d.b join (select id, row_number() over (partition by k order by id) as r from d.a) t on t.id = b.v",
        "select k, total, total * 100 / nullif(sum(total) over (), 0) as share from (select k, sum(v) as total from d.a group by k) t",
    ])
    .await;
}

#[tokio::test]
async fn limits_keep_the_first_rows() {
    check(&[
        "select id, v from d.a order by v desc, id limit 3",
        "/* ambiguous */ select s, f from d.a order by k + 1 limit 2",
        "select v from d.a order by v nulls first limit 3 offset 2",
        "select id from d.a order by id offset 2",
        "select v from d.a order by v limit 20000",
        "select id, v from d.a order by v fetch first 2 rows with ties",
        "select t.k, b.s from (select k, count(*) as c from d.a group by k order by c desc, k limit 2) t join d.b using (k)",
    ])
    .await;
}
