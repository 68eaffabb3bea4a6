//! The overview, the table listing, and the monitoring commands of `stele admin`.

use crate::support::{Cluster, Finished, Http, Many, Role, stele, wait_for};
use serde_json::{Value, json};

fn create(http: &Http, name: &str, split_at: Value) {
    let spec = json!({"name": name, "description": "<b>", "key": [{"k": "int64"}], "columns": {"v": "string"}, "split_at": split_at});
    assert_eq!(http.post("/v1/tables", &spec).unwrap().0, 201);
}

fn admin(url: &str, arguments: &[&str]) -> Finished {
    Finished::of(stele().arg("admin").args(arguments).args(["--url", url]).env("STELE_USER", "ann"))
}

fn wait_until_healthy(url: &str) -> String {
    wait_for("a healthy cluster", || Some(admin(url, &["status"])).filter(|status| status.code == Some(0))).out
}

/// Waits for a problem of this kind, and returns it with its overview.
fn wait_for_problem(http: &Http, kind: &str) -> (Value, Value) {
    wait_for(&format!("the overview to report {kind}"), || {
        let overview = http.get("/v1/admin/overview");
        let problem = overview["attention"].as_array().unwrap().iter().find(|item| item["kind"] == kind)?.clone();
        Some((problem, overview))
    })
}

#[test]
fn the_overview_names_a_killed_server_and_answers_without_masters() {
    let mut cluster = Many::start(1, 2);
    let (http, url) = (cluster.http(), cluster.url());
    let status = wait_until_healthy(&url);
    assert!(status.contains("masters         1 of 1 live"), "{status}");
    let server =
        |path: &str, address: &str| http.get(path)["servers"].as_array().unwrap().iter().find(|s| s["address"] == address).cloned();
    let address = cluster.servers[1].address.clone();
    let stats =
        wait_for("the server's statistics", || Some(server("/v1/admin/servers", &address)?["stats"].clone()).filter(Value::is_object));
    assert_eq!(stats["memtable_limit_bytes"], 100_000);

    cluster.servers[1].kill();
    wait_for("the server to hold nothing", || server("/v1/admin/servers", &address).is_none().then_some(()));
    let (problem, overview) = wait_for_problem(&http, "dead_server");
    assert!(problem["message"].as_str().unwrap().contains(&address) && problem["subject"] == "servers", "{problem}");
    assert_eq!(overview["servers"], json!({"live": 1, "total": 2}));
    assert_eq!(server("/v1/admin/servers?dead=true", &address).unwrap()["live"], false);
    let status = admin(&url, &["status"]);
    assert!(status.code == Some(2) && status.out.contains(&address), "{status:?}");

    cluster.masters[0].kill();
    let (problem, overview) = wait_for_problem(&http, "no_leader");
    assert_eq!(problem["severity"], "critical");
    assert!(overview["masters"].is_null() && overview["tables"].as_u64().unwrap() > 0, "{overview}");
}

#[test]
fn the_overview_explains_unavailable_tablets() {
    let mut cluster = Cluster::three();
    let http = cluster.http();
    wait_until_healthy(&cluster.url());
    cluster.kill(Role::TabletServer);
    wait_for_problem(&http, "no_server");
    let (problem, _) = wait_for_problem(&http, "unavailable_tablets");
    assert!(problem["message"].as_str().unwrap().contains(problem["table"].as_str().unwrap()), "{problem}");
    cluster.restart(Role::TabletServer);
    wait_until_healthy(&cluster.url());
}

#[test]
fn tables_are_searched_ordered_and_paged_and_bad_parameters_are_rejected() {
    let cluster = Cluster::up();
    let http = cluster.http();
    for (name, split_at) in [("shop.a", json!([])), ("shop.b", json!([[1], [2]])), ("shop.c", json!([])), ("other.d", json!([]))] {
        create(&http, name, split_at);
    }
    let page = |query: &str| {
        let page = http.get(&format!("/v1/admin/tables?{query}"));
        json!([page["total"], page["tables"].as_array().unwrap().iter().map(|table| &table["name"]).collect::<Vec<_>>()])
    };
    assert_eq!(page("search=SHOP&limit=2"), json!([3, ["shop.a", "shop.b"]]));
    assert_eq!(page("search=shop&limit=2&offset=2"), json!([3, ["shop.c"]]));
    assert_eq!(page("search=shop&offset=9"), json!([3, []]));
    assert_eq!(page("search=&kind=raw&order=tablets&limit=2"), json!([4, ["shop.b", "other.d"]]));

    admin(&cluster.url(), &["protect", "shop.b"]).ok();
    let table = http.get("/v1/admin/tables/shop.b");
    assert_eq!(json!([table["kind"], table["description"], table["protected"], table["tablets"]]), json!(["raw", "<b>", true, 3]));
    assert_eq!(http.try_get("/v1/admin/tables/shop.x").unwrap().0, 404);
    assert_eq!(http.get("/v1/admin/process")["role"], "gateway");

    for (path, words) in [
        ("tables?limit=0", "from 1 to 1000"),
        ("tables?offset=-1", "offset '-1'"),
        ("tables?kind=view", "raw, derived, system"),
        ("tables?order=size", "bytes"),
        ("history?window=8d", "1m to 7d"),
        ("heatmap?window=5", "1m to 7d"),
        ("heatmap?rows=513", "from 1 to 512"),
        ("heatmap?metric=cpu", "read_bytes"),
        ("heatmap?start=80", "give 'table'"),
        ("heatmap?table=shop.a&start=zz", "hexadecimal"),
        ("heatmap?table=shop.a&start=81&end=80", "smaller"),
        ("hot-keys?limit=101", "from 1 to 100"),
        ("hot-keys?tabel=shop.a", "unknown parameter"),
        ("servers?dead=maybe", "neither true nor false"),
    ] {
        let (status, problem) = http.try_get(&format!("/v1/admin/{path}")).unwrap();
        assert!(status == 400 && problem["detail"].as_str().unwrap().contains(words), "{path}: {status} {problem}");
    }
    let (status, problem) = http.post("/v1/admin/procedures", &json!({"procedure": "flush"})).unwrap();
    assert!(status == 400 && problem["detail"].as_str().unwrap().contains("'table' or 'tablet'"), "{problem}");
}

#[test]
fn admin_commands_maintain_tables_and_record_their_reasons() {
    let cluster = Cluster::up();
    let (http, url) = (cluster.http(), cluster.url());
    create(&http, "shop.a", json!([]));
    assert_eq!(http.ingest("shop.a", "{\"k\": 1, \"v\": \"x\"}\n").unwrap().0, 200);
    let tablet = || http.get("/v1/admin/tablets?table=shop.a")["tablets"][0].clone();
    let id = tablet()["id"].to_string();

    let flushed = admin(&url, &["flush", "shop.a", "-m", "before the \u{202e}upgrade"]).ok();
    assert!(flushed.ends_with(" is done\n"), "{flushed}");
    wait_for("an SSTable", || (tablet()["storage"]["sstables"].as_u64()? > 0).then_some(()));
    let compacted: Value = serde_json::from_str(&admin(&url, &["compact", "shop.a", "--tablet", &id, "--json"]).ok()).unwrap();
    assert_eq!(compacted["step"], "done");
    admin(&url, &["flush", "system.runs", "--tablet", &id]).fails_with(&["belongs to table 'shop.a'"]);
    admin(&url, &["compact", "shop.a", "--tablet", "4711"]).fails_with(&["tablet 4711 does not exist"]);
    assert_eq!(http.post("/v1/admin/procedures", &json!({"procedure": "flush", "tablet": tablet()["id"]})).unwrap().0, 202);

    wait_for("the flush in the change log", || {
        let changes = admin(&url, &["changes", "shop.a", "--who", "ann"]).ok();
        changes.contains("before the \\u202eupgrade").then_some(())
    });
    wait_for("the gateway's report", || admin(&url, &["gateways"]).ok().contains("requests/s").then_some(()));
    let queries: Value = serde_json::from_str(&admin(&url, &["queries", "--json"]).ok()).unwrap();
    assert!(queries["queries"].is_array(), "{queries}");
    admin(&url, &["cancel-query", "0-4711"]).fails_with(&["0-4711"]);
    admin(&url, &["hot-keys", "--window", "1s"]).fails_with(&["1m to 7d"]);

    for (list, last_column) in [("masters", "matched"), ("servers", "waiting_tablets"), ("tablets", "waits_for_server")] {
        let listed = admin(&url, &[list]).ok();
        assert!(listed.lines().next().unwrap().ends_with(last_column), "{listed}");
    }
}

#[test]
fn a_page_of_tablets_is_found_by_a_tablet_and_names_the_next_one() {
    let cluster = Cluster::up();
    let http = cluster.http();
    create(&http, "shop.a", json!([[1], [2], [3], [4]]));
    create(&http, "shop.b", json!([]));
    let page = |query: &str| {
        let page = http.get(&format!("/v1/admin/tablets?{query}"));
        let ids: Vec<u64> = page["tablets"].as_array().unwrap().iter().map(|tablet| tablet["id"].as_u64().unwrap()).collect();
        (ids, page["next_tablet"].as_u64())
    };
    let (ids, next) = page("table=shop.a");
    assert_eq!((ids.len(), next), (5, None), "the tablet of the next table is not a neighbour");

    let containing = |id: u64| page(&format!("table=shop.a&limit=2&containing={id}"));
    for (index, start, end) in [(0, 0, 2), (1, 0, 2), (2, 2, 4), (3, 2, 4), (4, 4, 5)] {
        assert_eq!(containing(ids[index]), (ids[start..end].to_vec(), ids.get(end).copied()), "tablet {index}");
    }
    for stranger in [4711, page("table=shop.b").0[0]] {
        assert_eq!(containing(stranger), containing(ids[0]));
    }

    for (query, words) in [
        ("containing=1", "needs 'table'"),
        ("table=shop.a&containing=1&after=shop.a/00", "cannot be combined with 'after'"),
        ("table=shop.a&containing=x", "not a tablet id"),
    ] {
        let (status, problem) = http.try_get(&format!("/v1/admin/tablets?{query}")).unwrap();
        assert!(status == 400 && problem["detail"].as_str().unwrap().contains(words), "{query}: {status} {problem}");
    }
}

#[test]
fn a_finished_split_is_listed_with_its_decoded_key() {
    let cluster = Cluster::up();
    let (http, url) = (cluster.http(), cluster.url());
    create(&http, "shop.a", json!([]));
    // The second split replaces the upper tablet of the first.
    for (index, at) in [(0, "[5]"), (1, "[9]")] {
        let tablet = wait_for("an open tablet", || {
            let tablet = http.get("/v1/admin/tablets?table=shop.a")["tablets"][index].clone();
            (tablet["state"] == "open").then_some(tablet)
        });
        admin(&url, &["split", &tablet["id"].to_string(), "--at", at]).ok();
    }
    wait_for("both keys", || {
        let listed = http.get("/v1/admin/procedures");
        let keys: Vec<&str> = listed["procedures"].as_array().unwrap().iter().filter_map(|p| p["split_key"].as_str()).collect();
        (keys == ["k=5", "k=9"]).then_some(())
    });
    let listed = admin(&url, &["procedures"]).ok();
    assert!(listed.lines().next().unwrap().ends_with("made"), "{listed}");
}
