//! HTTP/1.1 over a plain socket, for requests that an ordinary client would not send.

use crate::support::{Cluster, DEADLINE};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;

/// A cluster with the empty table `raw.t`.
pub fn cluster() -> Cluster {
    let cluster = Cluster::up();
    let spec = json!({ "name": "raw.t", "key": [{ "k": "int64" }], "columns": { "v": "string" } });
    assert_eq!(cluster.http().post("/v1/tables", &spec).unwrap().0, 201);
    cluster
}

/// Opens a connection and sends `text`.
pub fn open(cluster: &Cluster, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(cluster.url().trim_start_matches("http://")).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    stream.write_all(text.as_bytes()).unwrap();
    stream
}

#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    pub content_type: String,
    pub body: String,
}

impl Answer {
    /// Fails the test unless this is a problem document with this status, whose detail contains `text`.
    #[track_caller]
    pub fn is_problem(&self, status: u16, text: &str) {
        assert_eq!((self.status, self.content_type.as_str()), (status, "application/problem+json"), "{self:?}");
        let problem: Value = serde_json::from_str(&self.body).unwrap();
        assert!(problem["status"] == status && problem["detail"].as_str().unwrap().contains(text), "{self:?}");
    }
}

/// Sends `METHOD /path` with only these headers. HTTP/1.0 needs no `Host` and gets an unchunked response.
pub fn call(cluster: &Cluster, target: &str, headers: &[&str], body: &str) -> Answer {
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    let mut response = String::new();
    open(cluster, &format!("{target} HTTP/1.0\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len()))
        .read_to_string(&mut response)
        .unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    let content_type = head.lines().find_map(|line| line.strip_prefix("content-type: ")).unwrap_or_default().to_owned();
    Answer { status: head[9..12].parse().unwrap(), content_type, body: body.to_owned() }
}
