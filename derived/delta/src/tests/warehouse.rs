//! Queries with the shapes of the 22 of TPC-H, on a small schema of the same structure.

use super::database::Database;
use super::view::View;

/// Name, key and columns, for `i` from 0 to the count.
const TABLES: [(&str, &[&str], &str, usize); 8] = [
    ("region", &["r"], "i as r, 'r' || i as r_name", 2),
    ("nation", &["n"], "i as n, 'n' || i as n_name, i % 2 as n_r", 4),
    ("supplier", &["s"], "i as s, i % 4 as s_n, (i * 37 % 100)::decimal(12, 2) as s_balance, 'note ' || i % 7 as s_note", 40),
    ("customer", &["c"], "i as c, i % 4 as c_n, 'seg' || i % 3 as segment, (i * 53 % 200)::decimal(12, 2) as c_balance", 300),
    ("part", &["p"], "i as p, 'brand' || i % 5 as brand, 'type' || i % 3 as kind, (i % 10)::int as size", 400),
    ("stock", &["k_p", "k_s"], "i / 2 as k_p, (i / 2 + i % 2 * 7) % 40 as k_s, i % 90 as available, (i % 13)::decimal(12, 2) as cost", 800),
    ("orders", &["o"], "i as o, i * 7 % 250 as o_c, date '2020-01-01' + (i % 700)::int as placed, 'p' || i % 3 as priority", 750),
    (
        "line",
        &["l_o", "l_number"],
        "i / 4 as l_o, i % 4 as l_number, i * 11 % 400 as l_p, (i * 11 % 400 + i / 400 % 2 * 7) % 40 as l_s, \
         (i % 47 + 1)::decimal(12, 2) as quantity, (i % 311 + 1)::decimal(12, 2) as price, (i % 10 * 0.01)::decimal(12, 2) as discount, \
         date '2020-01-05' + (i / 4 % 700 + i % 4)::int as shipped, i % 3 > 0 as is_late, 'm' || i % 5 as mode",
        3000,
    ),
];

/// `$net` is the price after the discount.
const QUERIES: [&str; 22] = [
    "select mode, is_late, sum(quantity) as q, sum($net) as net, avg(price) as mean, count(*) as c from d.line \
     where shipped <= date '2021-12-01' - interval '9 days' group by 1, 2 order by 1, 2",
    "select s_balance, s, n_name, p from d.part, d.supplier, d.stock, d.nation, d.region \
     where p = k_p and s = k_s and size < 5 and s_n = n and n_r = r and r_name = 'r0' and cost = (select min(cost) \
     from d.stock, d.supplier, d.nation, d.region where p = k_p and s = k_s and s_n = n and n_r = r and r_name = 'r0') \
     order by s_balance desc, s, p limit 20",
    "select l_o, sum($net) as net, placed from d.customer, d.orders, d.line \
     where segment <> 'seg0' and c = o_c and l_o = o and placed < date '2021-06-01' and shipped > date '2020-01-10' \
     group by l_o, placed order by net desc, l_o limit 10",
    "select priority, count(*) as c from d.orders where placed < date '2021-01-01' \
     and exists (select * from d.line where l_o = o and is_late) group by 1",
    "select n_name, sum($net) as net from d.customer, d.orders, d.line, d.supplier, d.nation, d.region \
     where c = o_c and l_o = o and l_s = s and c_n = s_n and s_n = n and n_r = r and r_name = 'r0' group by 1",
    "select sum(price * discount) as saved from d.line where shipped < date '2021-01-01' and discount between 0.01 and 0.08",
    "select seller, buyer, year, sum(net) as net from (select n1.n_name as seller, n2.n_name as buyer, \
     extract(year from shipped) as year, $net as net from d.supplier, d.line, d.orders, d.customer, d.nation n1, d.nation n2 \
     where s = l_s and o = l_o and c = o_c and s_n = n1.n and c_n = n2.n \
     and ((n1.n_name = 'n0' and n2.n_name = 'n1') or (n1.n_name = 'n1' and n2.n_name = 'n0'))) t group by 1, 2, 3",
    "select year, sum(case when seller = 'n1' then net else 0 end) / sum(net) as share from (select extract(year from placed) as year, \
     $net as net, n2.n_name as seller from d.part, d.supplier, d.line, d.orders, d.customer, d.nation n1, d.nation n2, d.region \
     where p = l_p and s = l_s and l_o = o and o_c = c and c_n = n1.n and n1.n_r = r and r_name = 'r1' and s_n = n2.n \
     and kind <> 'type0') t group by 1",
    "select n_name, extract(year from placed) as year, sum($net - cost * quantity) as profit \
     from d.part, d.supplier, d.line, d.stock, d.orders, d.nation \
     where s = l_s and k_s = l_s and k_p = l_p and p = l_p and o = l_o and s_n = n and brand like '%1%' group by 1, 2",
    "select c, c_balance, n_name, sum($net) as net from d.customer, d.orders, d.line, d.nation \
     where c = o_c and l_o = o and is_late and c_n = n group by 1, 2, 3 order by net desc, c limit 20",
    "select k_p, sum(cost * available) as worth from d.stock, d.supplier, d.nation where k_s = s and s_n = n and n_name = 'n1' \
     group by 1 having sum(cost * available) > (select sum(cost * available) * 0.005 from d.stock, d.supplier, d.nation \
     where k_s = s and s_n = n and n_name = 'n1')",
    "select mode, sum(case when priority = 'p0' then 1 else 0 end) as urgent, count(*) as c from d.orders, d.line \
     where o = l_o and mode in ('m1', 'm2') and is_late group by 1",
    "select n, count(*) as customers from (select c, count(o) as n from d.customer left join d.orders \
     on c = o_c and priority not like '%2' group by c) t group by n",
    "select 100.00 * sum(case when kind like '%1' then $net else 0 end) / sum($net) as share from d.line, d.part where l_p = p",
    "with revenue as (select l_s, sum($net) as net from d.line where shipped < date '2021-01-01' group by 1) \
     select s, s_note, net from d.supplier, revenue where s = l_s and net = (select max(net) from revenue)",
    "select brand, kind, count(distinct k_s) as suppliers from d.stock, d.part where p = k_p and size in (1, 2, 3) \
     and k_s not in (select s from d.supplier where s_note like '%3') group by 1, 2",
    "select sum(price) / 7.0 as yearly from d.line, d.part where p = l_p and brand <> 'brand0' \
     and quantity < (select 0.5 * avg(quantity) from d.line where l_p = p)",
    "select c, o, placed, sum(quantity) as q from d.customer, d.orders, d.line \
     where o in (select l_o from d.line group by l_o having sum(quantity) > 150) and c = o_c and o = l_o \
     group by 1, 2, 3 order by q desc, o limit 15",
    "select sum($net) as net from d.line, d.part where (p = l_p and brand = 'brand1' and quantity < 30) \
     or (p = l_p and brand = 'brand2' and size > 2 and mode in ('m0', 'm1'))",
    "select s, s_note from d.supplier, d.nation where s in (select k_s from d.stock where k_p in (select p from d.part where size < 6) \
     and available > (select 0.5 * sum(quantity) from d.line where l_p = k_p and l_s = k_s)) and s_n = n and n_name <> 'n0'",
    "select s, count(*) as waiting from d.supplier, d.line l1, d.orders, d.nation where s = l1.l_s and o = l1.l_o and not l1.is_late \
     and exists (select * from d.line l2 where l2.l_o = l1.l_o and l2.l_s <> l1.l_s) \
     and not exists (select * from d.line l3 where l3.l_o = l1.l_o and l3.l_s <> l1.l_s and not l3.is_late) \
     and s_n = n and n_name <> 'n0' group by s order by waiting desc, s limit 10",
    "select segment, count(*) as customers, sum(c_balance) as total from d.customer \
     where c_balance > (select avg(c_balance) from d.customer where c_balance > 0) \
     and not exists (select * from d.orders where o_c = c) group by 1",
];

/// 2% of the orders and their lines, plus the stored groups of the 40 suppliers.
const MAX_ROWS_READ: u64 = 115;

async fn check(numbers: impl Iterator<Item = usize>) {
    let mut database = Database::new();
    for (name, key, columns, count) in TABLES {
        database.create(name, key, &format!("select {columns} from generate_series(0, {}) g(i)", count - 1)).await;
    }
    let mut views = Vec::new();
    for number in numbers {
        let sql = format!("/* {number} */ {}", QUERIES[number - 1].replace("$net", "price * (1 - discount)"));
        let view = View::build(&database, &sql, true).await;
        assert!(!view.rows.is_empty(), "{sql}");
        database.indexes.extend(view.plan.lookups(&database).into_iter().map(|index| (index.table, index.columns)));
        views.push(view);
    }
    database.update("orders", &[("o_c", "299"), ("placed", "placed + 1"), ("priority", "'p0'")], "o = 46").await;
    database.update("line", &[("quantity", "quantity + 30"), ("price", "price + 9000"), ("is_late", "not is_late")], "l_o = 46").await;
    for view in &mut views {
        let (_, read) = view.step(&database).await;
        assert!(read <= MAX_ROWS_READ, "{}: {read} rows\n{}", view.sql, view.plan);
    }
    database.commit();
    database.update("customer", &[("c_n", "1"), ("c_balance", "150")], "c = 14").await;
    database.update("part", &[("brand", "'brand1'"), ("size", "1")], "p = 22").await;
    database.update("supplier", &[("s_n", "1"), ("s_note", "'note 3'")], "s = 2").await;
    database.update("stock", &[("cost", "0"), ("available", "500")], "k_p = 21").await;
    for view in &mut views {
        view.step(&database).await;
        view.check_meaning(&database).await;
    }
}

#[tokio::test]
async fn a_changed_order_reads_few_rows_in_the_first_eleven_queries() {
    check(1..=11).await;
}

#[tokio::test]
async fn a_changed_order_reads_few_rows_in_the_last_eleven_queries() {
    check(12..=22).await;
}
