//! Predicates that are pushed down to tablets keep their SQL meaning.

use crate::support::Cluster;
use serde_json::json;

#[test]
fn pushed_down_predicates_select_the_right_rows() {
    let cluster = Cluster::up();
    let http = cluster.http();
    let spec = json!({"name": "raw.t", "key": [{"id": "int64"}], "columns": {"n": "int64", "b": "bool", "f": "float64"}});
    assert_eq!(http.post("/v1/tables", &spec).unwrap().0, 201);
    let rows = [r#"{"id":1,"n":1,"b":true,"f":-0.0}"#, r#"{"id":2,"b":false,"f":0.0}"#, r#"{"id":3,"n":3,"f":1.0}"#];
    assert_eq!(http.ingest("raw.t", &rows.join("\n")).unwrap().0, 200);
    let files = json!({"derived/t.yaml": "name: app.t\nkey: {partition: [b]}\nsql: select id, b from raw.t\n"});
    assert_eq!(http.post("/v1/derived/apply", &json!({ "files": files })).unwrap().0, 200);
    assert_eq!(http.get("/v1/derived?wait=60s")["fresh"], true);

    let union = "(select id from raw.t union all select n from raw.t)";
    for (from, expected) in [
        ("raw.t where f = 0".to_owned(), 2),
        ("raw.t where f < 0".to_owned(), 0),
        // The optimizer rewrites these after it has pushed them down.
        ("app.t where b in (true, false)".to_owned(), 2),
        (format!("{union} where id is null"), 1),
        (format!("{union} where id is not null"), 5),
        ("raw.t where id = (select min(id) from app.t where b in (true, false) and id > 1)".to_owned(), 1),
    ] {
        assert_eq!(http.number(&format!("select count(*) from {from}")), expected, "{from}");
        assert_eq!(http.sql(&format!("select id from {from} limit 10")).len() as u64, expected, "{from}");
    }
}
