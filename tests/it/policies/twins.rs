//! Noninterference: two clusters differ only in hidden rows and masked values, and a restricted user cannot tell them apart.

use super::shop::{Files, MARKER, ORDERS, ROLES, ROWS, Shop, assert_no_marker, load, query};
use crate::support::{Http, cpu, short_or_long};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

const SEED: u64 = 7;
/// Visible orders have the multiples of 3 below this id.
const IDS: i64 = 90;

/// Each cluster has its own hash key, so the twins use the other masks. `mixed` has a policy that tablets cannot evaluate.
fn project() -> Files {
    let files = Files::example().edited(ROLES, "personal: hash", "personal: {partial: {first: 2}}");
    let files = files.with(ROLES, "  mixed: {grants: [{on: 'shop.*', rights: [read]}]}").with(ROWS, "    mixed: region is null");
    files.with_table("recent", "kind: view", "select * from shop.orders where id > 10").with_table(
        "plain",
        "",
        "select region, amount from shop.orders",
    )
}

fn twin(files: &Files, hidden_ids: i64) -> Shop {
    let shop = Shop::empty(files);
    let (mut shared, mut own) = (StdRng::seed_from_u64(SEED), StdRng::seed_from_u64(hidden_ids.unsigned_abs()));
    let order = |id: i64| {
        let (secret, margin) = (format!("{MARKER}{}", own.random::<u32>()), own.random_bool(0.7).then(|| own.random_range(0..9)));
        let (region, seller, amount, note) = match id % 3 == 0 && id < IDS {
            true => ("eu", format!("s{}", id % 4), shared.random_range(1..20), shared.random_range(0..9).to_string()),
            false if id < hidden_ids => ("us", secret.clone(), own.random_range(-5..25), secret.clone()),
            false => return None,
        };
        let (email, card) = (format!("e{}{secret}", id % 5), format!("{secret}000{}", id % 7));
        Some(
            json!({"id": id, "region": region, "seller": seller, "amount": amount, "note": note, "email": email, "card": card, "margin": margin}),
        )
    };
    load(&shop.admin, "shop.orders", (0..hidden_ids.max(IDS)).filter_map(order));
    shop.wait_fresh();
    shop
}

fn predicate(random: &mut StdRng) -> String {
    let (id, n) = (random.random_range(0..IDS), random.random_range(-3..20));
    match random.random_range(0..13) {
        0 => format!("o.id = {id}"),
        1 => format!("o.id between {id} and {}", id + 40),
        2 => format!("o.amount > {n}"),
        3 => format!("100 / (o.amount - {n}) > 5"),
        4 => format!("cast(o.note as int) < {n}"),
        5 => format!("o.email > 'e{}c'", id % 5),
        6 => format!("o.card = '****000{}'", id % 7),
        7 => format!("coalesce(o.margin, 5) < {n}"),
        8 => format!("o.region {} 'us'", if n > 5 { "<>" } else { "=" }),
        9 => "o.margin is null".to_owned(),
        10 => format!("({} or {})", predicate(random), predicate(random)),
        _ => format!("({} and {})", predicate(random), predicate(random)),
    }
}

fn statement(random: &mut StdRng) -> String {
    let columns = ["region", "seller", "amount", "note", "email", "card", "margin"];
    let [a, b] = [(); 2].map(|()| columns.choose(random).unwrap());
    let (table, filter, id) = (["shop.orders", "shop.recent"].choose(random).unwrap(), predicate(random), random.random_range(0..IDS));
    match random.random_range(0..10) {
        0 => format!("select * from {table} o where {filter} order by {a} desc, id limit 7"),
        1 => format!("select count(*), count(distinct {a}), min({b}), sum(amount) from {table} o where {filter}"),
        2 => format!("select {a}, count(*), max({b}) from {table} o where {filter} group by 1 order by 1"),
        3 => format!("select count(*) from {table} o join shop.orders p on o.{a} = p.{a} where {filter}"),
        4 => format!("select o.id, c.contact from {table} o left join shop.contacts c on c.id = o.amount where {filter} order by 1"),
        5 => format!("select id, rank() over (partition by {a} order by {b}) from {table} o where {filter} order by id"),
        6 => format!("select id from {table} o where {filter} and amount + 1 not in (select amount from shop.plain) order by id"),
        7 => format!("select cast({a} as int) from {table} where id between {id} and {id} + 2"),
        8 => format!("select id, revenue from {table} o cross join shop.by_region where {filter} order by id limit 3"),
        _ => format!("select * from shop.orders where id = {id}"),
    }
}

/// The answer without its duration.
fn answer(http: &Http, sql: &str) -> Value {
    let (status, mut body) = query(http, sql);
    body["elapsed_ms"].take();
    json!([status, body])
}

/// One row, a batch of rows, and all pages of a range.
fn row_reads(http: &Http, table: &str, id: i64) -> Value {
    let mut batch = http.post("/v1/rows:batchGet", &json!({"reads": [{"table": table, "keys": [{"id": id}, {"id": id + 1}]}]})).unwrap();
    batch.1["tables"][0]["as_of"].take();
    let mut answers = vec![json!(batch), json!(http.try_get(&format!("/v1/tables/{table}/row?id={id}")).unwrap())];
    let first = format!("/v1/tables/{table}/rows?from={id}&to={}&limit=4&order={}", id + 30, if id % 2 == 0 { "asc" } else { "desc" });
    let mut next = Some(first.clone());
    while let Some(path) = next {
        let page = http.get(&path);
        next = page["next_page_token"].as_str().map(|token| format!("{first}&page_token={token}"));
        answers.push(page["rows"].clone());
    }
    answers.into()
}

#[track_caller]
fn same(users: &[Http; 2], what: &str, ask: impl Fn(&Http) -> Value) -> Value {
    let [one, other] = users.each_ref().map(ask);
    assert_eq!(one, other, "{what}");
    assert_no_marker(&one);
    one
}

#[test]
fn hidden_rows_and_masked_values_change_no_answer_error_or_plan() {
    cpu::heavy();
    // The second has more tablets, and enough rows for the planner to use statistics.
    let twins = [twin(&project(), 20), twin(&project().with(ORDERS, "split_at: [[20], [50], [5000]]"), 10_500)];
    let users = [&["eu_analyst"][..], &["eu_analyst", "mixed"]].map(|roles| twins.each_ref().map(|shop| shop.user("ann", roles)));
    let (mut random, rounds) = (StdRng::seed_from_u64(SEED), short_or_long(40, 400));
    let (mut with_rows, mut failed, mut differ_for_admins) = (0, 0, 0);
    for round in 0..rounds {
        let (users, sql, id) = (&users[round % 2], statement(&mut random), random.random_range(0..IDS));
        let found = same(users, &sql, |http| answer(http, &sql));
        let plan = same(users, &sql, |http| answer(http, &format!("explain {sql}")));
        assert_eq!(plan[0], 200, "{sql}: {plan}");
        let table = ["shop.orders", "shop.contacts"].choose(&mut random).unwrap();
        same(users, table, |http| row_reads(http, table, id));
        with_rows += usize::from(!found[1]["rows"][0].is_null());
        failed += usize::from(found[0] != 200);
        if differ_for_admins < 3 && !sql.contains(" join ") {
            differ_for_admins += usize::from(answer(&twins[0].admin, &sql) != answer(&twins[1].admin, &sql));
        }
    }
    println!("{rounds} queries: {with_rows} with rows, {failed} errors");
    assert!(with_rows > rounds / 3 && failed > 0 && differ_for_admins == 3, "{with_rows}, {failed}, {differ_for_admins}");
    let system = ["tables", "columns", "lineage", "statistics", "tests", "runs", "run_stages"].map(|name| format!("system.{name}"));
    for table in system.iter().map(String::as_str).chain(["information_schema.columns", "shop.totals"]) {
        same(&users[0], table, |http| answer(http, &format!("select * from {table}")));
    }
    for path in ["/v1/tables", "/v1/tables/shop.orders", "/v1/derived?wait=1m", "/v1/environments"] {
        same(&users[0], path, |http| http.get(path));
    }
}
