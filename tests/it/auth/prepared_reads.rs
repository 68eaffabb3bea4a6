//! A connection keeps its access decisions for reads by key. Every change of the token or of its rights must still apply.

use super::harness::{ADMIN_TOKEN, Secured};
use crate::support::{DEADLINE, Finished, Http, wait_for};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

/// One HTTP/1.1 connection for the requests of several tokens, as a proxy has.
struct Connection(BufReader<TcpStream>);

impl Connection {
    fn open(cluster: &Secured) -> Self {
        let stream = TcpStream::connect(cluster.url().trim_start_matches("http://")).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        Self(BufReader::new(stream))
    }

    /// Reads the row 1 of `table`.
    fn read(&mut self, token: Option<&str>, table: &str) -> (u16, Value) {
        let header = token.map(|token| format!("authorization: Bearer {token}\r\n")).unwrap_or_default();
        let request = format!("GET /v1/tables/{table}/row?id=1 HTTP/1.1\r\nhost: localhost\r\n{header}\r\n");
        self.0.get_mut().write_all(request.as_bytes()).unwrap();
        let head: Vec<String> = (&mut self.0).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        let length: usize = head.iter().find_map(|line| line.strip_prefix("content-length: ")).unwrap().parse().unwrap();
        let mut body = vec![0; length];
        self.0.read_exact(&mut body).unwrap();
        (head[0][9..12].parse().unwrap(), serde_json::from_slice(&body).unwrap())
    }

    /// The first read audits a login, the second is prepared, and the third finds it prepared.
    fn statuses(&mut self, token: Option<&str>, table: &str) -> [u16; 3] {
        [(); 3].map(|()| self.read(token, table).0)
    }

    fn wait_for_status(&mut self, token: &str, expected: u16) {
        wait_for("another status", || (self.read(Some(token), "app.notes").0 == expected).then_some(()));
    }
}

fn grant(admin: &Http, grant: Value) {
    let roles = json!({ "roles": { "reader": { "grants": [grant] } } });
    let (status, answer) = admin.post("/v1/derived/apply", &json!({ "files": { "access/roles.yaml": roles.to_string() } })).unwrap();
    assert_eq!(status, 200, "{answer}");
}

fn issue(admin: &Http, expires_in: &str) -> [String; 2] {
    let (_, issued) = admin.post("/v1/auth/tokens", &json!({ "principal": "ann", "roles": ["reader"], "expires_in": expires_in })).unwrap();
    ["id", "token"].map(|member| issued[member].as_str().unwrap().to_owned())
}

#[test]
fn a_connection_follows_tokens_grants_and_quotas() {
    let cluster = Secured::up();
    let admin = cluster.admin();
    for table in ["app.notes", "app.wages"] {
        let spec = json!({ "name": table, "key": [{ "id": "int64" }], "columns": { "text": "string", "secret": "string" } });
        assert_eq!(admin.post("/v1/tables", &spec).unwrap().0, 201);
        let row = json!({ "rows": [{ "set": { "id": 1, "text": "a", "secret": "b" } }] });
        assert_eq!(admin.post(&format!("/v1/tables/{table}/rows"), &row).unwrap().0, 200);
    }
    let whole_table = json!({ "on": "app.notes", "rights": ["read"] });
    grant(&admin, whole_table.clone());
    let ([id, token], stranger) = (issue(&admin, "never"), cluster.token("bob", &[]));
    let (mut connection, ann) = (Connection::open(&cluster), Some(token.as_str()));

    assert_eq!(connection.statuses(ann, "app.notes"), [200; 3]);
    assert_eq!(connection.read(ann, "app.notes").1, json!({ "id": 1, "text": "a", "secret": "b" }));
    assert_eq!(connection.statuses(ann, "app.wages"), [403; 3]);
    assert_eq!(connection.statuses(Some(&stranger), "app.notes"), [403; 3]);
    assert_eq!(connection.statuses(None, "app.notes"), [401; 3]);
    for wrong in [token[..token.len() - 1].to_owned(), format!("{token}0"), token.replace("stele_", "other_")] {
        assert_eq!(connection.read(Some(&wrong), "app.notes").0, 401);
    }
    let write = json!({ "rows": [{ "set": { "id": 1, "text": "c" } }] });
    assert_eq!(cluster.http(&token).post("/v1/tables/app.notes/rows", &write).unwrap().0, 403);

    grant(&admin, json!({ "on": "app.notes", "rights": ["read"], "columns": ["id", "text"] }));
    assert!((0..3).all(|_| connection.read(ann, "app.notes").1 == json!({ "id": 1, "text": "a" })));
    grant(&admin, whole_table);

    let quota = |arguments: String| Finished::of(cluster.stele(ADMIN_TOKEN, &["auth", "quota"]).args(arguments.split(' '))).ok();
    for owner in ["principal ann", "table app.notes"] {
        assert_eq!(connection.statuses(ann, "app.notes"), [200; 3]);
        quota(format!("set {owner} --rate 1"));
        connection.wait_for_status(&token, 429);
        quota(format!("remove {owner}"));
    }

    assert_eq!(connection.statuses(ann, "app.notes"), [200; 3]);
    assert_eq!(admin.delete(&format!("/v1/auth/tokens/{id}")), 204);
    assert_eq!(connection.read(ann, "app.notes").0, 401);

    // An expiry and a change of the token file leave the catalog as it is.
    let [_, brief] = issue(&admin, "1s");
    connection.wait_for_status(&brief, 401);
    assert_eq!(connection.statuses(Some(ADMIN_TOKEN), "app.notes"), [200; 3]);
    std::fs::write(cluster.dir().join("admin-token"), "a".repeat(32)).unwrap();
    connection.wait_for_status(ADMIN_TOKEN, 401);
}
