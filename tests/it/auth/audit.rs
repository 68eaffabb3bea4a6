//! `system.audit`: its events, their durability, and what it leaves out.

use super::harness::{ADMIN_TOKEN, Secured, status};
use super::shop::{self, USER_ROW};
use crate::support::{Finished, Http};
use serde_json::json;

#[test]
fn events_are_durable_and_hold_no_values() {
    let mut cluster = Secured::up();
    shop::apply(&cluster.admin());
    let token = cluster.token("ann", &["clerk"]);
    let ann = cluster.http(&token);
    assert_eq!(ann.post("/v1/auth/login", &json!({})).unwrap().0, 200);
    assert_eq!(status(&Http::new(&cluster.url()), USER_ROW), 401);
    assert_eq!(ann.delete("/v1/tables/shop.users"), 403);
    assert!(ann.try_sql("select * from system.audit").unwrap_err().starts_with("403"));
    shop::bigtable_delete(&cluster.url(), &token, "shoq.wages").unwrap_err();
    cluster.http(&cluster.token("bob", &["clerk"])).sql("select city from shop.users");
    ann.sql("select city from shop.users where email = 'marker@example.com'");
    ann.get(USER_ROW);
    cluster.kill();
    cluster.restart();

    let admin = cluster.admin();
    let lines = admin.sql("select concat_ws(' ', kind, principal, action, object, status) as line from system.audit");
    for expected in [
        "admin admin POST /v1/derived/apply prod 200",
        "login ann POST /v1/auth/login",
        "denial GET /v1/tables/{table}/row 401",
        "denial ann DELETE /v1/tables/{table} shop.users 403",
        "denial ann POST /v1/sql system.audit 403",
        "denial ann POST /google.bigtable.v2.Bigtable/MutateRow shoq.wages 403",
        "read ann POST /v1/sql shop.users 200",
        "read ann GET /v1/tables/{table}/row shop.users 200",
    ] {
        assert!(lines.iter().any(|row| row["line"] == expected), "'{expected}' is not in {lines:#?}");
    }
    assert_eq!(admin.number("select count(*) from system.audit where kind = 'login' and principal = 'ann'"), 1);
    let reads = admin.get("/v1/auth/audit?kind=read");
    for read in reads["events"].as_array().unwrap() {
        assert!(read["principal"] == "ann" && read["columns"] == json!(["email"]) && read["address"] == "127.0.0.1", "{read}");
    }
    let listed = Finished::of(&mut cluster.stele(ADMIN_TOKEN, &["auth", "audit"])).ok();
    assert!(listed.contains("denial") && ["marker", &token, ADMIN_TOKEN].iter().all(|secret| !listed.contains(secret)), "{listed}");
    assert_eq!([admin.delete("/v1/tables/system.audit"), admin.ingest("system.audit", "{}").unwrap().0], [400, 409]);

    let carl = cluster.http(&cluster.token("carl", &["clerk"]));
    assert!((0..50).all(|_| status(&carl, USER_ROW) == 200));
    cluster.end();
    cluster.restart();
    let total = |what| cluster.admin().number(&format!("select {what} from system.audit where principal = 'carl' and kind = 'read'"));
    assert!(total("count(*)") <= 2);
    assert_eq!(total("sum(count)::bigint"), 50);
}
