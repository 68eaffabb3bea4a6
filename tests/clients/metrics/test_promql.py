"""Stele and a real Prometheus 3 get the same samples, and must answer the same requests alike."""

import math
from urllib.parse import urlencode

import pytest
from promql_cases import (
    SECONDS,
    START,
    histograms,
    requests,
    samples,
)
from support import LONG
from support.histograms import write_mixed
from support.metrics import Metrics
from support.prometheus import PROMETHEUS_3, needs_prometheus_3, prometheus

NOW = START + 900
FORM = {"content-type": "application/x-www-form-urlencoded"}

pytestmark = needs_prometheus_3


@pytest.fixture(scope="module")
def pair(stele, tmp_path_factory):
    """Stele has half of the samples in a file, and half in memory."""
    flag = "--enable-feature=promql-experimental-functions"
    with prometheus(tmp_path_factory.mktemp("prometheus"), {}, flag, program=PROMETHEUS_3) as reference:
        ours, data = Metrics.create(stele, "promql.compared"), list(samples(1))
        reference.write(data)
        for labels, points in histograms(1):
            write_mixed(ours, labels, points)
            for at, value in points.items():
                write_mixed(reference, labels, {at: value})
        ours.write((labels, points[::2]) for labels, points in data)
        stele.cli("admin", "flush", ours.table)
        ours.write((labels, points[1::2]) for labels, points in data if points[1::2])
        yield ours, reference


def answer(client, route, parameters):
    """The status, and the data or the type of the error."""
    form, path = urlencode(parameters, doseq=True), f"/api/v1/{route}"
    response = client.request("GET", f"{path}?{form}") if "/" in route else client.request("POST", path, form.encode(), FORM)
    body = response.json
    if route == "query" and response.status == 200 and body["data"]["resultType"] == "matrix":
        # Prometheus sorts only the result of a range query.
        body["data"]["result"].sort(key=lambda series: sorted(series["metric"].items()))
    return response.status, body.get("errorType") or body["data"]


def numbers(series):
    """The time and the text of each number, including those in histograms."""
    yield from [series["value"]] if "value" in series else series.get("values", [])
    for at, histogram in [series["histogram"]] if "histogram" in series else series.get("histograms", []):
        # Rounding can leave a bucket that is almost empty.
        buckets = (bucket for bucket in histogram.get("buckets", []) if not abs(float(bucket[3])) < 1e-9)
        yield from ((at, number) for part in [[histogram["count"], histogram["sum"]], *buckets] for number in part)


def flatten(data):
    """The labels, time and value of each point. A vector has no defined order, but a matrix has."""
    if data["resultType"] == "scalar":
        return [([], *data["result"])]
    points = [(sorted(series["metric"].items()), *point) for series in data["result"] for point in numbers(series)]
    return sorted(points, key=lambda point: point[0]) if data["resultType"] == "vector" else points


def difference(ours, theirs):
    if (ours[0], theirs[0]) != (200, 200) or ours[1]["resultType"] != theirs[1]["resultType"]:
        return None if ours == theirs else f"{ours!s:.200} instead of {theirs!s:.200}"
    actual, expected = flatten(ours[1]), flatten(theirs[1])
    for a, b in zip(actual, expected, strict=False):
        if a != b and not (a[:2] == b[:2] and math.isclose(float(a[2]), float(b[2]), rel_tol=1e-9, abs_tol=1e-9)):
            return f"{a} instead of {b}"
    return None if len(actual) == len(expected) else f"{len(actual)} points instead of {len(expected)}"


def compare(pair, cases):
    """Returns the number of results that are not empty."""
    failures, filled = [], 0
    for route, parameters in cases:
        ours, theirs = (answer(client, route, parameters) for client in pair)
        filled += theirs[0] == 200 and bool(theirs[1]["result"])
        if found := difference(ours, theirs):
            failures.append(f"{parameters}: {found}")
    assert not failures, f"{len(failures)} differences:\n" + "\n".join(sorted(failures, key=len)[:20])
    return filled


def test_seeded_queries(pair):
    count = 5000 if LONG else 800
    assert compare(pair, requests(1, count)) > count * 0.6


def test_syntax_and_errors(pair):
    queries = r"""
        -2^2; 2^3^2; 1 - -1 * 3 % 2; 010 + .5e1; +Inf - inf; SUM(up) BY (job,); up # comment; (up[1m]); up[3m:50s] offset 1m; up[1s:7h]
        exp(load); sinh(load); cosh(load); offset - 1.5; text{value="é 日本"}; text{value=~"\\Qa.b\\E|quo\"te"}; text{value=~"\\w .*"}
        text{value=~"(?i)A{1,2}|{"}; absent(none{a="1",a="2",b="3",c!="4"}); absent_over_time({job="api"}[5m]); count({job!~""})
        sum(rate({__name__=~"up|load"}[5m])); -{job="api"}; up + on (job) load; requests_total / ignoring (code) up; topk(NaN, up)
        label_replace(up, "a-b", "", "", ""); label_replace(up, "a", "", "", "("); count_values("", up)
        double_exponential_smoothing(up[5m], 1, 0.5)
        up{; {}; {job=~".*"}; up{job=~"("}; rate(up); sum(up[1m]); nothing(up); 1 > 2; up and 1; ln(0); up[0s]; up[300y]; up offset Inf
        up[1e30]; up @ 1e30; up up; (up; up{a="1" or a="2"}; up[1m1h]; -up[1m:]
        {"up", 'job'="db"}; up * on ("job") group_left ("version") build_info; count_values("a.b", up); 1_000 + 1m; 1__0
        up offset -(1m * 2); up offset 60 * 2; up[1m / 0]; up[1m - 2m]; anchored; sum; step() + range(); min_of(start(), end())
        up offset (1m) * 2; up{"up"}; sum by (__name__) (up or -requests_total); label_replace(-up, "a", "$1", "__name__", "(.+)")
    """
    texts = [query.strip() for line in queries.strip().splitlines() for query in line.split(";")]
    times = {"time": NOW, "start": NOW, "end": NOW + 120, "step": "1m"}
    assert compare(pair, ((route, {"query": text, **times}) for text in texts for route in ["query", "query_range"])) > 30


def test_parameters(pair):
    valid = {"query": "up", "start": NOW, "end": NOW + 60, "step": 20}
    changes = {
        "query": ["", "'text'"],
        "start": ["", "soon", NOW + 61, "2024-03-01T00:44:10.25+01:00"],
        "end": [NOW + 20 * 11_000, NOW + 20 * 11_001],
        "step": ["", 0, -1, "1x", "1m1s", 2.5],
        "timeout": ["1m", "never"],
    }
    assert compare(pair, (("query_range", valid | {name: value}) for name, values in changes.items() for value in values)) == 5


@pytest.mark.parametrize(
    "query",
    ["formats[1h:5m]", "count_values('v', formats)[1h:5m]", "1e21", "1e-7", "'a\"b'", "sort(load)", "sort_desc(load)", "topk(3, load)"],
)
def test_number_formats_and_order(pair, query):
    ours, theirs = (answer(client, "query", {"query": query, "time": NOW + 0.05})[1] for client in pair)
    assert ours == theirs
    assert ours["result"]


def test_listings(pair):
    for route in ["series", "labels", "label/__name__/values", "label/value/values", "label/host/values", "label/none/values"]:
        for match in [[], ["text"], ["up{job='db'}", "{Zone='eu'}"], ["none"], ["sum(up)"], ["{job=''}"]]:
            for times in [{}, {"start": START, "end": START + SECONDS}, {"start": START + 86_400}]:
                answers = [answer(client, route, {"match[]": match, **times}) for client in pair]
                if route == "series" and answers[1][0] == 200:
                    answers[1][1].sort(key=lambda labels: sorted(labels.items()))
                assert answers[0] == answers[1], (route, match, times)


def test_other_routes(pair):
    query = "sum(rate(up{a=~'x.*',b!~`\\d`}[90m] offset 1d))by(job)>1"
    for route in ["format_query", "metadata", "rules", "alerts", "query_exemplars"]:
        assert pair[0].get(route, query=query) == pair[1].get(route, query=query)
    ours, theirs = (client.get("status/tsdb") for client in pair)
    assert ours["headStats"].items() <= theirs["headStats"].items()
    for ranking in ["seriesCountByMetricName", "labelValueCountByLabelName"]:
        assert sorted(map(str, ours[ranking])) == sorted(map(str, theirs[ranking]))


def test_names_are_dropped_at_once_with_an_info(pair):
    """Prometheus answers these differently only with the experimental flag promql-delayed-name-removal."""
    typed = 'label_replace(up, "__type__", "gauge", "", "")'
    queries = [
        'label_replace(-up, "source", "$1", "__name__", "(.+)")',
        'count by (__name__) (up or label_replace(-up, "sign", "minus", "", ""))',
        f"({typed} * 2) and {typed}",
        f"({typed} * 2) or {typed}",
    ]
    assert compare(pair, [("query", {"query": query, "time": NOW}) for query in queries]) >= 3
    for query in queries:
        assert "infos" in pair[0].request("GET", "/api/v1/query?" + urlencode({"query": query, "time": NOW})).json
