//! Validation, plan and apply of access files, and the rights that deployments need.

use super::shop::{Files, ORDERS, ROLES, ROWS, Shop, assert_fails, query};
use crate::auth::harness::{ADMIN_TOKEN, Secured};
use crate::support::{Finished, example};
use serde_json::json;

#[test]
fn the_cli_plans_and_applies_the_example_and_a_stale_plan_fails() {
    let (cluster, folder) = (Secured::up(), example("access"));
    let run = |verb| Finished::of(cluster.stele(ADMIN_TOKEN, &["derived", verb]).arg(&folder));
    run("validate").ok();
    let plan = run("plan");
    assert!(plan.code == Some(2) && plan.out.contains("eu_analyst sees region = 'eu'"), "{}{}", plan.out, plan.err);
    assert!(run("apply").ok().contains("access: + role checkout: write on shop.orders in prod"));
    assert!(run("plan").ok().contains("nothing to do"));

    let (admin, files) = (cluster.admin(), Files::example());
    let base = files.send(&admin, "plan", json!({})).1["base"].clone();
    files.edited(ROWS, "'eu'", "'uk'").apply(&admin);
    assert_fails(files.send(&admin, "apply", json!({ "base": base })), 409, "plan again");
    files.without("access/").apply(&admin);
    assert!(files.apply_in(&admin, "dev")["warnings"].to_string().contains("only an apply to production"));
    assert_eq!(admin.get("/v1/auth/roles")["row_policies"]["shop.orders"]["eu_analyst"], "region = 'uk'");
}

#[test]
fn an_invalid_policy_is_reported_with_its_place_and_applies_nothing() {
    let cluster = Secured::up();
    let deep = format!("{}region = 'eu'{}", "(".repeat(100), ")".repeat(100));
    for (file, old, new, words) in [
        (ROWS, "region =", "regoin =", "access/rows.yaml:3:"),
        (ROWS, "shop.orders", "shop.order", "there is no table 'shop.order'"),
        (ROWS, "engineer", "enginer", "there is no role"),
        (ROWS, "region =", "amount =", "column 'amount'"),
        (ROWS, "region =", "lower(region) =", "is not supported"),
        (ROWS, "'eu'", "'eu' limit 1", "invalid condition"),
        (ROWS, "region = 'eu'", &deep, "invalid condition"),
        (ROLES, "hash", "hsah", "did you mean 'hash'"),
        (ROLES, "[write]", "[admin]", "whole cluster"),
        (ROLES, "checkout:", "admin:", "built in"),
        (ROLES, "amount, email", "amount, mail", "no column 'mail'"),
        (ROLES, "[id, amount, email]", "", "columns is empty"),
        (ROLES, "shop.*", "shop", "write dataset.name"),
    ] {
        assert_fails(Files::example().edited(file, old, new).send(&cluster.admin(), "apply", json!({})), 400, words);
    }
    assert_eq!(cluster.admin().try_get("/v1/tables/shop.orders").unwrap().0, 404);
    assert_eq!(cluster.admin().get("/v1/auth/roles")["roles"], json!({}));
}

#[test]
fn deploying_needs_the_environment_the_inputs_and_separate_rights_for_tags_and_policies() {
    let files = Files::example().with(ROLES, "  releaser: {grants: [{on: 'shop.*', rights: [deploy]}], masks: {internal: null}}");
    let files = files.with(ROLES, "  steward: {grants: [{on: 'shop.*', rights: [untag], environments: ['*']}]}");
    let files =
        files.with(ROLES, "  unmasked: {grants: [{on: 'shop.*', rights: [read]}], masks: {'*': clear}}").with(ROWS, "    unmasked: true");
    let shop = Shop::of(&files);
    let (engineer, releaser) = (shop.user("eve", &["engineer"]), shop.user("rob", &["engineer", "releaser"]));
    let to_dev = |files: Files| files.send(&engineer, "apply", json!({"environment": "dev_eve"}));
    let report = files.with_table("report", "", "select seller, count(*) as n from shop.orders group by seller");
    assert_fails(report.send(&engineer, "apply", json!({})), 403, "'deploy' in 'prod'");
    report.apply_in(&engineer, "dev_eve");
    assert_eq!(query(&shop.user("sam", &["seller"]), "select * from shop__dev_eve.report").0, 403);
    for clause in ["where margin > 3", "order by card limit 1"] {
        assert_fails(to_dev(files.with_table("probe", "", &format!("select id from shop.orders {clause}"))), 403, "unmasked values");
    }
    let filtered = shop.user("ann", &["eu_analyst", "releaser"]);
    assert_fails(report.send(&filtered, "apply", json!({})), 403, "all rows of 'shop.orders'");
    assert_eq!(files.send(&filtered, "preview", json!({"table": "shop.contacts"})).1["rows"].as_array().unwrap().len(), 3);

    let untagged = report.with_table("sizes", "untag: {column: n, reason: a length}", "select length(email) as n from shop.orders");
    assert_fails(to_dev(untagged.clone()), 403, "'untag'");
    untagged.apply_in(&shop.user("sue", &["engineer", "steward"]), "dev_eve");
    shop.wait_fresh();
    let promote = |roles: &[&str]| shop.user("rob", roles).post("/v1/environments/dev_eve/promote", &json!({})).unwrap();
    assert_fails(promote(&["engineer"]), 403, "'deploy'");
    assert_fails(promote(&["engineer", "releaser"]), 403, "'untag'");
    assert_eq!(promote(&["engineer", "releaser", "steward"]).0, 204);

    let owner = shop.user("oli", &["engineer", "releaser", "unmasked"]);
    assert_fails(files.edited(ORDERS, ", tags: [payment]", "").send(&owner, "apply", json!({})), 403, "'untag'");
    assert_eq!(owner.delete("/v1/tables/shop.orders"), 403);
    assert_fails(files.without(ROWS).send(&releaser, "apply", json!({})), 403, "'admin'");
    assert_fails(releaser.post("/v1/tables", &json!({"name": "hr.pay"})).unwrap(), 403, "'deploy'");
    assert_eq!(shop.admin.post("/v1/tables", &json!({"name": "hr.pay"})).unwrap().0, 201);
    assert_fails(to_dev(files.with_table("probe", "", "select row_key from hr.pay")), 400, "hr.pay");
}

#[test]
fn an_upper_case_ending_counts_and_a_misspelled_tag_is_reported() {
    let (cluster, role) = (Secured::up(), "roles: {typo: {masks: {'*': clear, persnal: null, payment: null}}}");
    let answer = Files::example().without("derived/").with("access/more.YAML", role).apply(&cluster.admin()).to_string();
    assert!(answer.contains("masks the tag 'persnal'") && !answer.contains("masks the tag 'payment'"), "{answer}");
}

#[test]
fn a_denied_query_is_audited_with_its_table() {
    let shop = Shop::empty(&Files::example().without("derived/"));
    for table in ["shop.orders", "shop.missing"] {
        assert!(shop.user("cat", &["checkout"]).try_sql(&format!("select * from {table}")).is_err());
        crate::support::wait_for("the denial", || shop.admin.get("/v1/auth/audit?kind=denial").to_string().contains(table).then_some(()));
    }
}
