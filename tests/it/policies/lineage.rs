//! Masks and row policies in derived tables, views, clones and environments.

use super::shop::{Files, MARKER, ORDERS, ROWS, Shop, assert_fails, assert_no_marker, load, orders, query, rows};
use crate::support::{Http, wait_for};
use serde_json::json;

const CONTACTS: &str = "derived/contacts.yaml";

#[track_caller]
fn assert_protected(analyst: &Http, table: &str) {
    assert_eq!(rows(analyst, &format!("select id from {table} order by id")), json!([[1], [3], [5]]), "{table}");
    assert_no_marker(&rows(analyst, &format!("select * from {table}")));
}

#[test]
fn a_later_policy_reaches_descendants_views_clones_and_environments() {
    let open = Files::example().without(ROWS).edited(ORDERS, ", tags: [personal]", "").edited(CONTACTS, "[personal]", "[]");
    let open = open.with_table("copy", "", "select id, region as area, contact from shop.contacts");
    let open = open.with_table("recent", "kind: view", "select id, contact from shop.copy");
    let shop = Shop::of(&open);
    open.edited(CONTACTS, "lower(email)", "trim(email)").apply_in(&shop.admin, "dev");
    shop.procedure(&json!({"procedure": "clone", "table": "shop.orders", "name": "shop.clone"}));
    shop.procedure(&json!({"procedure": "clone", "table": "shop.clone", "name": "shop.second"}));
    shop.wait_fresh();
    let tables = ["shop.contacts", "shop.copy", "shop.recent", "shop.clone", "shop.second", "shop__dev.copy", "shop__dev.recent"];
    for table in tables {
        assert!(rows(&shop.analyst, &format!("select * from {table} where id = 2")).to_string().contains(MARKER), "{table}");
    }

    // This adds the tag and the row policy, and touches no definition.
    Files::example().without("derived/").apply(&shop.admin);
    tables.iter().for_each(|table| assert_protected(&shop.analyst, table));
    assert_eq!(shop.analyst.try_get("/v1/tables/shop.contacts/row?id=2").unwrap().0, 404);
    assert_eq!(shop.analyst.number("select count(*) from shop.orders o join shop.copy c on o.email = c.contact"), 5);
    assert_fails(query(&shop.analyst, "explain analyze select * from shop.recent"), 403, "EXPLAIN ANALYZE");
}

#[test]
fn a_table_that_mixes_hidden_rows_with_visible_ones_needs_its_own_policy() {
    let separable = [
        "select region, rank() over (partition by region order by amount) as n from shop.orders",
        "select o.region, r.revenue from shop.orders o left join shop.by_region r on o.region = r.region",
        "select region, id from shop.orders where id < 3 union all select region, id from shop.contacts where id > 2",
    ];
    let mixed = [
        "select region, rank() over (order by amount) as n from shop.orders",
        "select a.region, b.note from shop.orders a join shop.orders b on a.id + 1 = b.id",
        "select region, (select max(amount) from shop.orders) as top from shop.orders",
        "select region, id from shop.orders order by amount limit 2",
        "select min(region) as region, sum(amount) as total from shop.orders",
        "select region, note from shop.orders union all select 'eu', note from shop.orders",
    ];
    let add = |files: Files, (at, sql): (usize, &&str)| files.with_table(&format!("t{at}"), "", sql);
    let files = separable.iter().chain(&mixed).enumerate().fold(Files::example(), add);
    let shop = Shop::of(&files);
    for (at, sql) in separable.iter().chain(&mixed).enumerate() {
        let (status, answer) = query(&shop.analyst, &format!("select region, count(*) from shop.t{at} group by region"));
        let expected = if at < separable.len() { (200, json!([["eu", 3]])) } else { (403, json!(null)) };
        assert_eq!((status, answer["rows"].clone()), expected, "{sql}: {answer}");
    }
    assert_fails(shop.analyst.try_get("/v1/tables/shop.totals/rows").unwrap(), 403, "its own row policy");
    files.with(ROWS, "  shop.totals: {eu_analyst: true}").apply(&shop.admin);
    assert_eq!(shop.analyst.number("select cast(revenue as bigint) from shop.totals"), 3090);
}

#[test]
fn promotion_rollback_restore_and_restart_keep_the_policy() {
    let mut shop = Shop::of(&Files::example());
    let hashes = rows(&shop.analyst, "select email from shop.orders order by id");
    let promote = |environment: &str| {
        shop.wait_fresh();
        let (status, answer) = shop.admin.post(&format!("/v1/environments/{environment}/promote"), &json!({})).unwrap();
        assert_eq!(status, 204, "{answer}");
        assert_protected(&shop.analyst, "shop.contacts");
    };
    Files::example().edited(CONTACTS, "id, region,", "id, region as area, note,").apply_in(&shop.admin, "dev");
    promote("dev");
    let undo = shop.admin.get("/v1/environments")["environments"][0]["name"].as_str().unwrap().to_owned();
    assert_protected(&shop.analyst, &format!("shop__{undo}.contacts"));
    promote(&undo);

    let location = format!("file://{}/backup", shop.cluster.dir().display());
    shop.procedure(&json!({"procedure": "backup", "table": "shop.orders", "location": location}));
    shop.procedure(&json!({"procedure": "restore", "location": location, "name": "shop.restored"}));
    shop.cluster.kill();
    shop.cluster.restart();
    let analyst = shop.user("ann", &["eu_analyst"]);
    assert_protected(&analyst, "shop.restored");
    assert_eq!(rows(&analyst, "select email from shop.restored order by id"), hashes);
}

#[test]
fn rows_of_an_earlier_definition_keep_their_policy_until_they_are_recomputed() {
    let files = Files::example().with("sources/open.yaml", "name: shop.open\nkey: [id: int64]\ncolumns: {region: string, email: string}");
    let shop = Shop::of(&files);
    assert!(shop.admin.post("/v1/derived/shop.contacts/pause", &json!({})).unwrap().0 < 300);
    files.edited(CONTACTS, "from shop.orders", "from shop.open").edited(CONTACTS, "[personal]", "[]").apply(&shop.admin);
    assert_protected(&shop.analyst, "shop.contacts");
}

#[test]
fn a_new_table_is_never_readable_before_its_policy() {
    let shop = Shop::empty(&Files::example().without("derived/"));
    let files = Files::example().without("derived/").with("seeds/leads.csv", &format!("id,region,note\n1,eu,open\n2,us,{MARKER}"));
    let files = files.with("seeds/leads.yaml", "name: shop.leads").with_table("copy", "", "select * from shop.leads");
    std::thread::scope(|scope| {
        for table in ["shop.leads", "shop.copy"] {
            let (analyst, path) = (shop.user("ann", &["eu_analyst"]), format!("/v1/tables/{table}/rows"));
            assert_eq!(analyst.try_get(&path).unwrap().0, 404);
            scope.spawn(move || {
                let has_row = |_| {
                    let answer = analyst.try_get(&path).unwrap().1;
                    assert_no_marker(&answer);
                    answer["rows"][0]["note"] == "open"
                };
                wait_for("the visible row", || (0..100).any(has_row).then_some(()));
            });
        }
        files.with(ROWS, "  shop.leads: {eu_analyst: region = 'eu'}").apply(&shop.admin);
    });
    assert_eq!(shop.admin.number("select count(*) from shop.copy"), 2);
}

#[test]
fn a_clone_stays_masked_after_its_origin_is_dropped() {
    let tagged = Files::example().without("derived/");
    let shop = Shop::empty(&tagged.edited(ORDERS, ", tags: [personal]", ""));
    load(&shop.admin, "shop.orders", orders());
    shop.procedure(&json!({"procedure": "clone", "table": "shop.orders", "name": "shop.clone"}));
    tagged.apply(&shop.admin);
    assert_eq!(shop.admin.delete("/v1/tables/shop.orders"), 204);
    assert_protected(&shop.analyst, "shop.clone");
}
