//! Protection through renames, retirement and restores, and the confirmation of changes that widen access.

use super::shop::{Files, ORDERS, ROLES, ROWS, Shop, assert_fails, assert_no_marker, load, orders, query, rows};
use crate::auth::harness::ADMIN_TOKEN;
use crate::support::{Finished, wait_for};
use serde_json::{Value, json};

const EU_ONLY: &str = "{eu_analyst: region = 'eu'}";

/// The example without its definitions, and a table of notes that inherits no policy.
fn with_notes(name: &str, keys: &str, columns: &str) -> Files {
    let files = Files::example().without("derived/").edited(ROWS, "region = 'eu'", "true");
    files.with_table(name, &format!("key: {{unique: [id]}}\n{keys}"), &format!("select id, {columns} from shop.orders"))
}

fn widenings(shop: &Shop, files: &Files) -> Vec<String> {
    let (status, plan) = files.send(&shop.admin, "plan", json!({}));
    assert!(status == 200 && plan["problems"] == json!([]), "{plan}");
    plan["widens"].as_array().unwrap().iter().map(|widening| widening["effect"].as_str().unwrap().to_owned()).collect()
}

fn prune(shop: &Shop, files: &Files) -> Value {
    let (status, answer) = files.send(&shop.admin, "apply", json!({"prune": true}));
    assert_eq!(status, 200, "{answer}");
    answer
}

/// The newest retired version of `shop.NAME`, as its environment and its table.
fn retired(shop: &Shop, name: &str) -> (String, String) {
    wait_for("the retired table", || {
        let all = shop.admin.get("/v1/environments");
        let numbers = all["environments"].as_array()?.iter().filter_map(|e| e["name"].as_str()?.strip_prefix("undo")?.parse::<u64>().ok());
        let exists = |number: &u64| shop.admin.try_get(&format!("/v1/tables/shop__undo{number}.{name}")).unwrap().0 == 200;
        numbers.filter(exists).max().map(|number| (format!("undo{number}"), format!("shop__undo{number}.{name}")))
    })
}

#[track_caller]
fn assert_eu_only(shop: &Shop, table: &str) {
    assert_eq!(rows(&shop.analyst, &format!("select id from {table} order by id")), json!([[1], [3], [5]]), "{table}");
    assert_no_marker(&rows(&shop.analyst, &format!("select * from {table}")));
}

#[test]
fn a_table_that_cannot_be_renamed_says_why_and_keeps_its_policy_when_it_is_retired() {
    let first = with_notes("notes", "", "region, note").with(ROWS, &format!("  shop.notes: {EU_ONLY}"));
    let shop = Shop::of(&first);
    first.edited("derived/notes.yaml", "region, note", "region, trim(note) as note").apply_in(&shop.admin, "dev");
    let moved = with_notes("memos", "renamed_from: shop.notes", "region, note, 1 as n").with(ROWS, &format!("  shop.memos: {EU_ONLY}"));
    assert_eq!(widenings(&shop, &moved), [""; 0]);
    let answer = moved.apply(&shop.admin).to_string();
    assert!(answer.contains("'shop.notes' is not renamed") && answer.contains("kept row policy of shop.notes"), "{answer}");
    shop.wait_fresh();
    ["shop.notes", "shop__dev.notes", "shop.memos"].iter().for_each(|table| assert_eu_only(&shop, table));
    prune(&shop, &moved);
    assert_eu_only(&shop, &retired(&shop, "notes").1);
    assert!(shop.admin.get("/v1/auth/roles")["kept"].to_string().contains("shop__dev.notes"));
}

#[test]
fn a_replaced_table_keeps_its_policy_through_a_rollback_until_the_files_describe_it() {
    let open = with_notes("notes", "", "region, note");
    let shop = Shop::of(&open.with(ROWS, &format!("  shop.notes: {EU_ONLY}")));
    let harmless = with_notes("notes", "", "amount");
    assert!(widenings(&shop, &harmless).contains(&"role eu_analyst gains all rows of shop.notes".to_owned()));
    harmless.apply(&shop.admin);
    let (undo, table) = retired(&shop, "notes");
    assert_eu_only(&shop, &table);
    assert_eq!(shop.analyst.number("select count(*) from shop.notes"), 6);

    let (status, answer) = shop.admin.post(&format!("/v1/environments/{undo}/promote?partial=true"), &json!({})).unwrap();
    assert!(status < 300, "{answer}");
    assert_eu_only(&shop, "shop.notes");
    assert!(widenings(&shop, &open).contains(&"role eu_analyst gains all rows of shop.notes".to_owned()));
    open.apply(&shop.admin);
    assert_eq!(shop.analyst.number("select count(*) from shop.notes"), 6);
}

#[test]
fn a_retired_table_keeps_what_it_inherited() {
    let open = Files::example().without("derived/");
    let shop = Shop::of(&open.with_table("copy", "", "select id, region, note, seller from shop.orders"));
    let tagged = open.edited(ORDERS, "seller: string", "seller: {type: string, tags: [internal]}");
    tagged.apply(&shop.admin);
    prune(&shop, &open.without(ROWS));
    let table = retired(&shop, "copy").1;
    assert_eu_only(&shop, &table);
    assert_eq!(rows(&shop.analyst, &format!("select count(seller) from {table}")), json!([[0]]));
    assert_eq!(shop.analyst.number("select count(seller) from shop.orders"), 6);
}

#[test]
fn rows_of_an_earlier_definition_stay_protected_after_its_undo_environment_is_gone() {
    let files = Files::example().without("derived/");
    let table = |keys: &str, columns: &str| {
        files.with_table("copy", &format!("key: {{unique: [id]}}\n{keys}"), &format!("select id, {columns} from shop.orders"))
    };
    let shop = Shop::of(&table("columns: {c: {tags: [personal]}}", "region as x, seller as y, email as c"));
    let order = |verb: &str| assert!(shop.admin.post(&format!("/v1/derived/shop.copy/{verb}"), &json!({})).unwrap().0 < 300);
    load(&shop.admin, "shop.orders", [json!({"id": 7, "region": "us", "seller": "eu"})]);
    wait_for("the row that the next definition's rule would show", || {
        (shop.admin.number("select count(*) from shop.copy") == 7).then_some(())
    });
    order("pause");
    table("", "seller as x, region as y, seller as c").apply(&shop.admin);
    let undo = shop.admin.get("/v1/environments")["environments"][0]["name"].as_str().unwrap().to_owned();
    assert_eq!(shop.admin.delete(&format!("/v1/environments/{undo}")), 204);
    assert_eq!(shop.analyst.number("select count(*) from shop.copy where id = 7"), 0);
    assert!(shop.admin.get("/v1/auth/roles")["kept"].to_string().contains("shop.copy"));
    order("resume");
    wait_for("the new rows", || {
        (rows(&shop.analyst, "select c from shop.copy order by id") == json!([["sam"], ["kim"], ["kim"]])).then_some(())
    });
}

#[test]
fn copies_of_a_dropped_table_keep_its_policy_and_its_later_tags() {
    let files = Files::example().without("derived/");
    let shop = Shop::empty(&files.edited(ORDERS, ", tags: [personal]", ""));
    load(&shop.admin, "shop.orders", orders());
    let location = back_up(&shop, "shop.orders");
    shop.procedure(&json!({"procedure": "clone", "table": "shop.orders", "name": "shop.clone"}));
    files.apply(&shop.admin);
    assert_eq!(shop.admin.delete("/v1/tables/shop.orders"), 204);
    let without = files.without("sources/").without(ROWS);
    assert_eq!(widenings(&shop, &without), [""; 0]);
    without.apply(&shop.admin);
    shop.procedure(&json!({"procedure": "restore", "location": location, "name": "shop.restored"}));
    ["shop.clone", "shop.restored"].iter().for_each(|table| assert_eu_only(&shop, table));
    without.with(ROWS, "row_policies: {shop.restored: {eu_analyst: true}}").apply(&shop.admin);
    assert_eq!(shop.analyst.number("select count(*) from shop.restored"), 6);
}

fn back_up(shop: &Shop, table: &str) -> String {
    let location = format!("file://{}/backup", shop.cluster.dir().display());
    shop.procedure(&json!({"procedure": "backup", "table": table, "location": location}));
    location
}

#[test]
fn a_backup_follows_the_renames_of_its_table() {
    let files = Files::example().without("derived/");
    let shop = Shop::empty(&files);
    let run = |arguments: &[&str]| drop(Finished::of(&mut shop.cluster.stele(ADMIN_TOKEN, arguments)).ok());
    let ddl = |sql: &str| assert_eq!(shop.admin.post("/v1/sql", &json!({"query": sql, "write": true})).unwrap().0, 200, "{sql}");
    ddl("create table shop.a (id int primary key, region text, email text)");
    load(&shop.admin, "shop.a", orders().map(|order| json!({"id": order["id"], "region": order["region"], "email": order["email"]})));
    let location = back_up(&shop, "shop.a");
    ddl("alter table shop.a rename to b");
    ddl("alter table shop.b rename to c");
    ddl("alter table shop.c set (column_tags = '{email: [personal]}')");
    ddl("create table shop.a (id int primary key)");
    files.with(ROWS, &format!("  shop.a: {{eu_analyst: true}}\n  shop.c: {EU_ONLY}")).apply(&shop.admin);
    run(&["admin", "restore", &location, "shop.restored"]);
    assert_eu_only(&shop, "shop.restored");
    ddl("truncate shop.c");
    run(&["admin", "restore", &location, "shop.c", "--replace"]);
    assert_eu_only(&shop, "shop.c");
}

#[test]
fn the_backup_of_a_renamed_or_removed_definition_keeps_its_policy() {
    let renamed = |columns| with_notes("memos", "renamed_from: shop.notes", columns).with(ROWS, &format!("  shop.memos: {EU_ONLY}"));
    let removed = with_notes("other", "", "amount");
    for (later, is_left_first) in [(renamed("region, note"), false), (renamed("region, note, 1 as n"), true), (removed, false)] {
        let shop = Shop::of(&with_notes("notes", "", "region, note").with(ROWS, &format!("  shop.notes: {EU_ONLY}")));
        let location = back_up(&shop, "shop.notes");
        if is_left_first {
            later.apply(&shop.admin);
        }
        prune(&shop, &later);
        shop.procedure(&json!({"procedure": "restore", "location": location, "name": "shop.notes"}));
        assert_eu_only(&shop, "shop.notes");
    }
}

#[test]
fn a_plan_states_each_widening_and_no_narrowing() {
    let files = Files::example();
    let shop = Shop::empty(&files);
    let sizes = files.with_table("sizes", "untag: {column: n, reason: a length}", "select length(email) as n from shop.orders");
    for (changed, effect) in [
        (files.without(ROWS), "role eu_analyst gains all rows of shop.orders"),
        (files.without(ROWS), "role eu_analyst gains all rows of shop.totals"),
        (files.edited(ROWS, "= 'eu'", "in ('eu', 'us')"), "role eu_analyst gains rows of shop.contacts"),
        (files.edited(ORDERS, ", tags: [payment]", ""), "card is no longer masked in shop.orders"),
        (files.edited(ROLES, "personal: hash", "personal: clear"), "role eu_analyst sees the tag personal as clear instead of hash"),
        (files.edited(ROLES, "amount, email", "amount, email, note"), "role seller gains read on shop.orders"),
        (files.with(ROLES, "  all: {members: ['*'], rights: [admin]}"), "every principal joins role all"),
        (
            files.with_table("sum", "", "select sum(amount) as n from shop.orders").with(ROWS, "  shop.sum: {seller: true}"),
            "rows of shop.sum",
        ),
        (sizes, "n is not masked in shop.sizes"),
    ] {
        let found = widenings(&shop, &changed);
        assert!(found.iter().any(|found| found.contains(effect)), "no '{effect}' in {found:?}");
    }
    for narrower in [
        files.edited(ROWS, "= 'eu'", "= 'eu' and amount < 9"),
        files.edited(ROLES, "personal: hash", "personal: null"),
        files.edited(ROLES, "amount, email", "amount"),
        files.edited("derived/contacts.yaml", "id, region,", "id, region as area,"),
        files.with_table("more", "", "select id, region from shop.orders"),
    ] {
        assert_eq!(widenings(&shop, &narrower), [""; 0]);
    }
    assert_fails(files.with("access/more.ymal", "").send(&shop.admin, "apply", json!({})), 400, "access/more.ymal");
    files.with("access/README.md", "").with("orders.csv", "").apply(&shop.admin);
}

#[test]
fn a_promotion_asks_before_it_unmasks_a_column_and_older_readers_stay_masked() {
    let files = Files::example().without("derived/");
    let table =
        |keys: &str| files.with_table("notes", &format!("key: {{unique: [id]}}\n{keys}"), "select id, region, seller from shop.orders");
    let shop = Shop::of(&table("").with_table("copy", "", "select id, region, seller from shop.notes"));
    prune(&shop, &table(""));
    table("columns: {seller: {tags: [internal]}}").apply(&shop.admin);
    table("").edited("derived/notes.yaml", "seller from", "seller, amount from").apply_in(&shop.admin, "dev");
    shop.wait_fresh();
    let run = |arguments: &[&str]| Finished::of(&mut shop.cluster.stele(ADMIN_TOKEN, arguments));
    run(&["derived", "promote", "dev"]).fails_with(&["--yes", "seller is no longer masked in shop.notes"]);
    assert_eq!(shop.analyst.number("select count(seller) from shop.notes"), 0);
    run(&["derived", "promote", "dev", "--yes"]).ok();
    assert_eq!(shop.analyst.number("select count(seller) from shop.notes"), 3);
    assert_eq!(shop.analyst.number(&format!("select count(seller) from {}", retired(&shop, "copy").1)), 0);
}

#[test]
fn a_promotion_asks_before_a_seed_loses_a_tag() {
    let seed = |tags: &str, rows: &str| {
        let files = Files::example().without("derived/").with("seeds/pay.csv", &format!("id,pay\n{rows}"));
        files.with("seeds/pay.yaml", &format!("name: shop.pay\nkey: [id]\ncolumns: {{pay: {{type: int64, tags: [{tags}]}}}}"))
    };
    let shop = Shop::empty(&seed("internal", "1,10"));
    seed("", "1,10\n2,20").apply_in(&shop.admin, "dev");
    let promote = Finished::of(&mut shop.cluster.stele(ADMIN_TOKEN, &["derived", "promote", "dev"]));
    promote.fails_with(&["--yes", "pay is no longer masked in shop.pay"]);
}

#[test]
fn apply_and_table_change_ask_and_sync_waits() {
    let files = Files::example().without("derived/");
    let (shop, folder) = (Shop::of(&files), tempfile::tempdir().unwrap());
    let run = |line: &str| Finished::of(shop.cluster.stele(ADMIN_TOKEN, &line.split(' ').collect::<Vec<_>>()).current_dir(folder.path()));
    files.edited(ROWS, "region = 'eu'", "true").edited(ORDERS, ", tags: [personal]", "").write(folder.path());
    std::fs::write(folder.path().join("sync.yaml"), "apply: all").unwrap();
    run("derived apply").fails_with(&["--yes", "role eu_analyst gains all rows of shop.orders", "email is no longer masked"]);
    run("table change sources/orders.yaml").fails_with(&["--yes", "email is no longer masked"]);
    assert!(run("derived sync --dir . --once --policy sync.yaml").out.contains("waits: it widens access"));
    assert_eu_only(&shop, "shop.orders");
    assert!(run("table change --yes sources/orders.yaml").ok().contains("loses the tag personal"));
    run("derived apply --yes").ok();
    assert_eq!(query(&shop.analyst, "select count(*) from shop.orders where email like '%@%'").1["rows"], json!([[6]]));
}
