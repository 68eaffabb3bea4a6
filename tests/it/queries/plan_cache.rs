//! A cached plan gives what planning gives, through changes of arguments, rows, schemas, views and rights.

use crate::auth::harness::Secured;
use crate::support::{Cluster, Http, wait_for};
use reqwest::Method;
use serde_json::{Value, json};

fn query(http: &Http, sql: &str, params: &Value) -> Result<Value, u16> {
    let (status, answer) = http.post("/v1/sql", &json!({"query": sql, "params": params})).unwrap();
    if status == 200 { Ok(json!([answer["columns"], answer["rows"]])) } else { Err(status) }
}

fn rows(http: &Http, sql: &str, params: &Value) -> Result<Value, u16> {
    query(http, sql, params).map(|answer| answer[1].clone())
}

/// Waits for a count, because a worker reports its plans after its response.
fn await_plans(http: &Http, source: &str, least: u64) {
    let series = format!("stele_query_plans_total{{source=\"{source}\"}} ");
    wait_for(&format!("{least} {source} plans"), || {
        let (_, text) = http.request(Method::GET, "/metrics", "*/*", None).unwrap();
        text.lines().find_map(|line| line.strip_prefix(&series)?.parse::<u64>().ok()).filter(|count| *count >= least)
    });
}

fn apply(http: &Http, files: &Value) {
    let (status, answer) = http.post("/v1/derived/apply", &json!({ "files": files })).unwrap();
    assert_eq!(status, 200, "{answer}");
}

#[test]
fn other_arguments_give_the_answers_of_a_new_plan() {
    let cluster = Cluster::up();
    let http = cluster.http();
    let spec = json!({"name": "raw.e", "key": [{"u": "int64"}, {"ts": "timestamp desc"}], "time_column": "ts",
        "columns": {"s": "string", "d": "date", "x": "float64"}});
    assert_eq!(http.post("/v1/tables", &spec).unwrap().0, 201);
    let row = |n: u32| {
        let day = format!("2026-01-{:02}", n / 5 + 1);
        json!({"u": n % 5, "ts": format!("{day}T12:00:00Z"), "d": day, "s": (!n.is_multiple_of(7)).then(|| format!("s{}", n % 3)), "x": n})
    };
    assert_eq!(http.ingest("raw.e", &(0..60).map(|n| format!("{}\n", row(n))).collect::<String>()).unwrap().0, 200);
    let mut planned = 0;
    for (condition, arguments) in [
        (
            "u = $1 and ts >= $2",
            json!([[1, "2026-01-03"], [2, "2026-01-05T12:00:00Z"], [3, "2026-01-05T14:00:00+02:00"], [4, "2026-01-09"]]),
        ),
        ("u > $1 and $2 > u", json!([[0, 4], [3, 1], [1, 3], [null, 3], [-9, 9]])),
        ("u in ($1, $2) or s = $3", json!([[1, 2, "s1"], [3, 3, "none"], [9, 0, "s2"]])),
        ("d between $1 and $2", json!([["2026-01-02", "2026-01-04"], ["2026-01-09", "2026-01-01"], ["2026-01-01", "never"]])),
        ("u <> $1 and x < $2", json!([[1, 30], [2, 30], [3, 30], [4, 30], [4, 9]])),
        ("u in (select u from raw.e where s = $1 and d = $2)", json!([["s0", "2026-01-01"], ["s1", "2026-01-02"], ["s2", "2026-01-03"]])),
    ] {
        let sql = format!("select u, count(*), sum(x) from raw.e where {condition} group by u order by u");
        for params in arguments.as_array().unwrap() {
            planned += 1;
            // Another text is another statement.
            let expected = query(&http, &format!("{sql} -- {planned}"), params);
            assert_eq!([query(&http, &sql, params), query(&http, &sql, params)], [expected.clone(), expected], "{sql}: {params}");
        }
    }
    await_plans(&http, "cached", 3);
    await_plans(&http, "generic", 6);
}

#[test]
fn a_cached_plan_follows_rows_schemas_views_and_the_clock() {
    let cluster = Cluster::up();
    let http = cluster.http();
    let project = |columns: &str, view: &str| {
        json!({"sources/t.yaml": format!("name: raw.t\nkey: [{{k: int64}}]\nundeclared: none\ncolumns: {{{columns}}}"),
            "derived/v.yaml": format!("name: app.v\nkind: view\nsql: {view}")})
    };
    apply(&http, &project("v: int64", "select v from raw.t"));
    let none = json!([]);
    let both = || ["select * from raw.t order by v", "select sum(v) from app.v"].map(|sql| rows(&http, sql, &none).ok());
    for (row, expected) in
        [(r#"{"k": 1, "v": 5}"#, [json!([[1, 5]]), json!([[5]])]), (r#"{"k": 1, "v": 6}"#, [json!([[1, 6]]), json!([[6]])])]
    {
        assert_eq!(http.ingest("raw.t", row).unwrap().0, 200);
        assert_eq!(both(), expected.map(Some));
    }
    await_plans(&http, "cached", 1);

    apply(&http, &project("v: int64", "select v * 2 as v from raw.t"));
    wait_for("the new view", || (both()[1] == Some(json!([[12]]))).then_some(()));
    apply(&http, &project("v: int64, w: string", "select v * 2 as v from raw.t"));
    wait_for("the new column", || (both()[0] == Some(json!([[1, 6, null]]))).then_some(()));

    let clock = || rows(&http, "select max(now()) from raw.t", &none).unwrap();
    let before = clock();
    assert_ne!(clock(), before);
}

#[test]
fn a_cached_plan_obeys_the_current_rights() {
    let cluster = Secured::up();
    let admin = cluster.admin();
    let policy = |grants: &str, policies: &str| {
        let roles = format!("roles:\n  clerk:\n    grants: [{grants}]\n{policies}");
        let source = |name: &str| format!("name: {name}\nkey: [{{k: int64}}]\ncolumns: {{v: int64}}");
        apply(&admin, &json!({"sources/t.yaml": source("shop.t"), "sources/o.yaml": source("shop.other"), "access/roles.yaml": roles}));
    };
    let reads = "{on: shop.t, rights: [read]}";
    policy(reads, "");
    assert_eq!(admin.ingest("shop.t", "{\"k\": 1, \"v\": 1}\n{\"k\": 2, \"v\": 10}").unwrap().0, 200);
    let [ann, bob] = ["ann", "bob"].map(|name| cluster.http(&cluster.token(name, &["clerk"])));
    let sql = "select current_user, sum(v) from shop.t where v > $1";
    // The first argument has a plan of its own, and the others share one.
    let answers = |http: &Http| [0, -1, -2].map(|least| rows(http, sql, &json!([least])));
    let all = |answer: Result<Value, u16>| [answer.clone(), answer.clone(), answer];
    assert_eq!(answers(&ann), all(Ok(json!([["ann", 11]]))));
    assert_eq!(answers(&bob), all(Ok(json!([["bob", 11]]))));
    await_plans(&admin, "generic", 1);

    policy(reads, "row_policies:\n  shop.t: {clerk: 'k = 1'}");
    assert_eq!(answers(&ann), all(Ok(json!([["ann", 1]]))));
    policy("{on: shop.other, rights: [read]}", "");
    assert_eq!(answers(&bob), all(Err(403)));
}
