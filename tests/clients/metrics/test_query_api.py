"""What the query API has beyond Prometheus's: roll-ups, access control and limits."""

import gzip
import json
import random
import re
import time
from itertools import accumulate
from urllib.parse import urlencode

import pytest
from harness.rest import wait_for
from support.docs import run_examples
from support.histograms import Histogram, write_mixed
from support.metrics import STALE, Metrics

HOUR = 3600
START = (int(time.time()) // HOUR - 240) * HOUR
BOUNDARY = START + 3 * HOUR


def get(client, route="query", **parameters):
    return client.request("GET", f"/api/v1/{route}?{urlencode(parameters)}")


def failure(response):
    return response.status, response.json["errorType"]


def points(response):
    result = response.json["data"]["result"]
    return {(str(series["metric"]), at): float(value) for series in result for at, value in series.get("values") or [series["value"]]}


def counters(hosts, start):
    """No sample lies on the hour, where a left-open range would cut it from its roll-up."""
    rng = random.Random(hosts)
    for host in hosts:
        values = accumulate(range(90), lambda total, _: (0 if rng.random() < 0.1 else total) + rng.randrange(50))
        samples = [((start + 1 + index * 120) * 1000, STALE if rng.random() < 0.05 else value) for index, value in enumerate(values)]
        yield {"__name__": "requests", "host": host}, samples


@pytest.fixture(scope="module")
def resolutions(stele):
    """Two tables with six hours of the same samples. In the second, the first three hours remain only as roll-ups."""
    raw = Metrics.create(stele, "promql.raw")
    mixed = Metrics.create(stele, "promql.mixed", retention={"hourly": "forever"})
    reset = ({"__name__": "reset"}, [((START + HOUR + at) * 1000, value) for at, value in [(-60, 100), (1, 97), (60, 107)]])
    old, recent = [*counters("acde", START), reset], list(counters("bcef", BOUNDARY))

    def retain(age):
        stele.rest.call("PUT", f"/v1/tables/{mixed.table}", {"name": mixed.table, "metrics": {"retention": {"raw": age, "hourly": "5y"}}})

    raw.write(old + recent)
    mixed.write(old)
    retain("1s")
    wait_for("the expiry", lambda: stele.rest.sql(f"select count(*) from {mixed.table}") == [[0]])
    retain("1y")
    mixed.write(recent)
    return raw, mixed


def test_whole_hours_are_exact_across_the_boundary(resolutions):
    for function in ["rate", "increase", "delta", *(f"{name}_over_time" for name in ["sum", "count", "avg", "min", "max", "last"])]:
        for query in [f"{function}(requests[1h])", f"sum({function}(requests[4h] offset 1h))", f"{function}(reset[2h])"]:
            expected, actual = (get(c, "query_range", query=query, start=START, end=START + 7 * HOUR, step="1h") for c in resolutions)
            assert points(expected)
            assert points(actual) == pytest.approx(points(expected), rel=1e-12), query
            assert "warnings" not in actual.json
    across = resolutions[1].get("query", query="increase(reset[2m1ms])", time=START + HOUR + 60)
    assert float(across["result"][0]["value"][1]) == pytest.approx(107, abs=0.01)


def test_other_results_from_rollups_have_a_warning_or_fail(resolutions):
    raw, mixed = resolutions
    for query in ["requests", "rate(requests[10m])", "avg_over_time(requests[1h])", "requests[1h]"]:
        old, recent = (get(mixed, query=query, time=at) for at in [BOUNDARY - 1000, BOUNDARY + HOUR])
        assert len(old.json["data"]["result"]) == 4
        assert "roll-ups" in old.json["warnings"][0]
        assert recent.json == get(raw, query=query, time=BOUNDARY + HOUR).json
    refused = get(mixed, query="quantile_over_time(0.9, requests[1h])", time=BOUNDARY)
    assert failure(refused) == (422, "execution")
    assert "needs raw samples" in refused.text


def test_listings_include_rollups(resolutions):
    _, mixed = resolutions
    for times, hosts in [({}, "abcdef"), ({"start": START + 5, "end": START + 500}, "acde"), ({"start": BOUNDARY}, "bcef")]:
        assert mixed.get("label/host/values", **times) == list(hosts)
        assert [series["host"] for series in mixed.get("series", **{"match[]": "requests"}, **times)] == list(hosts)


def test_grants_and_row_policies_apply_to_every_route(secured):
    policy = """
roles:
  promql_reader: {grants: [{on: promql.secured, rights: [read]}]}
row_policies:
  promql.secured: {promql_reader: "labels->>'team' = 'a'"}
"""
    secured.apply({"sources/promql.yaml": "name: promql.secured\nmetrics: {}\n", "access/promql.yaml": policy})
    data = [({"__name__": "up", "team": "a"}, [(1000, 1)]), ({"__name__": "up", "team": "hidden", "hidden": "1"}, [(1000, 2)])]
    tokens = [None, secured.token("promql-reader", "promql_reader"), secured.token("promql-stranger", "analyst")]
    admin, reader, stranger = (Metrics.of(secured, "promql.secured", token) for token in tokens)
    admin.write(data)
    parameters = {"query": "up", "match[]": "up", "time": 1, "start": 0, "end": 2, "step": 1}
    for route in ["query", "query_range", "series", "labels", "label/team/values", "status/tsdb"]:
        assert "hidden" in str(admin.get(route, **parameters))
        assert "hidden" not in str(reader.get(route, **parameters))
        assert failure(get(stranger, route, **parameters)) == (403, "forbidden")
    assert reader.get("query", query="sum(up)", time=1)["result"] == [{"metric": {}, "value": [1, "1"]}]


def test_limits_and_unsupported_constructs(stele):
    client = Metrics.of(stele)
    for query, status, message in [
        ("(" * 20_000 + "1" + ")" * 20_000, 400, "nesting"),
        ("1+" * 20_000 + "1", 400, "operators"),
        ("x" * 200_000, 400, "bytes"),
        ("x" * 600_000, 413, "bytes"),
        ("up[1y:1s]", 422, "raise its step"),
        ("label_replace(" * 9 + "vector(1)" + ", 'a', 'x$0$0$0$0$0$0$0$0', 'a', '.*')" * 9, 422, "1 MiB"),
        *((query, 400, "not supported") for query in ["info(up)", "limit_ratio(0.5, up)", "up + fill(0) up", "rate(up[1m] anchored)"]),
    ]:
        response = client.request("POST", "/api/v1/query", urlencode({"query": query}).encode())
        assert (response.status, message in response.json["error"]) == (status, True), response.text
    slow = "max_over_time(stddev_over_time(vector(time())[5d:1s])[5d:1s])"
    assert failure(get(client, query=slow, timeout="200ms")) == (503, "timeout")
    assert failure(get(Metrics.of(stele, "promql.missing"), query="up")) == (404, "not_found")
    assert client.get("query", query="1+1", time=4) == {"resultType": "scalar", "result": [4, "2"]}


def test_many_series_and_optional_parameters(stele):
    client, count = Metrics.create(stele, "promql.wide"), 3000
    client.write(({"__name__": "cpu.load", "host.name": f"{n:0500}", "rack": str(n % 2)}, [(1000, n)]) for n in range(count))
    averages = points(get(client, "query_range", query='avg by (rack) ({"cpu.load"})', start=1, end=300, step=1))
    assert list(averages.values()) == pytest.approx([count / 2 - 1] * 300 + [count / 2] * 300)
    parameters = {"query": "{rack='1'}", "match[]": "{rack='1'}", "time": 1000, "lookback_delta": "1h", "limit": 2}
    for route in ["query", "series", "labels", "label/U__host_2e_name/values"]:
        body = get(client, route, **parameters).json
        assert len(body["data"]["result"] if route == "query" else body["data"]) == 2
        assert body["warnings"] == ["results truncated due to limit"]
    assert client.get("status/tsdb", **parameters)["labelValueCountByLabelName"][0] == {"name": "host.name", "value": count // 2}
    assert client.get("status/buildinfo")["application"] == "Stele"


def test_only_promql_version_3_exists(stele):
    client = Metrics.create(stele, "promql.versioned", promql_version=3)
    client.write([({"__name__": "orders"}, [(0, 10), (60_000, 10)])])
    assert points(get(client, query="sum_over_time(orders[1m])", time=60)) == {("{}", 60): 10}
    body = json.dumps({"name": client.table, "metrics": {"promql_version": 2}}).encode()
    refused = Metrics.of(stele).request("PUT", f"/v1/tables/{client.table}", body, {"content-type": "application/json"})
    assert (refused.status, "remove the key, or write 3" in refused.text) == (400, True)


def test_a_range_that_exceeds_the_memory_runs_in_pieces(stele):
    """The histograms of all steps count as 1.7 GB."""
    client = Metrics.create(stele, "promql.pieces")
    write_mixed(client, {"__name__": "sizes"}, {1000: Histogram(dict.fromkeys(range(10_000), 1), schema=8)})
    times = {"start": 1, "end": 11_000, "step": 1}
    response = get(client, "query_range", query="histogram_count(sizes @ start()) + time()", **times)
    assert points(response) == {("{}", at): 10_000 + at for at in range(1, 11_001)}
    assert re.search(r"^stele_promql_splits_total [1-9]", Metrics.of(stele).request("GET", "/metrics").text, re.MULTILINE)
    assert failure(get(client, "query_range", query="sizes @ start()", **times)) == (422, "execution")


def test_responses_are_compressed_on_request(stele):
    client = Metrics.of(stele)
    for steps in [1, 200, 11_000]:
        path = f"/api/v1/query_range?query=sin(vector(time()))&start=0&end={steps}&step=1"
        plain = client.request("GET", path).body
        for accepted, has_gzip in [("gzip", True), ("br, GZIP; q=0.5", True), ("gzip;q=0", False), ("zstd", False)]:
            response, is_compressed = client.request("GET", path, headers={"accept-encoding": accepted}), has_gzip and steps > 1
            assert response.headers["content-encoding"] == ("gzip" if is_compressed else None)
            assert response.headers["vary"] == "accept-encoding"
            assert (gzip.decompress(response.body) if is_compressed else response.body) == plain


def test_the_reference_example(stele):
    assert '"success"' in run_examples(stele, "reference/promql.md", "HTTP API")
