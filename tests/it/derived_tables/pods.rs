//! Tables with `runner: pod`: a gateway with `pod_runners`, updaters as processes, and the controller on a mock Kubernetes API.

#[path = "../../../derived/controller/src/tests/mock_api.rs"]
mod mock_api;

use super::stream::Stop;
use super::{DAILY, Project, TOTALS};
use crate::support::{Cluster, Finished, Role, Running, cpu, stele, wait_for};
use common::time::SystemClock;
use mock_api::{MockApi, running};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The project of `app.daily` and `app.totals`, on a cluster whose gateway has `pod_runners`.
struct PodProject {
    project: Project,
    masters: String,
    _gateway: Running,
}

impl PodProject {
    fn new() -> Self {
        let mut project = Project::on(Cluster::three());
        let (masters, listen) = (project.cluster.address(Role::Master), project.cluster.address(Role::Gateway));
        project.cluster.end(Role::Gateway);
        let mut command = stele();
        command.args(["gateway", "--listen", &listen, "--masters", &masters]).env("STELE_POD_RUNNERS", "true");
        let gateway = Running::start(&mut command, &project.cluster.dir().join("gateway.log"));
        project.cluster.wait_ready();
        Self { project, masters, _gateway: gateway }
    }

    fn apply(&self, file: &str, definition: &str) {
        self.project.write(&format!("derived/{file}.yaml"), definition);
        self.project.derived(&["apply", "--yes"]).ok();
    }

    /// Starts the process that a table's pod would run.
    fn updater(&self, table: &str) -> Running {
        let mut command = stele();
        command.args(["updater", "--watch", "--table", table, "--masters", &self.masters, "--name", "pod", "--listen", "127.0.0.1:0"]);
        Running::start(&mut command, &self.project.cluster.dir().join("updater.log"))
    }

    /// Waits until a table's status meets a condition, and returns it.
    fn wait_status(&self, table: &str, what: &str, is_met: impl Fn(&Value) -> bool) -> Value {
        let http = self.project.cluster.http();
        wait_for(what, || Some(http.get(&format!("/v1/derived/{table}"))["status"].clone()).filter(&is_met))
    }

    fn add_event(&self, n: u64) {
        let line = json!({ "user_id": "u1", "at": format!("2026-01-03T12:00:00.{n:06}Z") });
        assert_eq!(self.project.cluster.http().ingest("raw.events", &line.to_string()).unwrap().0, 200);
    }

    fn events_in(&self, table: &str) -> u64 {
        self.project.cluster.http().number(&format!("select sum(events) as n from {table}"))
    }
}

#[test]
fn without_pod_runners_the_gateway_runs_the_table_and_says_so() {
    let project = Project::served();
    let number = "name: app.number\nrunner: pod\nkey: {partition: [n]}\nsql: select count(*) as n from raw.events\n";
    project.write("derived/number.yaml", number);
    project.derived(&["apply"]).ok();
    assert!(project.derived(&["status", "--wait"]).ok().contains("runs in the gateways"));
    let http = project.cluster.http();
    assert_eq!(http.number("select n from app.number"), 300);
    assert_eq!(http.get("/v1/derived/app.number")["status"]["pod"]["state"], "gateway");
    assert!(http.get("/v1/derived/app.daily")["status"]["pod"].is_null());
}

/// The pod's table reads a gateway's table and is read by one, so each process follows the runs of the other.
#[test]
#[ignore = "long: run by .ci/long"]
fn a_pod_between_two_gateway_tables_keeps_up_under_steady_ingest() {
    cpu::heavy();
    let pods = PodProject::new();
    pods.apply("third", "name: app.third\nkey: {partition: [user_id], unique: [user_id]}\nsql: select user_id, events from app.totals\n");
    pods.project.fresh();
    pods.apply("totals", &format!("runner: pod\n{TOTALS}"));
    pods.wait_status("app.totals", "the opt-in", |status| status["pod"]["state"] == "unreported");
    pods.add_event(300);
    pods.wait_status("app.totals", "due work", |status| status["state"] == "due");
    assert_eq!((pods.events_in("app.daily"), pods.events_in("app.totals")), (301, 300));

    let _updater = pods.updater("app.totals");
    let (http, sent, stop) = (pods.project.cluster.http(), AtomicU64::new(301), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let _stop = Stop(&stop);
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                let line = json!({ "user_id": "u1", "at": format!("2026-01-03T12:00:00.{:06}Z", sent.load(Ordering::Relaxed)) });
                assert_eq!(http.ingest("raw.events", &line.to_string()).unwrap().0, 200);
                sent.fetch_add(1, Ordering::Relaxed);
            }
        });
        for _ in 0..2 {
            let before = sent.load(Ordering::Relaxed);
            let before = wait_for("more rows", || Some(sent.load(Ordering::Relaxed)).filter(|now| *now > before + 20));
            wait_for("the rows to pass the pod's table", || (pods.events_in("app.third") >= before).then_some(()));
        }
        let before = sent.load(Ordering::Relaxed);
        pods.project.fresh();
        assert!(pods.events_in("app.third") >= before);
    });
    pods.project.fresh();
    assert_eq!(pods.events_in("app.third"), sent.into_inner());
    let status = pods.wait_status("app.totals", "the pod's last run", |status| status["last_run"]["run"].is_u64());
    assert_eq!(status["failures"], json!([]));
}

#[test]
fn a_run_that_fails_in_its_pod_shows_at_the_gateway_until_it_is_fixed() {
    let pods = PodProject::new();
    let bad = "name: app.bad\nrunner: pod\nretries: 0\nkey: {partition: [n]}\nsql: select 1 / (count(*) - 300) as n from raw.events\n";
    pods.apply("bad", bad);
    let _updater = pods.updater("app.bad");
    let status = pods.wait_status("app.bad", "the failure", |status| status["state"] == "failed");
    assert!(status["failures"][0]["error"].as_str().unwrap().contains("division by zero"), "{status}");
    // The new definition also has another input, which the updater's catalog did not contain.
    pods.apply("bad", &bad.replace("1 / (count(*) - 300) as n from raw.events", "1 / (count(*) - 9) as n from app.totals"));
    pods.wait_status("app.bad", "the recovery", |status| status["state"] == "fresh" && status["version"] == 1);
    assert_eq!(pods.project.cluster.http().number("select n from app.bad"), 1);
}

#[test]
#[ignore = "long: run by .ci/long"]
fn the_state_of_a_pod_shows_in_the_status_and_blocks_no_reader() {
    let (pods, runtime) = (PodProject::new(), tokio::runtime::Runtime::new().unwrap());
    let api = runtime.block_on(MockApi::start());
    let mut command = stele();
    command.args(["controller", "--masters", &pods.masters, "--listen", "127.0.0.1:0", "--namespace", "ns", "--instance", "stele"]);
    command.env("HTTPS_PROXY", "http://127.0.0.1:1");
    command.args(["--owner", "owner", "--kubeconfig"]).arg(api.kubeconfig()).arg("--pod-template").arg(api.template());
    let mut controller = Running::start(&mut command, &pods.project.cluster.dir().join("controller.log"));
    let both = "select count(*) + (select count(*) from app.daily) * 0 as events from raw.events";
    pods.apply("reader", &format!("name: app.reader\nkey: {{partition: [events]}}\nsql: {both}\n"));
    pods.project.fresh();
    pods.apply("daily", &format!("runner: pod\nresources: {{memory: 1Gi}}\n{DAILY}"));
    wait_for("the pod", || api.objects().pod("app.daily").map(drop));
    pods.wait_status("app.daily", "a pending pod", |status| status["pod"]["state"] == "pending");

    pods.add_event(300);
    let killed = json!({ "reason": "OOMKilled", "exitCode": 137, "finishedAt": SystemClock::shared().now().to_rfc3339() });
    api.set_status("app.daily", running(json!({ "waiting": { "reason": "CrashLoopBackOff" } }), json!({ "terminated": killed })));
    let status = pods.wait_status("app.daily", "the failure", |status| status["state"] == "failed");
    assert_eq!(status["pod"]["state"], "oom_killed");
    assert!(pods.project.derived(&["status"]).ok().contains("oom_killed"));
    wait_for("the reader to go on", || (pods.events_in("app.reader") == 301).then_some(()));

    let _updater = pods.updater("app.daily");
    api.set_status("app.daily", running(json!({ "running": { "startedAt": "2020-01-01T00:00:00Z" } }), json!({})));
    pods.wait_status("app.daily", "the recovery", |status| status["state"] == "fresh" && status["pod"]["state"] == "running");
    pods.apply("daily", DAILY);
    wait_for("the pod's deletion", || api.objects().pods.is_empty().then_some(()));
    controller.end();
}

#[test]
fn a_controller_outside_kubernetes_asks_for_a_kubeconfig() {
    let dir = tempfile::tempdir().unwrap();
    let template = dir.path().join("pod.yaml");
    std::fs::write(&template, "apiVersion: v1\nkind: Pod\nspec: {containers: [{name: updater, image: stele}]}\n").unwrap();
    let mut command = stele();
    command.args(["controller", "--masters", "127.0.0.1:1", "--namespace", "ns", "--instance", "stele", "--pod-template"]).arg(template);
    Finished::of(command.env_remove("KUBERNETES_SERVICE_HOST").env_remove("KUBERNETES_SERVICE_PORT")).fails_with(&["--kubeconfig"]);
}
