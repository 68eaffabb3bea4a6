//! `stele certs create-secret` against a mock of the Kubernetes API.

use super::harness::{ANY, https, kubeconfig};
use crate::support::{Finished, Running, cpu, serve, stele, wait_for};
use axum::Json;
use axum::http::StatusCode;
use serde_json::{Value, json};
use std::sync::{Arc, OnceLock};

#[test]
fn the_secret_is_created_once_and_secures_a_server() {
    cpu::normal();
    let (dir, stored) = (tempfile::tempdir().unwrap(), Arc::new(OnceLock::<Value>::new()));
    let slot = stored.clone();
    let create = move |Json(secret): Json<Value>| async move {
        let conflict = json!({"status": "Failure", "code": 409, "reason": "AlreadyExists", "message": "secrets \"s\" already exists"});
        if slot.set(secret.clone()).is_ok() { (StatusCode::CREATED, Json(secret)) } else { (StatusCode::CONFLICT, Json(conflict)) }
    };
    let (api, _api) = serve(axum::Router::new().route("/api/v1/namespaces/data/secrets", axum::routing::post(create)));
    let config = kubeconfig(dir.path(), api);
    let run =
        |namespace| Finished::of(stele().args(["certs", "create-secret", "s", "--namespace", namespace, "--kubeconfig"]).arg(&config));
    assert_eq!(run("data").ok(), "the Secret 's' was created\n");
    assert_eq!(run("data").ok(), "the Secret 's' exists, and is unchanged\n");
    run("missing").fails_with(&["cannot create the Secret 's' in namespace 'missing'"]);

    let data = stored.get().unwrap()["stringData"].as_object().unwrap();
    assert!(!data.contains_key("ca.key"));
    for (key, text) in data {
        std::fs::write(dir.path().join(key), text.as_str().unwrap()).unwrap();
    }
    let mut up = stele();
    up.current_dir(&dir).args(["up", "--listen", ANY, "--admin-token-file=admin-token", "--metrics-token-file=metrics-token"]);
    let server = Running::start(up.args(["--tls-cert-file=server.crt", "--tls-key-file=server.key"]), &dir.path().join("up.log"));
    let http = https(&server.address, data["ca.crt"].as_str().unwrap(), data["admin-token"].as_str());
    assert_eq!(wait_for("a query", || http.try_sql("select 1 + 1 as two").ok()), [json!({"two": 2})]);
}
