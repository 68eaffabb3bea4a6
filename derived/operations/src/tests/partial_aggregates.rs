//! Aggregate pushdown: partial aggregates computed by tablets give the same results as a query over rows in memory.

use super::harness::{BEGIN, HOUR, World};
use super::scans::{answer, in_memory};
use common::row::{Mutation, RowMutation};
use common::schema::Table;
use common::time::Micros;
use common::value::{Value, ValueType};
use protocol::rpc::master::Command;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::HashMap;

/// Each query with what tablets group its rows by.
const GROUPED: [(&str, &str); 44] = [
    ("", "select count(*), count(s), sum(n), min(at), max(d), min(rare), sum(rare) from raw.all"),
    ("", "select count(*), count(n), sum(n), max(at) from raw.all where s = 'none'"),
    ("at to 86400 s, s", "select at::date, s, count(*), sum(n), max(at) from raw.all group by 1, 2"),
    ("at to 86400 s", "select date_trunc('week', at), count(*) from raw.all where n > 0 group by 1"),
    ("at to 3600 s", "select at::date, extract(hour from at), count(*) from raw.all group by 1, 2"),
    ("at to 60 s", "select at::date, count(*) filter (where at < timestamp '2026-01-02 03:04:00') from raw.all group by 1"),
    ("t to 86400 s", "select t::date, count(*) from raw.all where t is null or t >= timestamp '1969-12-31' group by 1"),
    ("at to 86400 s, id, s", "select at::date, id, s, min(at) from raw.all where at::date = date '2026-01-02' group by all"),
    (
        "at to 3600 s",
        "select date_trunc('hour', at), count(*) from raw.all where at between '2026-01-02 03:10:00' and '2026-01-02 03:50:00' group by 1",
    ),
    ("f, b, d", "select f, b, d, count(*) from raw.all group by all"),
    ("rare, s", "select distinct upper(s), rare from raw.all"),
    ("id, s", "select s, count(distinct id) from raw.all group by 1"),
    ("id, n, s", "select s, count(distinct id), sum(distinct n), count(*), sum(n) from raw.all group by 1"),
    ("n, s", "select sum(n * 2 + 1), count(nullif(n, 1)), max(s), sum(case when s = 'u1' then 1 else 0 end), count(null) from raw.all"),
    (
        "b, s",
        "select b, count(*) filter (where s = 'u1'), sum(n) filter (where s = 'none'), count(n) filter (where not b) from raw.all group by 1",
    ),
    ("n", "select sum(n + 9223372036854) from raw.all"),
    ("id", "select k, sum(m), min(m) from (select id % 3 as k, n as m, s from raw.all) x where k > 0 group by 1 having count(*) > 1"),
    ("s", "select sum(s), max(n) from (select s as n, n as s from raw.all) swapped"),
    ("s", "select country, count(*), sum(n), count(country), max(u.user) from raw.all a join raw.users u on u.user = a.s group by 1"),
    ("s", "select country, count(*), count(u.user), sum(length(country)) from raw.all a left join raw.users u on u.user = a.s group by 1"),
    ("s", "select country, count(*), sum(n) from raw.users u right join raw.all a on u.user = a.s group by 1"),
    ("n, s", "select count(*) from raw.users u join raw.all a on u.user > a.s and length(country) < n"),
    ("s", "select count(*), sum(n) from raw.all where s in (select u.user from raw.users u)"),
    ("s", "select count(*), sum(n) from raw.all where s not in (select u.user from raw.users u)"),
    ("b, s", "select count(*), sum(n) from raw.all where b or s in (select u.user from raw.users u)"),
    ("s", "select s in (select u.user from raw.users u), count(*), sum(n) from raw.all group by 1"),
    ("id", "select count(*), sum(a.n), sum(b.n) from raw.all a join raw.all b using (id)"),
    ("id", "select rows, count(*), sum(rows) from (select id, count(*) as rows from raw.all group by 1) group by 1"),
    ("s", "select c, count(*) from (select count(*) as c from raw.all group by s union all select count(n) from raw.all) group by 1"),
    ("s", "select s, rank() over (order by count(*)) from raw.all group by 1 order by 1 limit 3"),
    ("n", "select count(*) from raw.all where n > (select min(n) from raw.all)"),
    // The shapes of TPC-H queries 1 and 6.
    (
        "discount, tax, b, s",
        "select s, b, sum(price), sum(price * (1 - discount)), sum(price * (1 - discount) * (1 + tax)), avg(n), avg(price), avg(discount),
           count(*) from raw.all where d <= date '1970-01-03' group by s, b",
    ),
    ("discount", "select sum(price * discount) from raw.all where discount between 0.005 and 0.02 and price < 24"),
    ("", "select sum(price), avg(price), min(price), max(tax), count(price), avg(rare) from raw.all"),
    ("", "select sum(price), avg(price), min(price), count(price), avg(n) from raw.all where s = 'none'"),
    ("n", "select sum(n * price), sum(2 * tax * 0.5) from raw.all"),
    ("tax", "select sum(price * (1 - tax)), count(price * (1 - tax)) from raw.all"),
    ("s", "select s, sum(n::numeric(19, 0)), count(n) from raw.all group by 1"),
    ("price", "select price, count(*), sum(price * price) from raw.all group by 1"),
    ("b, s", "select b, avg(price) filter (where s = 'u1'), sum(tax) filter (where s = 'none') from raw.all group by 1"),
    ("id", "select k, sum(net), avg(p) from (select id % 3 as k, price * 2 as net, price as p from raw.all) x where k > 0 group by 1"),
    ("s", "select x.name, avg(price) from (select s as name, price from raw.all) x where name like '%1' group by 1"),
    ("tax", "select count(distinct tax), max(tax + 1) from raw.all"),
    ("at to 86400 s", "select at::date, avg(n) from raw.all group by 1"),
];

/// These need each row.
const SINGLE: [&str; 13] = [
    "select sum(price - tax) from raw.all",
    "select sum(price / 3) from raw.all",
    "select sum(wide), avg(wide) from raw.all",
    "select country, sum(price) from raw.all a join raw.users u on u.user = a.s group by 1",
    "select s, sum(f), count(*) from raw.all group by 1",
    "select s, median(n) from raw.all group by 1",
    "select at, count(*) from raw.all group by 1",
    "select count(*) filter (where at > timestamp '2026-01-02') from raw.all",
    "select (at + interval '5 minutes')::date, count(*) from raw.all group by 1",
    "select s, b, count(*) from raw.all group by rollup (s, b)",
    "select count(*) from raw.all where random() < 2",
    "select count(*) from (select n from raw.all limit 5)",
    "select country, count(*), count(n) from raw.users u left join raw.all a on u.user = a.s group by 1",
];

fn row(table: &Table, random: &mut StdRng) -> RowMutation {
    let at = Micros(BEGIN + random.random_range(0..500) * (HOUR / 7));
    let key = table.key_schema().encode(&[Some(Value::Int64(random.random_range(-20..20))), Some(Value::Timestamp(at))]).unwrap();
    let mut mutations = Vec::new();
    for column in &table.columns {
        let n = random.random_range(-2..4);
        let value = match column.ty {
            ValueType::Int64 => Value::Int64(n),
            ValueType::Float64 => Value::Float64(n as f64 / 2.0),
            ValueType::Decimal { precision, scale } => Value::Decimal { units: i128::from(n), precision, scale },
            ValueType::Bool => Value::Bool(n > 0),
            ValueType::Date => Value::Date(n as i32),
            ValueType::Timestamp => Value::Timestamp(Micros(n * 13 * HOUR)),
            _ => Value::String(format!("u{n}")),
        };
        let set = Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: None, value: value.to_cell() };
        mutations.extend(random.random_bool(if column.name == "rare" { 0.03 } else { 0.8 }).then_some(set));
    }
    RowMutation { key, mutations: if mutations.len() < 6 { vec![Mutation::DeleteRow] } else { mutations } }
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_made_by_tablets_change_no_answer() {
    let (world, random) = (World::with_memtable(512 << 10).await, &mut StdRng::seed_from_u64(7));
    let spec = serde_json::json!({
        "name": "raw.all", "key": [{"id": "int64"}, {"at": "timestamp desc"}], "time_column": "at",
        "columns": {
            "n": "int64", "rare": "int64", "f": "float64", "b": "bool", "d": "date", "t": "timestamp", "s": "string",
            "price": "decimal(15,2)", "discount": "decimal(15,2)", "tax": "decimal(1,1)", "wide": "decimal(19,2)",
        },
    });
    world.cluster.submit(Command::CreateTable { spec: serde_json::from_value(spec).unwrap() }).await.unwrap();
    let table = world.cluster.table("raw.all").unwrap();
    for _ in 0..9 {
        let written = world.cluster.write(&table, (0..400).map(|_| row(&table, random)).collect()).await.unwrap();
        assert_eq!(written.into_iter().find_map(Result::err).map(|error| error.to_string()), None);
    }
    world
        .put_users(&[("u0", "x"), ("u1", "x"), ("u2", "yy"), ("u9", "z")].map(|(user, country)| (user.into(), Some(country.into()))))
        .await;
    let (tablets, memory) = (world.sql.context(HashMap::new()).unwrap(), in_memory(&world.sql, &["raw.all", "raw.users"]).await);
    for (keys, sql) in GROUPED.map(|(keys, sql)| (Some(keys), sql)).into_iter().chain(SINGLE.map(|sql| (None, sql))) {
        let (rows, plan) = answer(&tablets, sql, false).await;
        assert_eq!(rows, answer(&memory, sql, false).await.0, "{sql}");
        let grouped = plan.split_once("grouped by [").and_then(|(_, rest)| rest.split(']').next());
        assert_eq!(grouped, keys, "{sql}\n{plan}");
    }
    let large = 6_000_000_000_000_000_000;
    world.put(&[("u1".into(), 1, 1, large), ("u1".into(), 1, 2, large)]).await;
    let mean = answer(&world.sql.context(HashMap::new()).unwrap(), "select avg(n) from raw.events", false).await.0;
    assert_eq!(mean, [format!("{large}.0000000000000000")]);
    for sql in ["select sum(n) from raw.events", "select sum(n + 1) - 2 from raw.events"] {
        if let Ok(batches) = world.sql.context(HashMap::new()).unwrap().sql(sql).await.unwrap().collect().await {
            let sum = datafusion::arrow::util::display::array_value_to_string(batches[0].column(0), 0).unwrap();
            assert_eq!(sum, "12000000000000000000", "{sql}: neither the exact sum nor an error");
        }
    }
}
