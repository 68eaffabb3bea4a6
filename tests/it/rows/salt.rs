//! A salted raw table answers as an unsalted one with the same rows.

use super::server::Server;
use serde_json::{Value, json};

const TABLES: [&str; 2] = ["raw.plain", "raw.salted"];

fn compare(server: &Server, count: usize) {
    assert_eq!(server.rows("raw.salted", "").len(), count);
    for query in ["", "limit=7", "user=u1", "user=u1&order=desc&limit=3", "user=u2&from=2.5&to=20", "user=u0&n=3.5", "prefix=u"] {
        let [plain, salted] = TABLES.map(|table| server.rows(table, query));
        assert_eq!(salted, plain, "{query}");
    }
    let keys = json!([{"user": "u0", "n": "3.50"}, {"user": "u1", "n": 4.5}, {"user": "u1", "n": 99}]);
    let [plain, salted] = TABLES.map(|table| server.batch_get(&json!({"table": table, "keys": keys})));
    assert_eq!(salted, plain);
    for filter in ["true", "\"user\" = 'u1'", "\"user\" = 'u0' and n = 3.5", "n > 10"] {
        let [plain, salted] = TABLES.map(|table| server.http.sql(&format!("select n, total, note from {table} where {filter} order by n")));
        assert!(!plain.is_empty() && salted == plain, "{filter}: {salted:?} {plain:?}");
    }
}

#[test]
fn a_salted_table_is_written_read_and_deleted_as_a_plain_one() {
    let mut server = Server::start();
    let (user, n) = (json!({"user": "text"}), json!({"n": "decimal(6, 2) desc"}));
    let rows: Vec<Value> = (0..30).map(|i| json!({"user": format!("u{}", i % 3), "n": format!("{i}.5"), "note": "new"})).collect();
    for (table, key) in TABLES.into_iter().zip([json!([user, n]), json!(["salt(n, 4)", user, n])]) {
        server.create(&json!({"name": table, "key": key, "columns": {"total": "decimal(6,2)", "note": "text"}}));
        server.set(table, &rows);
    }
    assert_eq!(server.http.get("/v1/tables/raw.salted")["tablets"], 4);
    compare(&server, 30);
    for table in TABLES {
        let (path, key) = (format!("/v1/tables/{table}"), json!({"user": "u0", "n": 3.5}));
        server.post(&format!("{path}/rows?mode=replace"), &json!({"rows": [{"key": key, "set": {"total": 0.1}}]}));
        server.post(&format!("{path}/row/modify"), &json!({"key": key, "increment": {"total": 0.2}}));
        assert_eq!(server.rows(table, "user=u0&n=3.5"), [json!({"user": "u0", "n": 3.5, "total": 0.3})]);
        assert_eq!(server.http.delete(&format!("{path}/rows?user=u2&from=10")), 200);
    }
    server.flush();
    compare(&server, 23);
}
