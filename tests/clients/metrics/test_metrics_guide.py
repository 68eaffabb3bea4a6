"""The metrics guide, its example project, `stele table cardinality`, and Stele's own metrics."""

import json
import time

import pytest
import yaml
from harness import processes
from harness.rest import wait_for
from support import ROOT, servers
from support.docs import run_examples
from support.metrics import Metrics
from support.prometheus import prometheus

PAGE = "guides/metrics.md"
EXAMPLE = ROOT / "examples/metrics"


def instant(client, query):
    """The result of a query, which is empty while its table does not exist."""
    response = client.request("GET", f"/api/v1/query?query={query}")
    return response.json["data"]["result"] if response.status == 200 else []


@pytest.fixture(scope="module")
def server(binary, tmp_path_factory):
    with servers.up(binary, tmp_path_factory.mktemp("guide"), "--self-metrics", "true") as started:
        run_examples(started, PAGE, "Create a table", {"examples/metrics": str(EXAMPLE)})
        yield started


def test_the_commands_of_the_guide(server):
    server.rest.wait_for_tablets()
    assert json.loads(written := run_examples(server, PAGE, "Write samples"))["rows"] == 2, written
    (peak,) = json.loads(run_examples(server, PAGE, "Query with PromQL"))["data"]["result"]
    assert (peak["metric"], peak["value"][1]) == ({"job": "api"}, "42.5")
    for table in ("availability", "samples_hourly"):
        wait_for(table, lambda table=table: server.rest.sql(f"select * from metrics.{table}"))
    run_examples(server, PAGE, "Query with SQL")
    assert "the limit of metrics.samples is 2000000" in run_examples(server, PAGE, "Find the cause of many series")


def test_the_example_connects_prometheus_and_grafana(server, tmp_path):
    def load(name):
        return yaml.safe_load((EXAMPLE / name).read_text().replace("127.0.0.1:8080", server.address))

    (source,) = load("grafana-datasource.yml")["datasources"]
    with prometheus(tmp_path, load("prometheus.yml")):
        (found,) = wait_for("a scrape", lambda: instant(Metrics(source["url"].removeprefix("http://")), "stele_build_info"))
    assert found["metric"]["namespace"] == "example"


def test_the_dashboard_runs_on_steles_own_metrics(server):
    own = Metrics.of(server, "metrics.stele")
    wait_for("a ready gateway", lambda: instant(own, "stele_gateway_ready%3E0"))
    assert '"role":"up"' in run_examples(server, PAGE, "Store Stele's own metrics")
    assert server.rest.get("/v1/tables/metrics.stele")["spec"]["metrics"] == {"retention": {"raw": "15d"}}
    with_data = set()
    for panel in json.loads((ROOT / "helm/stele/files/dashboard.json").read_text())["panels"]:
        for target in panel.get("targets", []):
            query = target["expr"].replace("$namespace", "stele").replace("$job", "stele").replace("$__rate_interval", "1m")
            if own.get("query", query=query)["result"]:
                with_data.add(panel["title"])
    assert with_data >= {"Resident memory", "Active series", "Series memtable use"}


@pytest.mark.long
def test_every_role_stores_its_metrics_also_after_a_master_fails(binary, tmp_path):
    with processes.cluster(binary, tmp_path, options=["--self-metrics", "true"]) as cluster:
        own = Metrics(cluster.gateway.address, "metrics.stele")

        def roles(since):
            return sorted(series["metric"]["role"] for series in instant(own, f"timestamp(stele_build_info)%3E{since}"))

        wait_for("all processes", lambda: roles(0) == ["gateway", *["master"] * 3, *["tabletserver"] * 2])
        cluster.leader().kill()
        killed = time.time()
        wait_for("the survivors", lambda: roles(killed) == ["gateway", *["master"] * 2, *["tabletserver"] * 2], 120)


def test_the_cardinality_command_names_the_causes(stele):
    now = [(int(time.time() * 1000), 1.0)]
    series = [({"__name__": "requests", "job": "api", "user": str(user)}, now) for user in range(7)]
    Metrics.create(stele, "causes.samples", max_series=50).write([*series, ({"__name__": "up", "job": "api"}, now)])

    def lines(*arguments):
        return [" ".join(line.split()) for line in stele.cli("table", "cardinality", *arguments).splitlines()]

    top = lines("causes.samples", "--top", "1")
    assert top[0] == "8 series; the limit of causes.samples is 50"
    assert {"requests 7", "user 7", "job=api 8"} <= set(top) and "up 1" not in top
    assert {"up 1", "job=api 1"} <= set(lines("causes.samples", "--match", "up"))
    with pytest.raises(AssertionError, match="is not a metrics table"):
        lines("system.runs")
