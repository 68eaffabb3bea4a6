"""The page of a metrics table."""

import time
from dataclasses import replace

import pytest
from harness.rest import wait_for
from playwright.sync_api import expect

TABLE = "fleet.samples"
MARKUP = "<b>api</b>"


def write(rest, users):
    at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - 60))
    rest.ingest(TABLE, ({"name": "requests", "labels": {"job": MARKUP, "user": str(user)}, "time": at, "value": 1.5} for user in users))


@pytest.fixture(autouse=True)
def samples(rest):
    rest.post("/v1/tables", {"name": TABLE, "metrics": {"retention": {"raw": "90d", "hourly": "5y"}, "max_series": 1000}})
    rest.wait_for_tablets()
    write(rest, range(8))
    yield
    rest.call("DELETE", f"/v1/tables/{TABLE}")


def test_a_gateway_shows_cardinality_and_runs_promql(rest, console):
    console.open(f"tables/{TABLE}", "[aria-label='Metrics'] .meter")
    expect(console.card("Metrics").locator("dd")).to_contain_text(["90d", f"5y, in {TABLE}_hourly", "8 of 1,000"])
    expect(console.row("Metrics with the most series", "requests").locator("td.number")).to_have_text("8")
    write(rest, range(120))
    console.page.get_by_role("button", name="Recount").click()
    expect(console.row("Labels with the most values", "user").locator("td.number")).to_have_text("120")

    box = console.card("PromQL")

    def run(query):
        box.get_by_label("PromQL query").fill(query)
        box.get_by_label("PromQL query").press("Enter")

    run("sum by (job) (requests)")
    expect(box.locator("tbody td")).to_have_text([f'{{job="{MARKUP}"}}', "180"])
    expect(box.locator("path.line[d^='M']")).to_have_count(1)
    run("requests")
    expect(box).to_contain_text("Only the first 100 series")
    point = {"timeUnixNano": str(time.time_ns() - 60 * 10**9), "count": "3", "sum": 7.5, "positive": {"bucketCounts": ["1", "2"]}}
    metric = {"name": "latency", "exponentialHistogram": {"aggregationTemporality": 2, "dataPoints": [point]}}
    sender = replace(rest, headers=(("content-type", "application/json"),))
    sender.post(f"/timeseries/{TABLE}/api/v1/otlp/v1/metrics", {"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]})
    run("sum(latency)")
    expect(box.locator("tbody td")).to_have_text(["{}", "count 3, sum 7.5", "(1, 2]", "1", "(2, 4]", "2"])
    expect(box.locator("path.line[d^='M']")).to_have_count(1)
    run("sum(latency or requests)")
    expect(box).to_contain_text("both floats and native histograms")
    run("nothing")
    expect(box).to_contain_text("No series match")
    console.tolerate(400, "query_range")
    run("no_such_function(requests)")
    expect(box.get_by_role("alert")).to_contain_text("no_such_function")


@pytest.mark.long
def test_a_master_shows_only_the_settings(cluster, visit):
    master = cluster.leader()
    wait_for("the table", lambda: master.rest.get(f"/v1/tables/{TABLE}"))
    console = visit(master)
    console.open(f"tables/{TABLE}", "[aria-label='Metrics']")
    expect(console.card("Metrics").locator("dd")).to_contain_text(["90d", "5y", "1,000"])
    expect(console.card("PromQL")).to_have_count(0)
