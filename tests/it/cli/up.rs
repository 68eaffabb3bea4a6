//! The settings of `stele up`, and the variables that Kubernetes adds to a container.

use crate::support::{Finished, Http, Running, cpu, stele, wait_for};
use serde_json::json;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// What Kubernetes sets for Services called `stele`, `stele-master` and `stele-gateway`.
const SERVICE_LINKS: [(&str, &str); 8] = [
    ("STELE_PORT", "tcp://127.0.0.1:8080"),
    ("STELE_PORT_8080_TCP", "tcp://127.0.0.1:8080"),
    ("STELE_PORT_8080_TCP_ADDR", "127.0.0.1"),
    ("STELE_SERVICE_HOST", "127.0.0.1"),
    ("STELE_SERVICE_PORT", "8080"),
    ("STELE_MASTER_PORT", "tcp://127.0.0.1:7700"),
    ("STELE_MASTER_SERVICE_HOST", "127.0.0.1"),
    ("STELE_GATEWAY_SERVICE_PORT_HTTP", "8080"),
];

/// Configured by variables, as in a pod.
fn up(dir: &Path) -> Command {
    let mut command = stele();
    command.arg("up").env("STELE_LISTEN", "127.0.0.1:0").env("STELE_DATA_DIR", dir.join("data")).envs(SERVICE_LINKS);
    command
}

fn start(command: &mut Command, dir: &Path) -> (Running, Http) {
    let running = Running::start(command, &dir.join("up.log"));
    let http = Http::new(&format!("http://{}", running.address));
    wait_for("a first answer to SQL", || http.try_sql("select count(*) as n from system.runs").ok());
    (running, http)
}

#[test]
fn a_folder_keeps_the_store_and_the_wal_kind_of_its_first_start() {
    cpu::normal();
    let dir = tempfile::tempdir().unwrap();
    let (dir, store) = (dir.path(), dir.path().canonicalize().unwrap().join("elsewhere"));
    let file = dir.join("up.yaml");
    std::fs::write(&file, format!("store: {}\nlog: object\n", store.display())).unwrap();
    let (mut first, http) = start(up(dir).arg("--config").arg(&file), dir);
    assert_eq!(http.post("/v1/tables", &json!({"name": "raw.t", "key": [{"k": "int64"}], "columns": {"v": "string"}})).unwrap().0, 201);
    assert_eq!(http.ingest("raw.t", "{\"k\":1,\"v\":\"x\"}\n").unwrap().0, 200);
    first.kill();

    Finished::of(&mut up(dir)).fails_with(&["first used with", store.to_str().unwrap(), "--store"]);
    Finished::of(up(dir).env("STELE_STORE", &store).env("STELE_LOG_KIND", "disk")).fails_with(&["`log: object`"]);
    assert!(store.join("cluster/identity").exists() && !dir.join("data/bucket").exists());

    let (mut second, http) = start(up(dir).arg("--store").arg(&store), dir);
    wait_for("the row", || http.try_sql("select v from raw.t").ok().filter(|rows| rows.len() == 1));
    second.end();
}

#[test]
fn a_folder_without_a_binding_is_bound_to_its_own_store() {
    cpu::normal();
    let dir = tempfile::tempdir().unwrap();
    let (dir, store) = (dir.path(), dir.path().join("elsewhere"));
    start(&mut up(dir), dir).0.end();
    std::fs::remove_file(dir.join("data/store.json")).unwrap();

    Finished::of(up(dir).env("STELE_STORE", &store)).fails_with(&["was first used with the object store"]);
    start(up(dir).env("STELE_CONFIG", dir.join("gateway.yaml")), dir).0.end();
    assert!(!store.exists() && dir.join("data/store.json").exists());
}

#[test]
fn service_links_change_no_setting() {
    let roles: [&[&str]; 4] = [
        &["master", "--data-dir", "d", "--store", "s"],
        &["tabletserver", "--data-dir", "d", "--store", "s", "--masters", "a:1"],
        &["gateway", "--masters", "a:1"],
        &["up"],
    ];
    for role in roles {
        let plain = Finished::of(stele().args(["config", "show"]).args(role)).ok();
        assert_eq!(Finished::of(stele().args(["config", "show"]).args(role).envs(SERVICE_LINKS)).ok(), plain);
    }
    // A help text shows the value of each variable that its command reads.
    for role in ["updater", "controller"] {
        let plain = Finished::of(stele().args([role, "--help"])).ok();
        assert_eq!(Finished::of(stele().args([role, "--help"]).envs(SERVICE_LINKS)).ok(), plain);
    }
}

#[test]
fn a_lost_folder_is_restored_by_the_command_that_the_error_names() {
    cpu::normal();
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().canonicalize().unwrap();
    let (store, master) = (dir.join("elsewhere"), dir.join("data/master"));
    let up = || {
        let mut command = up(dir);
        command.args(["--log", "object", "--store"]).arg(&store);
        command
    };
    let (mut first, http) = start(&mut up(), dir);
    assert_eq!(http.post("/v1/tables", &json!({"name": "raw.t", "key": [{"k": "int64"}]})).unwrap().0, 201);
    assert_eq!(http.ingest("raw.t", r#"{"k": 1}"#).unwrap().0, 200);
    first.end();
    std::fs::remove_dir_all(dir.join("data")).unwrap();

    let restore = ["master", "restore", "--data-dir", master.to_str().unwrap(), "--store", store.to_str().unwrap()];
    Finished::of(&mut up()).fails_with(&[&format!("`stele {}`", restore.join(" "))]);
    Finished::of(stele().args(restore)).ok();
    let (_second, http) = start(&mut up(), dir);
    assert_eq!(wait_for("the table", || http.try_sql("select k from raw.t").ok()), [json!({"k": 1})]);
}

#[test]
fn a_mistyped_bucket_url_does_not_become_a_folder() {
    let dir = tempfile::tempdir().unwrap();
    Finished::of(up(dir.path()).current_dir(dir.path()).args(["--store", "s3:/bucket/x"])).fails_with(&["write s3://bucket/x"]);
    assert!(!dir.path().join("s3:").exists());
}

#[test]
fn masters_without_a_port_are_rejected() {
    Finished::of(stele().args(["gateway", "--listen", "127.0.0.1:0", "--masters", "127.0.0.1"])).fails_with(&["'127.0.0.1'", "host:port"]);
}

#[test]
fn the_data_folder_and_a_local_store_are_private() {
    let dir = tempfile::tempdir().unwrap();
    let (data, store) = (dir.path().join("data"), dir.path().join("store"));
    // As an earlier release left it.
    std::fs::create_dir(&data).unwrap();
    std::fs::set_permissions(&data, std::fs::Permissions::from_mode(0o755)).unwrap();
    let _running = start(up(dir.path()).env("STELE_STORE", &store), dir.path());
    for folder in [data.join("master"), data, store] {
        assert_eq!(std::fs::metadata(&folder).unwrap().permissions().mode() & 0o777, 0o700, "{}", folder.display());
    }
}
