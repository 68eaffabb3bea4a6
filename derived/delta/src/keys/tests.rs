use super::unique_key;
use datafusion::arrow::array::{ArrayRef, Int64Array, RecordBatch};
use datafusion::logical_expr::TableScan;
use datafusion::prelude::{SessionConfig, SessionContext};
use std::sync::Arc;

/// `users(id, region)` and `orders(id, buyer, n)` have the key `id`. `log(buyer, n)` has none.
fn session() -> SessionContext {
    let session = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(1));
    // Zero stands for null.
    let column = |values: &[i64]| Arc::new(values.iter().map(|n| (*n != 0).then_some(*n)).collect::<Int64Array>()) as ArrayRef;
    let (buyer, n) = (("buyer", column(&[1, 1, 2, 0, 0, 9])), ("n", column(&[5, 5, 5, 0, 0, 7])));
    for (name, columns) in [
        ("users", vec![("id", column(&[1, 2, 3, 4])), ("region", column(&[1, 1, 0, 0]))]),
        ("orders", vec![("id", column(&[1, 2, 3, 4, 5, 6])), buyer.clone(), n.clone()]),
        ("log", vec![buyer, n]),
    ] {
        session.register_batch(name, RecordBatch::try_from_iter(columns).unwrap()).unwrap();
    }
    session
}

fn table_keys(scan: &TableScan) -> Option<Vec<String>> {
    (scan.table_name.table() != "log").then(|| vec!["id".to_owned()])
}

/// Queries with their keys.
const CASES: &[(&str, Option<&[usize]>)] = &[
    ("select n, id, buyer from orders where n > 1", Some(&[1])),
    ("select cast(id as text) as name, n from orders", Some(&[0])),
    ("select id / 2 as half, n from orders", None),
    ("select buyer, n from orders", None),
    ("select * from log", None),
    ("select count(*) as c, buyer, n from log group by buyer, n", Some(&[1, 2])),
    ("select count(*) as c, buyer from log group by buyer, n", None),
    ("select count(*) as c, buyer from log where n = 5 group by buyer, n", Some(&[1])),
    ("select buyer % 2 as odd, sum(n) as s from log group by 1 having count(*) > 0", Some(&[0])),
    ("select count(*) as c from log", Some(&[])),
    ("select buyer, n, count(*) as c from log group by rollup(buyer, n)", None),
    ("select distinct buyer, n from log", Some(&[0, 1])),
    ("select distinct on (buyer) n, buyer from log order by buyer, n", Some(&[1])),
    ("select u.region, u.id, sum(n) as s from log join users u on u.id = buyer group by 1, 2", Some(&[1])),
    ("select region, o.id from orders o join users u on u.id = o.buyer", Some(&[1])),
    ("select region, o.id from orders o, users u where u.id = o.buyer", Some(&[1])),
    ("select region, o.id from orders o left join users u on u.id = o.buyer", Some(&[1])),
    ("select region, o.id from users u right join orders o on u.id = o.buyer", Some(&[1])),
    ("select region, o.id from users u left join orders o on u.id = o.buyer", None),
    ("select u.id as who, o.id from users u left join orders o on u.id = o.buyer", Some(&[0, 1])),
    ("select u.id as who, o.id from orders o join users u on u.region = o.buyer", Some(&[0, 1])),
    ("select u.id, n from orders o join users u on u.id = o.buyer", None),
    ("select o.id from orders o full join users u on u.id = o.buyer", None),
    ("select u.id, c from users u left join (select buyer, count(*) as c from log group by 1) l on l.buyer = u.id", Some(&[0])),
    ("select id, total from orders cross join (select sum(n) as total from log) t", Some(&[0])),
    ("select id from users u where not exists (select 1 from log where buyer = u.id)", Some(&[0])),
    ("select n, buyer from (select *, row_number() over (partition by buyer order by n) as r from log) q where r = 1", Some(&[1])),
    ("select n, buyer from (select *, row_number() over (partition by buyer order by n) as r from log) q where r <= 1", Some(&[1])),
    ("select n, buyer from (select *, row_number() over (partition by buyer order by n) as r from log) q where r <= 2", None),
    ("select n, buyer from (select *, rank() over (partition by buyer order by n) as r from log) q where r = 1", None),
    ("select buyer, row_number() over (partition by buyer order by id) as r, id from orders", Some(&[2])),
    (
        "select id, 'u' as kind from users union all select id, 'o' from orders union all select 1, 'x' from users where id = 1",
        Some(&[0, 1]),
    ),
    ("select id, 'u' as kind from users union all select id, 'u' from orders", None),
    ("select id from users union select buyer from log", Some(&[0])),
    ("select id, unnest([1, 2]) as item from users", None),
];

#[tokio::test]
async fn keys_are_minimal_and_unique_before_and_after_optimization() {
    let session = session();
    for (sql, expected) in CASES {
        let plan = session.state().create_logical_plan(sql).await.unwrap();
        assert_eq!(unique_key(&plan, &table_keys, &|_| true).as_deref(), *expected, "{sql}");
        let optimized = unique_key(&session.state().optimize(&plan).unwrap(), &table_keys, &|_| true);
        for key in expected.map(<[usize]>::to_vec).into_iter().chain(optimized) {
            let batches = session.sql(sql).await.unwrap().collect().await.unwrap();
            let mut seen = std::collections::HashSet::new();
            for (batch, row) in batches.iter().flat_map(|batch| (0..batch.num_rows()).map(move |row| (batch, row))) {
                let value = |at: &usize| datafusion::common::ScalarValue::try_from_array(batch.column(*at), row).unwrap();
                assert!(seen.insert(key.iter().map(value).collect::<Vec<_>>()), "{sql}: {key:?} is not unique");
            }
        }
    }
}

#[tokio::test]
async fn a_key_has_only_usable_columns() {
    let plan = session().state().create_logical_plan("select id, id as copy, n from orders").await.unwrap();
    assert_eq!(unique_key(&plan, &table_keys, &|at| at != 0), Some(vec![1]));
    assert_eq!(unique_key(&plan, &table_keys, &|at| at == 2), None);
}
