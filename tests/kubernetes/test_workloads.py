"""The game example, per-table pods, connector pods, git sync and monitoring. The tests share one release, and run in order."""

import json
import os
import re
import urllib.parse

import pytest
import yaml
from conftest import ENDPOINT, KEY, REPLICATED_WAL
from release import CHART, NODE, ROOT, fetch, is_ready, resources, run, sql, wait_for
from traffic import TABLE, Traffic

GAME = ROOT / "examples/game"
PROMETHEUS = "http://127.0.0.1:9090"
# These series exist only after a request of another protocol, after a server error, or with a source.
UNUSED = re.compile(r'route=~"(postgres|/arrow|/google)|status=~"5|stele_connector_(retained_log|tables|null_values)')
COUNTS = """
name: app.{name}
key: {{partition: [shard], unique: [shard]}}
{more}
sql: select shard, count(*) as n from raw.traffic group by 1
"""
# The array is allocated at once, so the run cannot spill it.
HUNGRY = """
name: app.hungry
key: {partition: [shard], unique: [shard]}
runner: pod
resources: {memory: 512Mi}
sql: select shard, cardinality(range(100000000 + count(*))) as n from raw.traffic where shard = 0 group by 1
"""


@pytest.fixture(scope="module")
def stele(cluster_release):
    # The default is too small for any updater, so that the kernel kills the pod of a table without `resources`.
    controller = {"enabled": True, "updater": {"resources": {"requests": {"cpu": "10m", "memory": "10Mi"}, "limits": {"memory": "10Mi"}}}}
    values = {"controller": controller, "monitoring": {"podAnnotations": True}, "tabletserver": REPLICATED_WAL}
    with cluster_release("workloads", values) as created:
        created.deploy()
        yield created


@pytest.fixture(scope="module", autouse=True)
def prometheus(stele, spawn, tmp_path_factory):
    """Scrapes the Services that the chart's ServiceMonitor selects, and evaluates the chart's alerts."""
    meta = "__meta_kubernetes_"
    scrape = {
        "job_name": "stele",
        "scheme": "https",
        "authorization": {"credentials_file": str(stele.credentials / "metrics-token")},
        "tls_config": {"ca_file": str(stele.credentials / "ca.crt"), "server_name": stele.host},
        "kubernetes_sd_configs": [{"role": "endpoints", "kubeconfig_file": os.environ["KUBECONFIG"]}],
        "relabel_configs": [
            {"source_labels": [f"{meta}service_label_stele_metrics", f"{meta}endpoint_port_name"], "regex": "true;http", "action": "keep"},
            {"source_labels": [f"{meta}namespace"], "target_label": "namespace"},
            {"source_labels": [f"{meta}pod_name"], "target_label": "pod"},
            {"source_labels": [f"{meta}pod_label_app_kubernetes_io_component"], "target_label": "component"},
        ],
    }
    config = tmp_path_factory.mktemp("prometheus") / "prometheus.yaml"
    intervals = {"scrape_interval": "5s", "evaluation_interval": "5s"}
    config.write_text(yaml.dump({"global": intervals, "rule_files": [str(CHART / "files/alerts.yaml")], "scrape_configs": [scrape]}))
    with spawn("prometheus", "--config.file", config, "--storage.tsdb.path", "data", "--web.listen-address", "127.0.0.1:9090"):
        yield


def promql(expression):
    return json.loads(fetch(f"{PROMETHEUS}/api/v1/query?{urllib.parse.urlencode({'query': expression})}"))["data"]["result"]


def write_project(folder, definitions):
    (folder / "derived").mkdir(exist_ok=True)
    for name, text in definitions.items():
        (folder / "derived" / f"{name}.yaml").write_text(text)


def status(stele, table):
    return stele.get(f"/v1/derived/{table}")["status"]


def counted(stele, table):
    return sum(row["n"] for row in sql(stele.url, f"select n from {table}"))


def catches_up(stele, table):
    """Waits until the table counts all rows that are stored now."""
    rows = sql(stele.url, f"select count(*) as n from {TABLE}")[0]["n"]
    wait_for(f"{table} to catch up", lambda: counted(stele, table) >= rows, 120)


def test_helm_test_passes(stele):
    stele.helm("test", "stele")


def test_the_game_example_gives_the_tables_of_the_demo(stele, spawn):
    demo = "http://127.0.0.1:8088"
    tables = [yaml.safe_load(file.read_text())["name"] for file in (GAME / "derived").iterdir()]

    def contents(url):
        return {table: sorted(map(json.dumps, sql(url, f"select * from {table}"))) for table in tables}

    with spawn(os.environ["STELE_TEST_BINARY"], "demo", "--count", "10000", "--listen", "127.0.0.1:8088") as log:
        wait_for("the demo to finish", lambda: "/openapi.json" in log.read_text().partition("Late events")[2])
        events = fetch(f"{demo}/v1/tables/raw.game_events/rows", headers={"Accept": "application/x-ndjson"})
        expected = contents(demo)
    stele.stele("table", "create", GAME / "sources/game_events.yaml")
    stele.stele("ingest", "raw.game_events", stdin=events)
    stele.stele("derived", "apply", "--yes", cwd=GAME)
    stele.stele("derived", "status", "--wait", cwd=GAME)
    assert len(tables) == 8 and all(expected.values())
    assert contents(stele.url) == expected


def test_a_table_in_its_own_pod_keeps_up_with_steady_writes(stele, tmp_path):
    with Traffic(stele.url) as traffic:
        definitions = {"own": "runner: pod\nresources: {memory: 1Gi}", "shared": ""}
        write_project(tmp_path, {name: COUNTS.format(name=name, more=more) for name, more in definitions.items()})
        stele.stele("derived", "apply", "--yes", cwd=tmp_path)
        wait_for("the table's pod", lambda: [is_ready(pod) for pod in stele.pods("updater")] == [True])
        for _ in range(3):
            catches_up(stele, "app.own")
    assert traffic.failures == []
    assert {run["runner"] for run in stele.get("/v1/derived/app.own/runs")["runs"]} == set(stele.names("updater"))


def test_a_connector_pod_exports_with_its_secrets_and_its_successor_continues(stele, tmp_path):
    def export(kind, secret):
        connection = {"url": f"s3://{KEY}@stele/exports", "password": {kind: secret}, "options": {"endpoint": ENDPOINT}}
        return {"name": kind, "to": kind, "connection": connection, "runner": "pod"}

    def is_delivered_by(pods):
        found = [(c["state"], c["worker"], c["rows"] > 0) for c in stele.get("/v1/connectors")["connectors"]]
        return found == [("streaming", *pods, True)] * 2

    stele.kubectl("create", "secret", "generic", "lake", f"--from-literal=LAKE={KEY}")
    stele.deploy({"connectors": {"pods": {"lake": {"existingSecret": "lake", "envSecret": "lake", "resources": resources("512Mi")}}}})
    exports = json.dumps([export("file", "LAKE"), export("env", "STELE_SECRET_LAKE")])
    with Traffic(stele.url):
        write_project(tmp_path, {"exported": COUNTS.format(name="exported", more=f"exports: {exports}")})
        stele.stele("derived", "apply", "--yes", cwd=tmp_path)
        first = stele.names("connector-lake")
        wait_for("the exports", lambda: is_delivered_by(first))
    stele.kubectl("delete", "pod", *first)
    wait_for("the new pod to take over", lambda: is_delivered_by(stele.names("connector-lake")))
    stele.stele("export", "list", "--wait")


def test_prometheus_scrapes_all_roles_and_every_dashboard_query_has_data(stele):
    expected = {"master": 3, "tabletserver": 3, "gateway": 2, "controller": 1, "updater": 1, "connector-lake": 1}

    def scraped():
        return {found["metric"]["component"]: int(found["value"][1]) for found in promql("sum by (component) (up)")}

    text = (CHART / "files/dashboard.json").read_text()
    for variable, value in {"$namespace": stele.namespace, "$job": "stele", "$__rate_interval": "10m"}.items():
        text = text.replace(variable, value)
    queries = [json.loads(quoted) for quoted in re.findall(r'"expr":\s*("(?:[^"\\]|\\.)*")', text)]
    assert len(queries) > 30
    with Traffic(stele.url):
        wait_for("all pods to be scraped", lambda: scraped() == expected, 60)
    assert [query for query in queries if not promql(query) and not UNUSED.search(query)] == []
    assert promql('ALERTS{alertstate="firing"}') == []


def test_a_pod_that_runs_out_of_memory_or_stays_pending_harms_no_other_table(stele, tmp_path):
    pods = {"starved": "runner: pod", "huge": "runner: pod\nresources: {memory: 1Ti}"}
    write_project(tmp_path, {"hungry": HUNGRY} | {name: COUNTS.format(name=name, more=more) for name, more in pods.items()})
    with Traffic(stele.url) as traffic:
        stele.stele("derived", "apply", "--yes", cwd=tmp_path)
        wait_for("the lack of memory to be shown", lambda: "memory" in json.dumps(status(stele, "app.hungry")["failures"]))
        wait_for("the pending pod to be shown", lambda: "Insufficient memory" in json.dumps(status(stele, "app.huge")))
        wait_for("the kill to be shown", lambda: status(stele, "app.starved")["pod"]["state"] == "oom_killed")
        for table in ("app.own", "app.shared"):
            catches_up(stele, table)
    assert traffic.failures == []
    restarts = [s["restartCount"] for pod in stele.pods("gateway") for s in pod["status"]["containerStatuses"]]
    assert restarts == [0, 0]


def test_a_commit_deploys_itself(stele, spawn, tmp_path):
    def commit(name):
        write_project(tmp_path, {name: COUNTS.format(name=name, more="")})
        run("git", "add", ".", cwd=tmp_path)
        run("git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--message", name, cwd=tmp_path)

    run("git", "init", "--initial-branch", "main", tmp_path)
    commit("first")
    with spawn("git", "daemon", f"--listen={NODE}", "--export-all", f"--base-path={tmp_path.parent}", tmp_path):
        stele.deploy({"sync": {"enabled": True, "git": f"git://{NODE}/{tmp_path.name}", "every": 2}})
        catches_up(stele, "app.first")
        commit("second")
        catches_up(stele, "app.second")


def test_the_kubectl_commands_of_the_runbook(stele):
    """Without those that need a failure or run in the background. The test image has no `ls`."""
    page = (ROOT / "docs/guides/runbook.md").read_text()
    commands = [line for line in re.findall(r"^kubectl ([^#|\n]+)", page, re.MULTILINE) if not re.search("--previous|port-forward|exec", line)]
    assert len(commands) > 10
    for command in commands:
        stele.kubectl(*command.replace("POD", "stele-tabletserver-0").replace("NAMESPACE", stele.namespace).split())


def test_uninstalling_removes_the_table_pods(stele):
    assert stele.pods("updater")
    stele.helm("uninstall", "stele")
    wait_for("the table pods to be removed", lambda: not stele.pods("updater"))
