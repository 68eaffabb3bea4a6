//! Known side channels of masks and row policies: errors, pushdown, plans, statistics and caches.

use super::shop::{Files, MARKER, ORDERS, ROLES, ROWS, Shop, assert_fails, assert_no_marker, load, query, rows};
use crate::support::wait_for;
use serde_json::json;

fn raw_only() -> Files {
    Files::example().without("derived/")
}

#[test]
fn expressions_never_run_on_hidden_rows() {
    let shop = Shop::of(&raw_only());
    // Tablets evaluate the first policy, and the scan operator evaluates the second.
    for policy in ["region = 'eu'", "region = 'eu' or seller is null"] {
        raw_only().edited(ROWS, "region = 'eu'", policy).apply(&shop.admin);
        for sql in [
            "select count(*) from shop.orders where 100 / amount > 0",
            "select count(*) from shop.orders where cast(note as int) = 7",
            "select count(*) from shop.orders a join shop.orders b on a.id = b.id and 100 / b.amount > 0",
            "select count(*) from (select 100 / amount as ratio from shop.orders limit 3) where ratio > 0",
        ] {
            assert_eq!(query(&shop.admin, sql).0, 400, "{sql}");
            assert_eq!(rows(&shop.analyst, sql), json!([[3]]), "{sql}");
        }
    }
}

#[test]
fn an_index_shows_nothing_to_a_restricted_principal() {
    let shop = Shop::of(&raw_only().with(ORDERS, "indexes: [email, note]"));
    let ready = || shop.admin.number("select count(*) from system.indexes where state = 'ready'");
    wait_for("the indexes", || (ready() == 2).then_some(()));
    let seller = shop.user("sam", &["seller"]);
    assert_eq!(seller.get("/v1/tables/shop.orders")["spec"]["indexes"], json!([{ "name": "by_email", "columns": ["email"] }]));
    for user in [&shop.analyst, &seller] {
        assert_eq!(rows(user, "select * from system.indexes"), json!([]));
        assert_eq!(user.try_get("/v1/tables/shop.orders/indexes").unwrap().0, 403);
        assert_eq!(user.post("/v1/tables/shop.orders/indexes", &json!({ "columns": ["amount"] })).unwrap().0, 403);
        assert_eq!(user.post("/v1/tables/shop.orders/indexes/by_email/rebuild", &json!({})).unwrap().0, 403);
        assert_eq!(user.delete("/v1/tables/shop.orders/indexes/by_email"), 403);
    }
    for id in 1..20 {
        assert_eq!(shop.admin.try_get(&format!("/v1/tables/system.index_{id}/rows")).unwrap().0, 404);
    }
}

#[test]
fn errors_logs_and_run_records_do_not_quote_hidden_values() {
    let shop = Shop::of(&raw_only());
    for column in ["email", "card"] {
        let (status, answer) = query(&shop.analyst, &format!("select cast({column} as int) from shop.orders"));
        assert_eq!(status, 400, "{answer}");
        assert_no_marker(&answer);
    }
    assert!(!std::fs::read_to_string(shop.cluster.dir().join("up.log")).unwrap().contains(MARKER));

    raw_only().with_table("broken", "", "select region, cast(note as int) as n from shop.orders").apply(&shop.admin);
    wait_for("a failed run", || rows(&shop.admin, "select error from system.runs").to_string().contains(MARKER).then_some(()));
    assert_eq!(rows(&shop.analyst, "select * from system.runs"), json!([]));
    assert_eq!(shop.analyst.get("/v1/tables/system.runs/rows")["rows"], json!([]));
    assert_no_marker(&shop.analyst.get("/v1/derived"));
    for path in ["/v1/derived/shop.broken", "/v1/derived/shop.broken/runs", "/v1/runs", "/v1/dag/status"] {
        assert_eq!(shop.analyst.try_get(path).unwrap().0, 403, "{path}");
    }
    assert!(shop.user("eve", &["engineer"]).number("select count(*) from system.runs") > 0);
}

#[test]
fn filters_key_ranges_order_and_page_tokens_act_on_the_mask_or_are_refused() {
    let people =
        json!({"name": "shop.people", "key": [{"ssn": "string"}], "columns": {"age": "int64"}, "notes": {"ssn": {"tags": ["internal"]}}});
    let Shop { admin, analyst, cluster: _cluster } = Shop::of(&raw_only());
    assert_eq!(admin.post("/v1/tables", &people).unwrap().0, 201);
    load(&admin, "shop.people", [("a", 30), ("b", 10), ("c", 20)].map(|(ssn, age)| json!({"ssn": ssn, "age": age})));

    let hash = analyst.get("/v1/tables/shop.orders/row?id=1")["email"].as_str().unwrap().to_owned();
    assert_eq!(rows(&analyst, &format!("select id from shop.orders where email = '{hash}' order by id")), json!([[1], [5]]));
    assert_eq!(rows(&analyst, &format!("select id from shop.orders where email = '{MARKER}1@example.com'")), json!([]));
    assert_eq!(rows(&analyst, "select id, margin from shop.orders where card = '****0003' and margin is null"), json!([[3, null]]));
    assert_eq!(rows(&analyst, "select age from shop.people where ssn = 'a'"), json!([]));
    assert_eq!(rows(&analyst, "select ssn, age from shop.people limit 2"), json!([[null, 10], [null, 20]]));
    assert_fails(analyst.try_get("/v1/tables/shop.people/row?ssn=a").unwrap(), 403, "with SQL");
    assert_fails(analyst.try_get("/v1/tables/shop.orders/rows?cells_to=2020-01-01").unwrap(), 403, "range of cells");
    assert_no_marker(&analyst.get("/v1/tables/shop.orders/rows?cells=true"));
    assert_fails(query(&analyst, "explain analyze select (select max(id) from shop.orders)"), 403, "EXPLAIN ANALYZE");

    let page = "/v1/tables/shop.orders/rows?limit=2&columns=amount";
    let [plain, sealed] =
        [&admin, &analyst].map(|http| format!("{page}&page_token={}", http.get(page)["next_page_token"].as_str().unwrap()));
    assert_eq!(analyst.get(&sealed), json!({"rows": [{"id": 5, "amount": 50}], "next_page_token": null}));
    assert_fails(analyst.try_get(&plain).unwrap(), 400, "page_token");
}

#[test]
fn aggregates_plans_and_statistics_do_not_count_hidden_rows() {
    let Shop { admin, analyst, cluster: _cluster } = Shop::of(&raw_only());
    let sql = "select seller, count(*), min(amount), max(amount) from shop.orders group by seller order by seller";
    assert_eq!(rows(&analyst, sql), json!([["kim", 2, 30, 50], ["sam", 1, 10, 10]]));
    let plan = rows(&analyst, &format!("explain {sql}")).to_string();
    assert!(plan.contains("PolicyScanExec") && plan.contains("partial count(*)"), "{plan}");
    assert!(!plan.contains("FilterExec") && !plan.contains("region") && !plan.contains("tablets="), "{plan}");
    assert_eq!(rows(&analyst, "select count(margin), max(margin), min(card) from shop.orders"), json!([[0, null, "****0001"]]));

    let statistics = "select * from system.statistics where table_name = 'shop.orders'";
    assert_ne!(rows(&admin, statistics), json!([]));
    assert_eq!(rows(&analyst, statistics), json!([]));
    assert_eq!(rows(&analyst, "select tablets from system.tables where table_name = 'shop.orders'"), json!([[null]]));
}

#[test]
fn a_cached_plan_keeps_neither_another_role_nor_a_revoked_right() {
    let open = raw_only().without(ROWS).edited(ROLES, "{personal: hash, payment: {partial: {last: 4}}}", "{'*': clear}");
    let shop = Shop::of(&open);
    let nobody = shop.user("nobody", &[]);
    // A key lookup, whose plan is cached, and a query in a worker.
    for sql in ["select note from shop.orders where id = 2", "select note from shop.orders where id + 1 = 3"] {
        open.apply(&shop.admin);
        assert_eq!(rows(&shop.analyst, sql), json!([[MARKER]]));
        assert_eq!(query(&nobody, sql).0, 403);
        raw_only().apply(&shop.admin);
        assert_eq!(rows(&shop.admin, sql), json!([[MARKER]]));
        assert_eq!(rows(&shop.analyst, sql), json!([]));
        open.edited(ROLES, "eu_analyst", "renamed").apply(&shop.admin);
        assert_eq!(query(&shop.analyst, sql).0, 403);
    }
}
