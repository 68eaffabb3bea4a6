//! A server with shorthands for the row routes.

use crate::support::{Cluster, Http, Role};
use reqwest::Method;
use serde_json::{Value, json};

pub struct Server {
    pub cluster: Cluster,
    pub http: Http,
}

impl Server {
    pub fn start() -> Self {
        let cluster = Cluster::up();
        Self { http: cluster.http(), cluster }
    }

    /// A clean restart, which flushes all memtables.
    pub fn flush(&mut self) {
        self.cluster.end(Role::Gateway);
        self.cluster.restart(Role::Gateway);
        self.cluster.wait_ready();
        self.http = self.cluster.http();
    }

    /// A `POST` that must succeed.
    #[track_caller]
    pub fn post(&self, path: &str, body: &Value) -> Value {
        let (status, answer) = self.http.post(path, body).unwrap();
        assert!(matches!(status, 200 | 201), "POST {path}: {status} {answer}");
        answer
    }

    #[track_caller]
    pub fn create(&self, spec: &Value) {
        self.post("/v1/tables", spec);
    }

    #[track_caller]
    pub fn set(&self, table: &str, rows: &[Value]) {
        let rows: Vec<_> = rows.iter().map(|row| json!({ "set": row })).collect();
        self.post(&format!("/v1/tables/{table}/rows"), &json!({ "rows": rows }));
    }

    /// The rows of a read, over all of its pages.
    #[track_caller]
    pub fn rows(&self, table: &str, query: &str) -> Vec<Value> {
        let (mut rows, mut token) = (Vec::new(), String::new());
        loop {
            let page = self.http.get(&format!("/v1/tables/{table}/rows?{query}{token}"));
            rows.extend(page["rows"].as_array().unwrap().iter().cloned());
            let Some(next) = page["next_page_token"].as_str() else { return rows };
            token = format!("&option.page_token={next}");
        }
    }

    #[track_caller]
    pub fn batch_get(&self, read: &Value) -> Vec<Value> {
        self.post("/v1/rows:batchGet", &json!({ "reads": [read] }))["tables"][0]["rows"].as_array().unwrap().clone()
    }

    /// Status and body of the answer to a body that is given as text.
    pub fn post_text(&self, path: &str, body: String) -> (u16, String) {
        self.http.request(Method::POST, path, "application/json", Some(("application/json", body.into_bytes()))).unwrap()
    }
}
