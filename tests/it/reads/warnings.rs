//! Changes and definitions that hide or keep rows unexpectedly come with a warning.

use crate::support::{Cluster, Finished};
use std::fs;

/// Standard output and standard error of a command that must succeed, run in the cluster's folder.
fn output(cluster: &Cluster, arguments: &[&str]) -> String {
    let finished = Finished::of(cluster.stele(arguments).current_dir(cluster.dir()));
    let errors = finished.err.clone();
    finished.ok() + &errors
}

fn write(cluster: &Cluster, path: &str, text: &str) {
    let path = cluster.dir().join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

#[test]
fn declaring_a_column_warns_of_hidden_attributes() {
    let (cluster, source) = (Cluster::up(), "project/sources/users.yaml");
    let declare = |columns: &str| write(&cluster, source, &format!("name: raw.users\nkey: [id: int64]\ncolumns: {{{columns}}}\n"));
    write(&cluster, "project/derived/ids.yaml", "name: app.ids\nkey: {partition: [id]}\nsql: select id from raw.users\n");
    declare("age: int64");
    assert!(!output(&cluster, &["derived", "apply", "project"]).contains("warning"));
    assert_eq!(cluster.http().ingest("raw.users", r#"{"id":1,"plan":"pro"}"#).unwrap().0, 200);

    declare("age: int64, plan: string");
    let said = output(&cluster, &["table", "change", source]);
    assert!(said.contains("warning") && said.contains("attrs->>'plan'"), "{said}");
    assert_eq!(cluster.http().sql("select coalesce(plan, attrs->>'plan') as plan from raw.users")[0]["plan"], "pro");

    declare("age: int64, plan: string, city: string");
    let planned = Finished::of(cluster.stele(&["derived", "plan", "project"]).current_dir(cluster.dir())).out;
    for said in [planned, output(&cluster, &["derived", "apply", "project"])] {
        assert!(said.contains("attrs->>'city'") && !said.contains("attrs->>'plan'"), "{said}");
    }
}

#[test]
fn a_table_that_would_keep_expired_rows_warns() {
    let cluster = Cluster::up();
    let source = "name: raw.sessions\nkey: [id: string]\ncolumns: {n: int64}\nfamilies: {data: {gc: {max_age_seconds: 600}}}\n";
    write(&cluster, "project/sources/sessions.yaml", source);
    write(&cluster, "project/derived/open.yaml", "name: app.open\nsql: select id, n from raw.sessions\n");
    assert!(!output(&cluster, &["derived", "validate", "project"]).contains("warning"));
    write(&cluster, "project/sources/hits.yaml", "name: raw.hits\nkey: [id: string, at: timestamp]\ntime_column: at\n");
    let by_day = "name: app.open\nwindow: {every: day}\ntime_column: at\nsql: select at, n from raw.hits join raw.sessions using (id)\n";
    write(&cluster, "project/derived/open.yaml", by_day);
    for command in ["validate", "apply"] {
        let said = output(&cluster, &["derived", command, "project"]);
        assert!(said.contains("warning: rows of raw.sessions expire (`max_age_seconds: 600`)"), "{said}");
    }
}
