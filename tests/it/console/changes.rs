//! The audit log through `GET /v1/changes`.

use crate::support::{Cluster, Http, Many, Role, marks, wait_for};
use reqwest::Method;
use serde_json::{Value, json};

/// Sends a request as `ann`, and checks that it succeeds.
fn as_ann(url: &str, method: Method, path: &str, body: &Value) {
    let request = reqwest::Client::new().request(method, format!("{url}{path}")).header("stele-user", "ann");
    let request = request.header("stele-message", "on call").header("content-type", "application/json");
    let request = if body.is_null() { request } else { request.body(body.to_string()) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async move {
        let response = request.send().await.unwrap();
        let status = response.status();
        assert!(status.is_success(), "{status}: {}", response.text().await.unwrap());
    });
}

fn changes(http: &Http, query: &str) -> Vec<Value> {
    http.get(&format!("/v1/changes?{query}"))["changes"].as_array().unwrap().clone()
}

fn kinds(http: &Http, query: &str) -> Vec<String> {
    changes(http, query).iter().map(|change| change["kind"].as_str().unwrap().to_owned()).collect()
}

fn wait_for_procedures(http: &Http) {
    let is_idle = || http.get("/v1/admin/procedures")["procedures"].as_array().unwrap().iter().all(|p| p["step"] == "done");
    wait_for("all procedures to be done", || is_idle().then_some(()));
}

#[test]
fn operator_actions_are_listed_with_their_author_filtered_and_paged() {
    let cluster = Cluster::up();
    let (http, url) = (cluster.http(), cluster.url());
    marks::create_table(&http, "raw.a", 1);
    as_ann(&url, Method::PUT, "/v1/admin/tables/raw.a/protection", &Value::Null);
    let folder = tempfile::tempdir().unwrap();
    let location = format!("file://{}", folder.path().join("backup").display());
    for request in [
        json!({"procedure": "flush", "table": "raw.a"}),
        json!({"procedure": "backup", "table": "raw.a", "location": location}),
        json!({"procedure": "restore", "location": location, "name": "raw.ab"}),
    ] {
        as_ann(&url, Method::POST, "/v1/admin/procedures", &request);
        wait_for_procedures(&http);
    }
    wait_for("all rows", || (http.number("select count(detail) as n from system.changes") == 5).then_some(()));

    assert_eq!(kinds(&http, ""), ["restore", "backup", "flush", "protect", "create"]);
    assert_eq!(kinds(&http, "who=ann"), ["restore", "backup", "flush", "protect"]);
    assert_eq!(kinds(&http, "table=raw.a&who=ann"), ["backup", "flush", "protect"]);
    let mut flush = changes(&http, "kind=flush").remove(0);
    assert!(flush["change"].take().is_u64() && flush["at"].take().is_string());
    let expected = json!({"change": null, "at": null, "kind": "flush", "environment": "", "tables": ["raw.a"], "windows": [],
        "detail": "flush table raw.a", "who": "ann", "why": "on call", "commit": null});
    assert_eq!(flush, expected);

    let (mut paged, mut query) = (Vec::new(), "limit=2".to_owned());
    for is_last in [false, false, true] {
        let page = http.get(&format!("/v1/changes?{query}"));
        paged.extend(page["changes"].as_array().unwrap().iter().cloned());
        assert_eq!(page["next"].is_null(), is_last, "{page}");
        query = format!("limit=2&after={}", page["next"].as_str().unwrap_or_default());
    }
    assert_eq!(paged, changes(&http, ""));

    for (query, word) in [("limit=0", "limit"), ("limit=1001", "1000"), ("after=00", "page token"), ("user=ann", "unknown parameter")] {
        let (status, problem) = http.try_get(&format!("/v1/changes?{query}")).unwrap();
        assert!(status == 400 && problem.to_string().contains(word), "{query}: {status} {problem}");
    }
}

#[test]
fn a_gateway_without_runs_writes_changes_and_an_unreadable_table_gives_503() {
    let mut cluster = Cluster::three();
    cluster.without_runs();
    cluster.wait_ready();
    let http = cluster.http();
    marks::create_table(&http, "raw.a", 1);
    wait_for("the row", || (http.number("select count(*) as n from system.changes where kind = 'create'") == 1).then_some(()));
    cluster.kill(Role::TabletServer);
    let (status, problem) = http.try_get("/v1/changes").unwrap();
    assert!(status == 503 && problem.to_string().contains("cannot read system.changes"), "{status}: {problem}");
}

#[test]
fn the_removal_of_a_master_is_recorded() {
    let cluster = Many::start(3, 1);
    let http = cluster.http();
    let follower = wait_for("three voters", || {
        let masters = http.get("/v1/admin/masters")["masters"].as_array()?.clone();
        let follower = masters.iter().find(|m| m["leads"] == false)?["node"].clone();
        (masters.iter().filter(|m| m["votes"] == true).count() == 3).then_some(follower)
    });
    as_ann(&cluster.url(), Method::DELETE, &format!("/v1/admin/masters/{follower}"), &Value::Null);
    let removal = wait_for("the record", || {
        let (_, page) = http.try_get("/v1/changes?kind=remove_master").ok()?;
        page["changes"].get(0).cloned()
    });
    assert_eq!((&removal["detail"], &removal["who"]), (&json!(format!("remove master {follower}")), &json!("ann")));
}
