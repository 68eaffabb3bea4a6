//! Grants on tables and columns, the union of roles, and writes.

mod meaning;

use super::shop::{Files, MARKER, ROLES, ROWS, Shop, assert_fails, assert_no_marker, load, query, rows};
use serde_json::json;

#[test]
fn hidden_tables_and_columns_look_like_missing_ones() {
    let shop = Shop::of(&Files::example());
    let seller = shop.user("sam", &["seller"]);
    let answers = |table: &str, column: &str| {
        let all = json!([
            query(&seller, &format!("select * from {table}")),
            query(&seller, &format!("show columns from {table}")),
            seller.try_get(&format!("/v1/tables/{table}")).unwrap(),
            seller.try_get(&format!("/v1/tables/{table}/rows")).unwrap(),
            seller.post("/v1/rows:batchGet", &json!({"reads": [{"table": table, "keys": []}]})).unwrap(),
            query(&seller, &format!("select id from shop.orders where {column} is null")),
            seller.try_get(&format!("/v1/tables/shop.orders/rows?columns={column}")).unwrap(),
        ]);
        assert_eq!(all.as_array().unwrap().iter().map(|answer| &answer[0]).collect::<Vec<_>>(), [403, 403, 403, 403, 403, 400, 400]);
        all.to_string().replace(table, "TABLE").replace(column, "COLUMN")
    };
    assert_eq!(answers("shop.contacts", "margin"), answers("shop.contactz", "margiz"));

    let listings = ["information_schema.columns", "information_schema.tables", "system.tables", "system.columns", "system.lineage"];
    let paths = ["/v1/tables", "/v1/derived", "/v1/derived/sql-versions", "/v1/derived/shop.orders/lineage?down=true"];
    let shown =
        json!([listings.map(|table| rows(&seller, &format!("select * from {table}"))), paths.map(|path| seller.get(path))]).to_string();
    assert!(shown.contains("amount") && !["contacts", "margin", "system.audit"].iter().any(|name| shown.contains(name)), "{shown}");
    assert_eq!(query(&seller, "select * from system.changes").0, 403);

    let email = format!("{MARKER}2@example.com");
    assert_eq!(rows(&seller, "select * from shop.orders where id > 1"), json!([[2, 0, email]]));
    assert_eq!(seller.get("/v1/tables/shop.orders/rows?from=2&columns=data")["rows"], json!([{"id": 2, "amount": 0, "email": email}]));
    assert_eq!(rows(&shop.user("sam", &["seller", "eu_analyst"]), "select id from shop.orders order by id"), json!([[1], [2], [3], [5]]));
}

#[test]
fn writes_do_not_reveal_hidden_rows_or_values() {
    let unmasked = "  unmasked: {members: [eve], grants: [{on: 'shop.*', rights: [read]}], masks: {'*': clear}}";
    let files = Files::example().without("derived/").with(ROLES, unmasked);
    let shop = Shop::of(&files.with(ROWS, "    unmasked: true"));
    load(&shop.user("till", &["checkout"]), "shop.orders", [json!({"id": 7})]);
    let unhide = shop.user("ann", &["eu_analyst", "checkout"]).ingest("shop.orders", r#"{"id": 2, "region": "eu"}"#);
    assert_fails(unhide.unwrap(), 403, "all rows");
    let check = json!({"key": {"id": 2}, "if": {"margin": 2}, "then": {"set": {"amount": 1}}});
    let modify = json!({"key": {"id": 2}, "append": {"card": "0"}});
    for (name, roles, expected) in
        [("till", &["checkout"][..], 403), ("bob", &["checkout", "engineer"], 403), ("eve", &["checkout", "engineer"], 200)]
    {
        let user = shop.user(name, roles);
        assert_eq!(user.post("/v1/tables/shop.orders/row/check", &check).unwrap().0, expected, "{name}");
        assert_eq!(user.post("/v1/tables/shop.orders/row/modify", &modify).unwrap().0, expected, "{name}");
    }
}

#[test]
fn sql_and_row_reads_agree_with_the_condition_for_every_type() {
    let source = "name: shop.typed\nkey: [id: int64]\nfrom: {email: user.email}\ncolumns: {s: string, b: bool, t: timestamp, d: date, \
        u: uuid, n: 'decimal(6, 2)', email: {type: string, tags: [personal]}}";
    let files = Files::example().without("derived/").with("sources/typed.yaml", source);
    let shop = Shop::empty(&files);
    let row = |id: i64| {
        let (day, uuid) = (format!("2026-01-0{id}"), format!("00000000-0000-0000-0000-00000000000{id}"));
        json!({"id": id, "s": format!("s{id}"), "b": id > 2, "t": format!("{day}T00:00:00Z"), "d": day, "u": uuid, "n": id, "user": {"email": MARKER}})
    };
    load(&shop.admin, "shop.typed", (1..5).map(row).chain([json!({"id": 5})]));
    let simple =
        ["id in (2, 5)", "s not in ('s1', 's3')", "not b", "s is null", "t >= '2026-01-03' and d < '2026-01-04'", "n between -1 and 2.5"];
    let simple = simple.into_iter().chain(["u > '00000000-0000-0000-0000-000000000002'", "false"]);
    for condition in simple.flat_map(|condition| [condition.to_owned(), format!("({condition}) or id < 2")]) {
        files.with(ROWS, &format!("  shop.typed: {{eu_analyst: \"{condition}\"}}")).apply(&shop.admin);
        let expected = shop.admin.sql(&format!("select id from shop.typed where {condition} order by id"));
        assert_eq!(shop.analyst.sql("select id from shop.typed order by id"), expected, "{condition}");
        assert_eq!(shop.analyst.get("/v1/tables/shop.typed/rows?columns=id")["rows"], json!(expected), "{condition}");
    }
    // The attribute `user` holds a copy of the tagged column.
    assert_no_marker(&json!([rows(&shop.analyst, "select * from shop.typed"), shop.analyst.get("/v1/tables/shop.typed/row?id=1")]));
}

#[test]
fn a_view_needs_its_inputs_and_applies_its_own_column_grants() {
    let files = Files::example().without("derived/");
    let files = files.with_table("sums", "kind: view", "select id, amount, amount * 2 as twice from shop.orders");
    let shop = Shop::of(&files.with(ROLES, "  viewer: {grants: [{on: shop.sums, rights: [read], columns: [id, twice]}]}"));
    assert_fails(query(&shop.user("sam", &["viewer"]), "select * from shop.sums"), 403, "and its inputs");
    assert_eq!(rows(&shop.user("sam", &["viewer", "seller"]), "select * from shop.sums order by id"), json!([[1, 20], [2, 0]]));
}
