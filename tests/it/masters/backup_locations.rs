//! Validation of backup locations.

use crate::support::{Cluster, Finished};
use serde_json::json;
use std::path::Path;

#[test]
fn a_backup_needs_an_empty_location_outside_the_cluster_and_failures_create_nothing() {
    let cluster = Cluster::three();
    let (http, root) = (cluster.http(), cluster.dir());
    assert_eq!(http.post("/v1/tables", &json!({"name": "raw.t", "key": [{"k": "int64"}]})).unwrap().0, 201);
    assert_eq!(http.ingest("raw.t", "{\"k\": 1}\n").unwrap().0, 200);
    let outside = tempfile::tempdir().unwrap();
    let outside = outside.path();
    std::os::unix::fs::symlink(root.join("bucket"), outside.join("link")).unwrap();
    let url = |path: &Path| format!("file://{}", path.display());
    let backup = |table, path: &Path| Finished::of(&mut cluster.stele(&["admin", "backup", table, &url(path)]));
    let restore = |path: &Path| Finished::of(&mut cluster.stele(&["admin", "restore", &url(path), "raw.restored"]));

    for path in [root.join("bucket/tablets/1/manifest"), outside.join("link/new"), outside.join("missing/../link"), root.clone()] {
        backup("raw.t", &path).fails_with(&["overlaps the object store"]);
    }
    backup("raw.t", &root.join("master/new")).fails_with(&["data folder of a master"]);
    backup("raw.t", &root.join("server/new")).fails_with(&["data folder of a tablet server"]);
    backup("raw.t", outside).fails_with(&["is not empty", "'link'"]);
    backup("raw.missing", &outside.join("missing/a")).fails_with(&["does not exist"]);
    restore(&outside.join("missing/b")).fails_with(&["no finished backup"]);
    assert!(!outside.join("missing").exists() && !root.join("bucket/new").exists());

    backup("raw.t", &outside.join("new/backup")).ok();
    restore(&outside.join("new/backup")).ok();
    assert_eq!(http.number("select count(*) as n from raw.restored"), 1);
}
