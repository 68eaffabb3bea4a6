//! An erasure removes one subject from all tables and files, and nothing of other subjects.

use super::files;
use super::project::Project;
use crate::support::wait_for;
use serde_json::{Value, json};
use std::path::PathBuf;

/// The erased subject, and a value that only its rows have.
const SUBJECT: &str = "Zq7xK2mWv9Lp4RtY";
const SECRET: &str = "Hs8dNb3JcF6gUe1A";
/// Key compression can omit the first bytes of a marker, and hidden state stores text in blocks of 8 bytes.
const MARKERS: [&str; 2] = [SUBJECT.split_at(8).1, SECRET.split_at(8).1];

const EVENTS: &str = "name: raw.events
key: [user_id: string, at: timestamp]
columns: {note: string}
time_column: at
append_only: true
subject: {column: user_id}
indexes: [note]
";
const ORDERS: &str = "name: raw.orders\nkey: [id: int64]\ncolumns: {user_id: string, note: string}\n";
const CLICKS: &str = "name: raw.clicks\nkey: [user_id: string, at: timestamp]\ncolumns: {note: string}\ntime_column: at\nsubject: {column: user_id}\nindexes: [note]\n";
const NOTES: &str = "name: app.notes\nindexes: [note]\nsql: select user_id, max(note) as note from raw.events group by 1\n";
const FROZEN: &str = "name: app.frozen
strategy: {merge: {key: [user_id], columns: {day: max, note: max}}}
window: {every: day}
time_column: day
sql: select user_id, at::date as day, max(note) as note from raw.clicks group by 1, 2
";
const DAYS: &str = "name: app.days
window: {every: day}
time_column: day
key: {partition: [day], unique: [day]}
sql: select at::date as day, count(*) as events, min(note) as note from raw.events group by 1
";
/// It shows no row, but its state has groups, distinct values and extremes of the subject.
const BUSY: &str = "name: app.busy
refresh: incremental
sql: select user_id, count(*) as n, count(distinct note) as notes, max(note) as note from raw.events group by 1 having count(*) > 9
";
const FILES: [(&str, &str); 10] = [
    ("sources/events.yaml", EVENTS),
    ("sources/orders.yaml", ORDERS),
    ("sources/clicks.yaml", CLICKS),
    ("sources/users.yaml", "name: raw.users\nkey: [user_id: string]\ncolumns: {note: string}\nsubject: {column: user_id}\n"),
    ("derived/notes.yaml", NOTES),
    ("derived/frozen.yaml", FROZEN),
    ("derived/days.yaml", DAYS),
    (
        "derived/log.yaml",
        "name: app.log\nstrategy: append\nkey: {partition: [user_id], cluster: [at]}\nsql: select user_id, at, note from raw.events\n",
    ),
    (
        "derived/history.yaml",
        "name: app.history\nstrategy: {scd2: {key: [user_id], check: all}}\nsql: select user_id, note from raw.users\n",
    ),
    ("derived/busy.yaml", BUSY),
];
const TABLES: [&str; 8] = ["raw.events", "raw.orders", "raw.users", "raw.copy", "app.notes", "app.frozen", "app.log", "app.history"];

fn note(user: &str) -> &'static str {
    if user == SUBJECT { SECRET } else { "other" }
}

fn events<'a>(users: &'a [&str], day: &'a str) -> impl Iterator<Item = Value> + 'a {
    users.iter().map(move |user| json!({ "user_id": user, "at": format!("{day}T12:00:00Z"), "note": note(user) }))
}

/// The subject is in every kind of table, in a clone, a snapshot, two backups and an undo table, in SSTables and in memtables.
fn populated(options: &'static [&'static str], users: &[&str]) -> Project {
    let project = Project::deploy(options, &FILES);
    for table in ["raw.events", "raw.clicks"] {
        project.ingest(table, events(users, "2026-01-01").chain(events(users, "2026-02-01")));
    }
    project.ingest("raw.users", users.iter().map(|user| json!({ "user_id": user, "note": note(user) })));
    project.ingest("raw.orders", users.iter().zip(0..).map(|(user, id)| json!({ "id": id, "user_id": user, "note": note(user) })));
    project.fresh();
    project.run("admin clone raw.events raw.copy").ok();
    project.run("admin snapshot create raw.users --name old --expires 7d").ok();
    for table in ["events", "orders"] {
        project.run(&format!("admin backup raw.{table} {}", backup(&project, table))).ok();
    }
    // The backup of the orders is older than this declaration.
    project.write("sources/orders.yaml", &format!("{ORDERS}subject: {{column: user_id}}\n"));
    project.write("sources/clicks.yaml", &format!("{CLICKS}families: {{data: {{gc: {{max_age_seconds: 864000}}}}}}\n"));
    project.ingest("raw.events", events(users, "2026-02-02"));
    project.apply("derived/notes.yaml", &format!("{NOTES}key: {{partition: [user_id], unique: [user_id]}}\n"));
    wait_for("an undo table", || project.run("table list").ok().contains("__undo").then_some(()));
    project
}

fn backup(project: &Project, name: &str) -> String {
    format!("file://{}", project.path("backups").join(name).display())
}

/// The rows of all tables that satisfy a condition.
fn contents(project: &Project, condition: &str) -> Vec<Vec<String>> {
    TABLES.iter().map(|table| project.rows(&format!("select * from {table} where {condition}"))).collect()
}

/// Restores the backups and the snapshot. No moment passes at which the new tables show the subject.
fn assert_restores_lack_the_subject(project: &Project, other_users: u64) {
    for (source, table) in [("raw.users@old".into(), "raw.c"), (backup(project, "events"), "raw.a"), (backup(project, "orders"), "raw.b")] {
        project.run(&format!("admin restore {source} {table} --no-wait")).ok();
        let query = format!("select count(distinct user_id) as users, min(note) as note from {table}");
        let first_seen = wait_for("the restored table", || project.http.try_sql(&query).ok());
        assert_eq!(first_seen, [json!({ "users": other_users, "note": "other" })], "{source}");
    }
}

#[test]
fn an_erasure_deletes_one_subject_and_applies_to_late_rows_and_restores() {
    let (longer, with_zero, lower) = (format!("{SUBJECT}x"), format!("{SUBJECT}\0"), SUBJECT.to_lowercase());
    let project = populated(&[], &[SUBJECT, &SUBJECT[..15], &longer, &with_zero, &lower]);
    project.apply("sources/shops.yaml", "name: raw.shops\nkey: [id: string]\nsubject: {column: id, kind: shop}\n");
    project.ingest("raw.shops", [json!({ "id": SUBJECT })]);
    let others = contents(&project, &format!("user_id <> '{SUBJECT}'"));
    assert!(contents(&project, &format!("user_id = '{SUBJECT}'")).iter().all(|rows| !rows.is_empty()));

    project.run(&format!("privacy erase {SUBJECT}")).fails_with(&["give one of shop, user"]);
    for subjects in [json!([]), json!([""]), json!(vec!["a"; 1001])] {
        assert_eq!(project.http.post("/v1/privacy/erasures", &json!({ "subjects": subjects, "kind": "user" })).unwrap().0, 400);
    }
    for _ in 0..2 {
        assert!(project.run(&format!("privacy erase {SUBJECT} --kind user --no-wait")).ok().starts_with("erasure 1 of 1 subject"));
    }
    let late: Vec<String> = events(&[SUBJECT], "2026-02-03").map(|row| row.to_string()).collect();
    let (_, answer) = project.http.ingest("raw.events", &late[0]).unwrap();
    assert!(answer.to_string().contains("was erased"), "{answer}");
    assert_restores_lack_the_subject(&project, 4);

    let erasure = project.erasure_when(1, |erasure| erasure["state"] == "purging" || erasure["state"] == "done");
    assert_eq!(contents(&project, "true"), others);
    assert_eq!(project.rows("select distinct events, note from app.days"), [json!({ "events": 4, "note": "other" }).to_string()]);
    assert_eq!(project.http.number("select count(*) from raw.shops"), 1, "a shop is another subject");
    assert!(!project.run("table list").ok().contains("__undo"), "{erasure}");
    for table in ["app.frozen", "app.log", "app.history"] {
        project.run(&format!("derived verify {table}")).ok();
    }

    project.write("late.csv", &format!("id,user_id,note\n100,{SUBJECT},a\n101,new,b\n"));
    project.run("ingest raw.orders late.csv").fails_with(&["was erased"]);
    assert_eq!(project.rows("select user_id from raw.orders where id >= 100"), [json!({ "user_id": "new" }).to_string()]);
}

#[test]
fn an_erasure_retracts_the_subject_from_hidden_state_or_deletes_that_state() {
    let buyers = "name: app.buyers\nrefresh: incremental\nsubject: {column: who}\n\
                  sql: select user_id as who, count(*) as n from raw.orders group by 1\n";
    let project = Project::deploy(&[], &[FILES[0], FILES[1], FILES[9], ("derived/buyers.yaml", buyers)]);
    let last_run = |table: &str| {
        let query = format!("select reason, path, state_bytes from system.runs where table_name = 'app.{table}' order by run desc limit 1");
        project.http.sql(&query).pop().unwrap_or_default()
    };
    let run_when = |table: &str, test: &dyn Fn(&Value) -> bool| wait_for("the run log", || Some(last_run(table)).filter(test));
    project.ingest("raw.events", events(&["ann"], "2026-01-01"));
    project.ingest("raw.orders", [json!({ "id": 1, "user_id": SUBJECT }), json!({ "id": 2, "user_id": "ann" })]);
    let without = run_when("busy", &|run| run["state_bytes"].as_u64() > Some(0))["state_bytes"].clone();
    project.ingest("raw.events", events(&[SUBJECT], "2026-01-01"));
    run_when("busy", &|run| run["state_bytes"].as_u64() > without.as_u64());
    project.fresh();

    project.run(&format!("privacy erase {SUBJECT} --no-wait")).ok();
    project.erasure_when(1, |erasure| erasure["state"] == "purging" || erasure["state"] == "done");
    let retracted = run_when("busy", &|run| run["state_bytes"] == without);
    assert!(retracted["path"].as_str().unwrap().starts_with("delta"), "{retracted}");
    assert_eq!(run_when("buyers", &|run| run["reason"] == "erasure")["state_bytes"], 0);
    assert_eq!(project.rows("select who from app.buyers"), [json!({ "who": "ann" }).to_string()]);
    project.run("derived verify app.buyers").ok();
}

#[test]
fn only_a_copy_of_a_subject_column_decides_whose_row_it_is() {
    let cases = [
        ("select user_id as who, count(*) as n from raw.events group by 1", json!("who")),
        ("select user_id as who from raw.events union all select user_id from raw.clicks", json!("who")),
        ("select user_id as who from raw.events union all select note from raw.clicks", Value::Null),
        ("select lower(user_id) as who from raw.events", Value::Null),
        ("select note, max(user_id) as who from raw.events group by 1", Value::Null),
        ("select o.id, e.user_id as who from raw.orders o left join raw.events e on e.note = o.note", Value::Null),
        ("select c.user_id as friend, e.user_id as who from raw.events e left join raw.clicks c on c.note = e.note", json!("who")),
    ];
    let project = Project::deploy(&[], &FILES[..5]);
    for (n, (sql, _)) in cases.iter().enumerate() {
        project.write(&format!("derived/t{n}.yaml"), &format!("name: app.t{n}\nsql: {sql}\n"));
    }
    project.run("derived apply --yes").ok();
    for (n, (sql, column)) in cases.iter().enumerate() {
        assert_eq!(project.http.get(&format!("/v1/tables/app.t{n}"))["spec"]["subject"]["column"], *column, "{sql}");
    }
}

/// The files of the cluster, and its process log, that contain a marker. The backups are left out.
fn marked_files(project: &Project) -> Vec<PathBuf> {
    files::containing(&project.path(""), &MARKERS).into_iter().filter(|file| !file.starts_with(project.path("backups"))).collect()
}

/// The manifests of all snapshots, and the SSTables that they list.
fn snapshot_files(project: &Project) -> Vec<PathBuf> {
    let mut found = files::containing(&project.path("data/bucket/snapshots"), &[""]);
    for manifest in found.clone() {
        let (_, manifest) = storage::inspect::manifest(&std::fs::read(manifest).unwrap()).unwrap();
        let paths = manifest.sstables.iter().map(|sstable| storage::format::names::sstable(&sstable.name));
        found.extend(paths.map(|path| project.path(&format!("data/bucket/{path}"))));
    }
    found
}

fn assert_purged_after_a_kill(options: &'static [&'static str], kill_when: fn(&Value) -> bool) {
    let mut project = populated(options, &[SUBJECT, "ann", "bob"]);
    let others = contents(&project, &format!("user_id <> '{SUBJECT}'"));
    let before = format!("{:?}", marked_files(&project));
    for place in ["/sst/", "/manifest/", "/log/", "foyer"] {
        assert!(before.contains(place), "the search finds nothing in {place}: {before}");
    }

    project.run(&format!("privacy erase {SUBJECT} --no-wait")).ok();
    assert_ne!(project.erasure_when(1, kill_when)["state"], "done");
    project.kill_and_restart();
    let receipt = project.erasure_when(1, |erasure| erasure["state"] == "done");

    let pinned = snapshot_files(&project);
    let unlisted: Vec<_> = marked_files(&project).into_iter().filter(|file| !pinned.contains(file)).collect();
    assert!(unlisted.is_empty(), "{unlisted:#?}\n{receipt:#}");
    let listed = |kind: &str| -> Vec<&str> {
        let entries = receipt["remains"].as_array().unwrap().iter().filter(|entry| entry["kind"] == kind);
        entries.map(|entry| entry["name"].as_str().unwrap()).collect()
    };
    assert_eq!(listed("snapshot"), ["raw.users@old"]);
    assert_eq!(listed("backup"), ["raw.events", "raw.orders"]);
    assert_eq!(listed("derived_rows"), ["app.frozen", "app.history", "app.log"]);
    assert!(listed("file").is_empty() && listed("server").is_empty(), "{receipt:#}");
    println!("{}", project.run("privacy receipt 1").ok());

    project.kill_and_restart();
    assert_eq!(contents(&project, "true"), others);
    assert_restores_lack_the_subject(&project, 2);
    project.run("admin snapshot drop raw.users@old").ok();
    wait_for("the deletion of the snapshot's files", || pinned.iter().all(|file| !file.exists()).then_some(()));
}

#[test]
fn no_file_has_the_marker_after_a_kill_during_the_purge() {
    assert_purged_after_a_kill(&["--disk-cache-bytes", "67108864"], |erasure| erasure["state"] == "purging");
}

#[test]
#[ignore = "long: run by .ci/long"]
fn no_file_has_the_marker_after_a_kill_during_the_deletes_with_an_object_wal() {
    assert_purged_after_a_kill(&["--disk-cache-bytes", "67108864", "--log", "object"], |erasure| erasure["started"] == true);
}

const MESSAGES: &str = "name: raw.messages\nkey: [id: int64]\ncolumns: {sender: string, receiver: string}\nsubject: {column: sender}\n";
const SENDERS: &str = "name: app.senders\nstrategy: {scd2: {key: [id], check: all}}\nsql: select id, sender from raw.messages\n";

#[test]
fn a_restore_uses_the_corrected_subject_column() {
    let wrong = MESSAGES.replace("column: sender", "column: receiver");
    let devices = "name: raw.devices\nkey: [owner: uuid]\nsubject: {column: owner}\n";
    let count = "name: app.devices\nsql: select count(*) as n from raw.devices\n";
    let project = Project::deploy(&[], &[("sources/messages.yaml", &wrong), ("sources/devices.yaml", devices), ("derived/n.yaml", count)]);
    project.ingest(
        "raw.messages",
        [json!({ "id": 1, "sender": "ann", "receiver": "bob" }), json!({ "id": 2, "sender": "bob", "receiver": "ann" })],
    );
    project.run("admin snapshot create raw.messages --name old --expires 7d").ok();
    project.apply("sources/messages.yaml", MESSAGES);
    project.run("privacy erase 123E4567-E89B-12D3-A456-426614174000 --no-wait").fails_with(&["would miss the uuid columns"]);
    project.run("privacy erase ann --no-wait").ok();
    for (column, is_accepted) in [("sender", false), ("receiver", true)] {
        let modify = json!({ "key": { "id": 3 }, "append": { column: "ann" } });
        let (status, answer) = project.http.post("/v1/tables/raw.messages/row/modify", &modify).unwrap();
        assert_eq!(status == 200, is_accepted, "{answer}");
    }
    project.run("admin restore raw.messages@old raw.restored --no-wait").ok();
    assert_eq!(wait_for("the restored table", || project.http.try_sql("select id from raw.restored").ok()), [json!({ "id": 2 })]);
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_receipt_lists_history_that_an_environment_has_inherited() {
    let shops = "name: raw.shops\nkey: [id: int64]\ncolumns: {sender: string}\nsubject: {column: sender, kind: shop}\n";
    let project = Project::deploy(&[], &[("sources/messages.yaml", MESSAGES), ("sources/shops.yaml", shops), ("derived/s.yaml", SENDERS)]);
    project.ingest("raw.messages", [json!({ "id": 1, "sender": "ann" })]);
    project.fresh();
    project.write("derived/s.yaml", &SENDERS.replace("raw.messages", "raw.shops"));
    project.run("derived apply --env dev --yes").ok();
    project.run("privacy erase ann --kind user").ok();
    let receipt = project.http.get("/v1/privacy/erasures/1");
    let entry = receipt["remains"].as_array().unwrap().iter().find(|entry| entry["name"] == "app__dev.senders");
    assert!(entry.is_some_and(|entry| entry["detail"].as_str().unwrap().contains("no subject column of this kind")), "{receipt}");
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_receipt_lists_the_split_points_of_tablets_that_are_merged_after_the_purge() {
    let users = "name: raw.users\nkey: [user_id: string]\nsubject: {column: user_id}\nhistory: 1d\n";
    let count = "name: app.count\nsql: select count(*) as users from raw.users\n";
    let project = Project::deploy(&[], &[("sources/users.yaml", users), ("derived/count.yaml", count)]);
    let tablets = || project.http.get("/v1/admin/tablets?table=raw.users")["tablets"].clone();
    project.ingest("raw.users", ["A", SUBJECT].map(|user| json!({ "user_id": user })));
    project.run(&format!("admin split {} --at [\"{SUBJECT}\"]", tablets()[0]["id"])).ok();
    let lists_bounds = |id| {
        let receipt = project.erasure_when(id, |erasure| erasure["state"] == "done");
        receipt["remains"].as_array().unwrap().iter().any(|place| place["kind"] == "tablet_bounds")
    };
    let erase = format!("privacy erase {SUBJECT} --no-wait");
    project.run(&erase).ok();
    project.erasure_when(1, |erasure| erasure["tables"][0]["purged"] == true);
    project.run(&format!("admin merge {} {}", tablets()[0]["id"], tablets()[1]["id"])).ok();
    assert_ne!(project.http.get("/v1/privacy/erasures/1")["state"], "done", "the merge came too late");
    assert!(lists_bounds(1));

    project.run(&erase).ok();
    assert!(!lists_bounds(2));
    // The receipt lists the master's files, which keep earlier split points.
    assert_eq!(files::containing(&project.path("data/bucket/tablets"), &MARKERS), [] as [PathBuf; 0]);
}
