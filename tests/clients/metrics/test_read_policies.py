"""Grants, masks and row policies hold in SQL, row reads, PromQL, remote read and the label APIs."""

import json
import time
from urllib.parse import urlencode

import pytest
from harness.rest import RestError, wait_for
from support import servers
from support.metrics import V1_HEADERS, Metrics, encode_query, snappy

TABLE = "guarded.samples"
NOW = int(time.time()) - 60
EVERYTHING = '{__name__=~".+"}'
# The value of a series is its position.
SERIES = [
    {"__name__": "cpu", "team": "red", "host": "h0"},
    {"__name__": "cpu", "team": "blue", "host": "h1", "secret": "x"},
    {"__name__": "revenue", "team": "blue", "host": "h2"},
    {"__name__": "disk", "host": "h3"},
    {"__name__": "disk", "team": "owner", "host": "h4"},
]
# The rule and the visible series of each role.
RULES = {
    "red": ("labels->>'team' = 'red'", [0]),
    "listed": ("labels->>'team' in ('blue', '.*') and name = 'cpu'", [1]),
    "owner": ("labels->>'team' = current_user", [4]),
    "not_blue": ("labels->>'team' <> 'blue'", [0, 4]),
    "either": ("labels->>'team' is null or name = 'revenue'", [2, 3]),
    "empty": ("labels->>'team' = ''", []),
    "not_a_label": ("labels->>'__name__' = 'cpu'", []),
    "early": ("time < '2020-01-01'", []),
    "no_rule": (None, []),
}
LABEL_ROUTES = ["series", "labels", "label/host/values", "status/tsdb"]


@pytest.fixture(scope="module")
def server(binary, tmp_path_factory):
    def role(masks=None, **grant):
        return {"grants": [{"on": "guarded.*", "rights": ["read"]} | grant], "masks": {"usage": "clear", "origin": "clear"} | (masks or {})}

    limited = {
        "masked_value": role({"usage": "null"}),
        "masked_labels": role({"origin": "hash"}),
        "no_labels": role(on=TABLE, columns=["name", "time", "value"]),
        "writer": role(rights=["write"]),
    }
    rules = {name: rule for name, (rule, _) in RULES.items() if rule} | dict.fromkeys(limited, "true")
    policy = {"roles": dict.fromkeys(RULES, role()) | limited, "row_policies": {TABLE: rules, "guarded.old": rules}}
    source = {"name": TABLE, "metrics": {}, "columns": {"value": {"tags": ["usage"]}, "labels": {"tags": ["origin"]}}}
    files = {"sources/samples.yaml": source, "sources/old.yaml": {"name": "guarded.old", "metrics": {}}, "access/policy.yaml": policy}
    with servers.up(binary, tmp_path_factory.mktemp("policies"), auth=True) as server:
        server.apply({name: json.dumps(content) for name, content in files.items()})
        for second in (NOW - 1, NOW):
            server.cli("admin", "flush", TABLE)
            Metrics.of(server, TABLE).write((labels, [(second * 1000, n)]) for n, labels in enumerate(SERIES))
        yield server


def clients(server, role, table=TABLE):
    token = server.token(role, role)
    return server.rest_as(token), Metrics.of(server, table, token)


def by_host(series):
    return sorted(series, key=lambda labels: labels["host"])


def statuses(metrics, routes):
    parameters = urlencode({"match[]": EVERYTHING, "query": EVERYTHING, "time": NOW})
    return {metrics.request("GET", f"/api/v1/{route}?{parameters}").status for route in routes}


def sample_statuses(metrics):
    body = snappy(encode_query([("__name__", "=", "cpu")], 0, NOW * 1000))
    return statuses(metrics, ["query"]) | {metrics.request("POST", "/api/v1/read", body, V1_HEADERS).status}


def check_labels(metrics, visible):
    assert by_host(metrics.get("series", **{"match[]": EVERYTHING})) == visible
    assert metrics.get("labels") == sorted({name for labels in visible for name in labels})
    for label in ("__name__", "team", "secret"):
        assert metrics.get(f"label/{label}/values") == sorted({labels[label] for labels in visible if label in labels})


@pytest.mark.parametrize("role", RULES)
def test_every_api_shows_only_the_rows_of_the_policy(server, role):
    (rest, metrics), numbers = clients(server, role), RULES[role][1]
    visible = [SERIES[n] for n in numbers]
    assert rest.sql(f"select value, count(*) from {TABLE} group by 1 order by 1") == [[n, 2] for n in numbers]
    assert rest.sql(f"select count(*) from {TABLE} where labels->>'secret' = 'x'") == [[2 * numbers.count(1)]]
    assert sorted(row["value"] for row in rest.get(f"/v1/tables/{TABLE}/rows")["rows"]) == sorted(numbers * 2)
    assert by_host(found["metric"] for found in metrics.get("query", query=EVERYTHING, time=NOW)["result"]) == visible
    found = metrics.read([("team", "!~", "r.d"), ("__name__", "=~", "[cd].+")], NOW * 1000, NOW * 1000)
    assert sorted(samples for _, samples in found) == [[(NOW * 1000, n)] for n in numbers if n not in (0, 2)]
    check_labels(metrics, visible)
    status = metrics.get("status/tsdb")
    assert status["headStats"]["numSeries"] == len(visible)
    assert {pair["name"] for pair in status["seriesCountByLabelValuePair"]} == {"=".join(pair) for s in visible for pair in s.items()}


def test_a_masked_value_leaves_only_the_labels(server):
    rest, metrics = clients(server, "masked_value")
    assert rest.sql(f"select count(*), count(value) from {TABLE}") == [[10, 0]]
    assert sample_statuses(metrics) == {403}
    check_labels(metrics, SERIES)


def test_masked_labels_cannot_be_matched(server):
    rest, metrics = clients(server, "masked_labels")
    assert rest.sql(f"select count(*), count(labels) from {TABLE}") == [[10, 0]]
    assert rest.sql(f"select count(*) from {TABLE} where labels->>'team' = 'red'") == [[0]]
    assert sample_statuses(metrics) | statuses(metrics, LABEL_ROUTES) == {403}


@pytest.mark.parametrize(("role", "table"), [("no_labels", TABLE), ("writer", TABLE), ("stranger", "guarded.missing")])
def test_reads_need_a_grant(server, role, table):
    rest, metrics = clients(server, role, table)
    with pytest.raises(RestError, match=r"returned 40[03]"):
        rest.sql(f"select labels from {table}")
    assert sample_statuses(metrics) | statuses(metrics, LABEL_ROUTES) == {403}


def test_the_rollup_inherits_a_policy_on_a_label(server):
    table, hour = "guarded.old", (NOW // 3600 - 100) * 3600
    Metrics.of(server, table).write((labels, [(hour * 1000 + 5, n)]) for n, labels in enumerate(SERIES))
    server.rest.call("PUT", f"/v1/tables/{table}", {"name": table, "metrics": {"retention": {"raw": "1s", "hourly": "forever"}}})
    wait_for("the expiry", lambda: server.rest.sql(f"select count(*) from {table}") == [[0]])
    for role, step in [("red", "flush"), ("either", "compact"), ("not_blue", "flush")]:
        token, numbers = server.token(f"hourly_{role}", role), RULES[role][1]
        metrics = Metrics.of(server, table, token)
        assert server.rest_as(token).sql(f"select max from {table}_hourly order by 1") == [[n] for n in numbers]
        found = metrics.get("query", query='max_over_time({host=~"h[0-4]",secret=""}[3h])', time=hour + 7200)["result"]
        assert sorted(float(series["value"][1]) for series in found) == numbers
        check_labels(metrics, [SERIES[n] for n in numbers])
        server.cli("admin", step, f"{table}_hourly")
