//! A subject that is declared later reaches open writers, copies and the rows that are there.

use super::project::Project;
use crate::support::wait_for;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;

const ORDERS: &str = "name: raw.orders\nkey: [id: int64]\ncolumns: {user_id: string}\n";
/// Its rows have `user_id` as an undeclared attribute.
const EVENTS: &str = "name: raw.events\nkey: [id: int64]\n";
const USERS: &str = "name: raw.users\nkey: [user_id: string]\ncolumns: {plan: string}\n";
/// A project needs a definition.
const ONE: (&str, &str) = ("derived/one.yaml", "name: app.one\nsql: select 1 as n\n");
const SUBJECT: &str = "subject: {column: user_id}\n";
/// The expression hides the subject column from the inference.
const HISTORY: &str =
    "name: app.history\nstrategy: {scd2: {key: [who], check: all}}\nsql: select lower(user_id) as who, plan from raw.users\n";

fn ann_and_bob() -> [Value; 2] {
    [json!({ "id": 1, "user_id": "ann" }), json!({ "id": 2, "user_id": "bob" })]
}

fn wait_for_ids(project: &Project, table: &str, ids: &[u64]) {
    let expected: Vec<_> = ids.iter().map(|id| json!({ "id": id })).collect();
    let query = format!("select id from {table} order by id");
    wait_for(&format!("the rows {ids:?} in {table}"), || project.http.try_sql(&query).ok().filter(|rows| *rows == expected));
}

/// An ingest whose body is still open.
struct Upload(TcpStream);

impl Upload {
    /// Returns once the server has asked for the body, and so has resolved the table.
    fn begin(project: &Project, table: &str) -> Self {
        let mut stream = TcpStream::connect(project.address()).unwrap();
        let headers = "host: localhost\r\nconnection: close\r\nexpect: 100-continue\r\ntransfer-encoding: chunked";
        write!(stream, "POST /v1/tables/{table}/ingest?format=ndjson HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
        stream.read_exact(&mut [0; "HTTP/1.1 100 Continue\r\n\r\n".len()]).unwrap();
        Self(stream)
    }

    fn finish(mut self, rows: &[Value]) -> String {
        let (lines, mut answer) = (rows.iter().map(|row| row.to_string() + "\n").collect::<String>(), String::new());
        write!(self.0, "{:x}\r\n{lines}\r\n0\r\n\r\n", lines.len()).unwrap();
        self.0.read_to_string(&mut answer).unwrap();
        answer
    }
}

#[test]
fn open_uploads_and_earlier_clones_follow_a_later_subject() {
    let project = Project::deploy(&[], &[("sources/orders.yaml", ORDERS), ("sources/events.yaml", EVENTS), ONE]);
    for table in ["raw.orders", "raw.events"] {
        project.ingest(table, ann_and_bob());
    }
    project.run("admin clone raw.orders raw.copy").ok();
    let uploads = ["raw.orders", "raw.events", "raw.copy"].map(|table| (table, Upload::begin(&project, table)));

    project.write("sources/orders.yaml", &format!("{ORDERS}{SUBJECT}"));
    project.apply("sources/events.yaml", &format!("{EVENTS}columns: {{user_id: string}}\n{SUBJECT}"));
    project.run("privacy erase ann --no-wait").ok();
    for (table, upload) in uploads {
        let answer = upload.finish(&[json!({ "id": 3, "user_id": "bob" }), json!({ "id": 4, "user_id": "ann" })]);
        assert!(answer.contains("was erased"), "{table}: {answer}");
        wait_for_ids(&project, table, &[2, 3]);
    }
}

#[test]
fn a_declaration_and_the_restore_of_a_dropped_table_apply_the_ledger() {
    let users = format!("{USERS}{SUBJECT}");
    let project = Project::deploy(&[], &[("sources/orders.yaml", ORDERS), ("sources/users.yaml", &users), ONE]);
    project.ingest("raw.orders", ann_and_bob());
    let backup = format!("file://{}", project.path("backup").display());
    project.run(&format!("admin backup raw.orders {backup}")).ok();
    project.run("admin clone raw.orders raw.copy").ok();
    project.run("privacy erase ann --no-wait").ok();
    project.erasure_when(1, |erasure| erasure["state"] == "purging" || erasure["state"] == "done");

    project.write("sources/orders.yaml", &format!("{ORDERS}{SUBJECT}"));
    let plan = project.run("derived plan");
    assert!(format!("{}{}", plan.out, plan.err).contains("is an erased user"));
    project.run("derived apply --yes").ok();
    for table in ["raw.orders", "raw.copy"] {
        wait_for_ids(&project, table, &[2]);
    }

    project.run("table delete raw.orders").ok();
    project.run(&format!("admin restore {backup} raw.orders")).ok();
    assert_eq!(project.http.sql("select id from raw.orders"), [json!({ "id": 2 })]);
}

#[test]
fn copies_find_a_subject_whose_column_was_renamed() {
    let project = Project::deploy(&[], &[ONE]);
    let ddl = |sql: &str| assert_eq!(project.http.post("/v1/sql", &json!({"query": sql, "write": true})).unwrap().0, 200, "{sql}");
    let [backup, repository] = ["backup", "repository"].map(|name| format!("file://{}", project.path(name).display()));
    ddl("create table t (id int not null, user_id text, who text)");
    project.ingest("public.t", ann_and_bob());
    project.run(&format!("admin backup public.t {backup}")).ok();
    project.run(&format!("admin backup create {repository}")).ok();
    project.run("admin clone public.t public.cloned").ok();
    // In the copies, the subject column's new name belongs to another column.
    ddl("alter table t rename who to seller");
    ddl("alter table t rename user_id to who");
    ddl("alter table t add primary key (id)");
    ddl("alter table t rename to u");
    ddl("alter table u set (subject = '{column: who}')");
    project.run("privacy erase ann --no-wait").ok();
    wait_for_ids(&project, "public.cloned", &[2]);

    let restore = |source: &str, name: &str| {
        project.run(&format!("admin restore {source} {name}")).ok();
        assert_eq!(project.http.sql(&format!("select id from {name}")), [json!({ "id": 2 })], "{name}");
    };
    restore(&backup, "public.restored");
    restore(&format!("--table public.t {repository}"), "public.selected");
    ddl("drop table u");
    restore(&backup, "public.orphan");
}

fn project_with_history(declaration: &str) -> Project {
    let (users, history) = (format!("{USERS}{SUBJECT}"), format!("{HISTORY}{declaration}"));
    let project = Project::deploy(&[], &[("sources/users.yaml", &users), ("derived/history.yaml", &history)]);
    for plan in ["free", "paid"] {
        project.ingest("raw.users", ["bob", "zoe"].map(|user| json!({ "user_id": user, "plan": plan })));
        project.fresh();
    }
    project
}

fn people_in_history(project: &Project) -> Vec<Value> {
    project.http.sql("select who, count(*) as versions from app.history group by 1 order by 1")
}

#[test]
fn an_erasure_does_not_wait_for_a_schedule() {
    let users = format!("{USERS}{SUBJECT}");
    let count = "name: app.people\nschedule: 0 0 0 1 1 * 2099\nsql: select count(*) as n from raw.users\n";
    let project = Project::deploy(&[], &[("sources/users.yaml", &users), ONE]);
    project.ingest("raw.users", ["bob", "zoe"].map(|user| json!({ "user_id": user })));
    project.write("derived/people.yaml", count);
    project.run("derived apply").ok();
    project.fresh();
    assert_eq!(project.http.sql("select n from app.people"), [json!({ "n": 2 })]);
    project.ingest("raw.users", [json!({ "user_id": "ann" }), json!({ "user_id": "cy" })]);
    wait_for("the schedule", || project.run("derived status app.people").ok().contains("its schedule starts it").then_some(()));
    project.run("privacy erase zoe --no-wait").ok();
    project.erasure_when(1, |erasure| erasure["state"] == "purging" || erasure["state"] == "done");
    assert_eq!(project.http.sql("select n from app.people"), [json!({ "n": 3 })]);
}

#[test]
fn an_erasure_reaches_a_history_with_a_declared_subject_and_the_statistics() {
    let project = project_with_history("subject: {column: who}\n");
    // One row in 100 is too small a change to replace a sample.
    project.ingest("raw.users", (0..100).map(|n| json!({ "user_id": format!("a{n}") })));
    let statistics = || project.rows("select max_value from system.statistics where table_name = 'raw.users'").concat();
    wait_for("a sample", || statistics().contains("zoe").then_some(()));
    project.run("privacy erase zoe --no-wait").ok();
    project.erasure_when(1, |erasure| erasure["state"] == "purging" || erasure["state"] == "done");
    assert_eq!(people_in_history(&project).last(), Some(&json!({ "who": "bob", "versions": 2 })));
    assert!(!statistics().contains("zoe"));
    project.run("derived verify app.history").ok();

    for (definition, error) in [
        (format!("{HISTORY}subject: {{column: whom}}\n"), "the SQL has no column 'whom'"),
        (format!("{HISTORY}subject: {{column: who, kind: A}}\n"), "lower-case letters"),
        (HISTORY.replace("lower(user_id)", "user_id") + "subject: {column: plan}\n", "one subject column"),
    ] {
        project.write("derived/history.yaml", &definition);
        project.run("derived validate").fails_with(&[error]);
    }
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_history_loses_earlier_subjects_when_it_declares_its_own() {
    let project = project_with_history("");
    let listed = |id: u64| {
        let receipt = project.erasure_when(id, |erasure| erasure["state"] == "done");
        assert!(receipt["remains"].as_array().unwrap().iter().any(|place| place["kind"] == "master"), "{receipt}");
        receipt["remains"].as_array().unwrap().iter().find(|place| place["name"] == "app.history").unwrap()["detail"].to_string()
    };
    project.run("privacy erase zoe --no-wait").ok();
    assert!(listed(1).contains("no subject column"));
    assert_eq!(people_in_history(&project).len(), 2);

    project.apply("derived/history.yaml", &format!("{HISTORY}subject: {{column: who}}\n"));
    wait_for("a second erasure", || project.http.try_get("/v1/privacy/erasures/2").ok().filter(|(status, _)| *status == 200));
    assert!(listed(2).contains("rows were deleted by who"));
    assert_eq!(people_in_history(&project), [json!({ "who": "bob", "versions": 2 })]);
}
