//! Secondary indexes through the command line, the REST API and projects.

use super::{EVENTS, Project, TOTALS};
use crate::support::{Finished, Role, stele, wait_for};
use serde_json::{Value, json};

const PAID: &str = "name: app.paid
refresh: incremental
sql: select o.id, c.region from raw.orders o join raw.customers c on o.customer = c.id
";

impl Project {
    fn deploy(&self, options: &[&str]) -> String {
        let applied = self.derived(&[&["apply", "--yes"], options].concat()).ok();
        self.fresh();
        applied
    }

    /// Waits until the indexes of the cluster are these, as `table index`, and all are up to date.
    #[track_caller]
    fn wait_for_indexes(&self, expected: &[&str]) -> Vec<Value> {
        let query = "select table_name || ' ' || index_name as name, up_to_date, used_by, entries, built_at from system.indexes order by 1";
        let is_expected = |rows: &Vec<Value>| {
            rows.iter().map(|row| row["name"].as_str().unwrap()).eq(expected.iter().copied())
                && rows.iter().all(|row| row["up_to_date"] == true)
        };
        wait_for(&format!("the indexes {expected:?}"), || Some(self.cluster.http().sql(query)).filter(is_expected))
    }

    /// What programs that know nothing of indexes read.
    fn listings(&self) -> Vec<u64> {
        let http = self.cluster.http();
        let lists = [("/v1/tables", "tables"), ("/v1/derived", "tables"), ("/v1/admin/tablets", "tablets"), ("/v1/cluster", "tablets")];
        let queries = ["system.tables", "system.columns", "system.runs where table_name like 'system%'", "information_schema.tables"];
        let lengths = lists.map(|(path, list)| http.get(path)[list].as_array().unwrap().len() as u64);
        lengths.into_iter().chain(queries.map(|from| http.number(&format!("select count(*) from {from}")))).collect()
    }
}

#[test]
fn a_raw_table_gains_and_loses_an_index_by_command() {
    let project = Project::served();
    let (listings, run) = (project.listings(), |line: &str| project.run(&line.split(' ').collect::<Vec<_>>()));
    for _ in 0..2 {
        assert_eq!(run("table index add raw.events cents --wait").ok(), "index by_cents of raw.events is ready\n");
    }
    assert_eq!(project.wait_for_indexes(&["raw.events by_cents"])[0]["entries"], 300);
    assert!(run("table index list raw.events").ok().contains("by_cents"));
    assert_eq!(project.listings(), listings);
    run("table index add raw.events at --name by_cents").fails_with(&["has the index 'by_cents' on (cents)"]);
    run("table index add raw.events price").fails_with(&["'price' is neither a key part nor a declared column"]);
    run("table index add app.totals events").fails_with(&["made by a definition"]);
    run("table index drop raw.events other").fails_with(&["no index 'other'"]);

    let built = project.wait_for_indexes(&["raw.events by_cents"]);
    run("table index rebuild raw.events by_cents --wait").ok();
    assert_ne!(project.wait_for_indexes(&["raw.events by_cents"])[0]["built_at"], built[0]["built_at"]);

    run("admin clone raw.events raw.copy").ok();
    project.wait_for_indexes(&["raw.copy by_cents", "raw.events by_cents"]);
    run("table index drop raw.events by_cents").ok();
    run("table delete raw.copy").ok();
    project.wait_for_indexes(&[]);
    run("admin undrop raw.copy").ok();
    assert_eq!(project.wait_for_indexes(&["raw.copy by_cents"])[0]["entries"], 300);
    assert_eq!(project.cluster.http().number("select count(*) from raw.copy where cents = 7"), 1);
}

#[test]
fn declared_indexes_follow_applies_environments_renames_and_rollbacks() {
    let project = Project::served();
    project.write("derived/totals.yaml", &format!("{TOTALS}indexes: [nothing]\n"));
    project.derived(&["validate"]).fails_with(&["totals.yaml:4", "'nothing' is neither"]);
    project.write("derived/totals.yaml", &format!("{TOTALS}indexes: [events]\n"));
    project.write("sources/events.yaml", &format!("{EVENTS}indexes: [[cents, at]]\n"));
    project.deploy(&[]);
    project.wait_for_indexes(&["app.totals by_events", "raw.events by_cents_at"]);
    assert_eq!(project.cluster.http().number("select count(*) from system.runs where reason = 'changed definition'"), 0);
    project.derived(&["rollback"]).ok();
    let listed = project.cluster.http().get("/v1/tables/raw.events/indexes");
    assert_eq!(listed, json!({ "indexes": [] }));
    project.write("sources/events.yaml", EVENTS);

    let wider = TOTALS.replace("as events", "as events, max(day) as last") + "indexes: [last]\n";
    project.write("derived/totals.yaml", &wider);
    project.deploy(&[]);
    let built = project.wait_for_indexes(&["app.totals by_last"]);
    project.write("derived/totals.yaml", &wider.replace("name: app.totals", "name: app.sums\nrenamed_from: app.totals"));
    project.deploy(&[]);
    assert_eq!(project.wait_for_indexes(&["app.sums by_last"])[0]["built_at"], built[0]["built_at"]);

    project.write("derived/totals.yaml", &wider.replace("app.totals", "app.sums").replace("max(day)", "min(day)"));
    project.deploy(&["--env", "dev"]);
    project.wait_for_indexes(&["app.sums by_last", "app__dev.sums by_last"]);
    assert_eq!(project.cluster.http().delete("/v1/environments/dev") / 100, 2);
    std::fs::remove_file(project.dir.path().join("derived/totals.yaml")).unwrap();
    project.deploy(&["--prune"]);
    project.wait_for_indexes(&[]);
}

#[test]
fn joins_share_an_automatic_index_on_their_large_input() {
    let project = Project::served();
    project.write("sources/orders.yaml", "name: raw.orders\nkey: [id: int64]\ncolumns: {customer: int64}\n");
    project.write("sources/customers.yaml", "name: raw.customers\nkey: [n: int64]\ncolumns: {id: int64, region: string}\n");
    project.deploy(&[]);
    let load = |table: &str, rows: u64, row: fn(u64) -> Value| {
        let lines: String = (0..rows).map(|n| row(n).to_string() + "\n").collect();
        assert_eq!(project.cluster.http().ingest(table, &lines).unwrap().1["rows"], rows);
    };
    load("raw.orders", 6_000, |n| json!({ "id": n, "customer": n % 1_000 }));
    load("raw.customers", 20, |n| json!({ "n": n, "id": n, "region": "eu" }));
    project.write("derived/paid.yaml", PAID);
    project.write("derived/again.yaml", &PAID.replace("app.paid", "app.again"));
    project.deploy(&[]);
    let users = || project.wait_for_indexes(&["raw.orders auto_by_customer"])[0]["used_by"].as_str().unwrap().matches("app.").count();
    wait_for("both users", || (users() == 2).then_some(()));
    project.run(&["table", "index", "drop", "raw.orders", "auto_by_customer"]).fails_with(&["is automatic"]);

    std::fs::remove_file(project.dir.path().join("derived/again.yaml")).unwrap();
    project.deploy(&["--prune"]);
    assert_eq!(users(), 1);
    project.write("derived/paid.yaml", &PAID.replace("incremental", "full"));
    project.deploy(&[]);
    load("raw.customers", 1, |n| json!({ "n": n, "id": n, "region": "us" }));
    project.wait_for_indexes(&[]);
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_restored_cluster_builds_its_indexes_again() {
    let mut project = Project::served();
    project.run(&["table", "index", "add", "raw.events", "cents", "--wait"]).ok();
    let (data, repository) = (project.cluster.dir().join("data"), format!("file://{}", project.dir.path().join("backups").display()));
    project.run(&["admin", "backup", "create", &repository]).ok();
    project.cluster.kill(Role::Gateway);
    std::fs::remove_dir_all(&data).unwrap();
    let mut restore = stele();
    restore
        .args(["master", "restore", "--from", &repository, "--data-dir"])
        .arg(data.join("master"))
        .arg("--store")
        .arg(data.join("bucket"));
    Finished::of(&mut restore).ok();
    project.cluster.restart(Role::Gateway);
    assert_eq!(project.wait_for_indexes(&["raw.events by_cents"])[0]["entries"], 300);
}
