"""Metadata, Prometheus pairs, `delete_series` and the count of active series."""

import itertools
import json
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode

import pytest
from harness.rest import wait_for
from support.histograms import Histogram, read_mixed, write_mixed
from support.metrics import V1_HEADERS, V2_HEADERS, Metrics, encode_v2, field, snappy

SECOND = 1_767_225_600
T = SECOND * 1000


def describe(metrics, name, kind, text):
    body = snappy(field(3, field(1, kind) + field(2, name) + field(4, text)))
    assert metrics.request("POST", "/api/v1/write", body, V1_HEADERS).status == 204


def delete(metrics, *selectors, **parameters):
    return metrics.request(
        "POST",
        "/api/v1/admin/tsdb/delete_series?"
        + urlencode({"match[]": selectors} | parameters, doseq=True),
    )


def values(metrics):
    return {
        " ".join(labels.values()): [value for _, value in samples]
        for labels, samples in metrics.read([])
    }


def test_metadata_of_both_protocol_versions(stele):
    metrics = Metrics.create(stele, "described.samples")
    metrics.write([({"__name__": "jobs_total"}, [(T, 1)])])
    for text in ("a", "b", "a", "é" * 300, "beyond the limit"):
        describe(metrics, "jobs", 1, text)
    describe(metrics, "without_samples", 2, "x")
    body = encode_v2(
        [({"__name__": "wait_bucket"}, [(T, 1)])],
        field(5, field(1, 3) + field(3, 3) + field(4, 4)),
    )
    assert (
        metrics.request(
            "POST",
            "/api/v1/write",
            snappy(body + field(4, "Waiting") + field(4, "seconds")),
            V2_HEADERS,
        ).status
        == 204
    )
    jobs = [
        {"type": "counter", "help": text, "unit": ""} for text in ("é" * 256, "b", "a")
    ]
    wait = {"wait": [{"type": "histogram", "help": "Waiting", "unit": "seconds"}]}
    assert metrics.get("metadata") == {"jobs": jobs} | wait
    assert metrics.get("metadata", metric="wait", limit=-1) == wait
    assert metrics.get("metadata", limit=1, limit_per_metric=1) == {"jobs": jobs[:1]}


def test_one_replica_of_each_pair_is_stored(cluster):
    metrics = Metrics.create(cluster, "pairs.steady", deduplicate={"failover": "1h"})

    def write(replica):
        return write_mixed(
            metrics,
            {"__name__": "up", "cluster": "eu", "__replica__": str(replica)},
            {T + replica: replica},
            2,
        )

    with ThreadPoolExecutor(8) as pool:
        assert {
            response.headers["x-prometheus-remote-write-samples-written"]
            for response in pool.map(write, range(8))
        } == {"1"}
    (elected,) = values(metrics)["up eu"]
    senders = [
        {"cluster": "eu", "__replica__": "9"},
        {"cluster": "us", "__replica__": "9"},
        {"cluster": "alone"},
        {"__replica__": "9"},
    ]
    metrics.write(({"__name__": "up"} | labels, [(T + 9, 9)]) for labels in senders)
    assert values(metrics) == {
        "up eu": [elected],
        "up us": [9],
        "up alone": [9],
        "up 9": [9],
    }


def test_the_standby_takes_over_from_a_silent_replica(stele):
    settings = {"cluster_label": "prometheus", "replica_label": "pod", "failover": "1s"}
    metrics, times = (
        Metrics.create(stele, "pairs.failing", deduplicate=settings),
        itertools.count(T),
    )

    def write(replica):
        metrics.write(
            [
                (
                    {"__name__": "up", "prometheus": "k8s", "pod": str(replica)},
                    [(next(times), replica)],
                )
            ]
        )
        return values(metrics)["up k8s"]

    assert write(1) == [1]
    wait_for("the failover", lambda: write(2) == [1, 2])
    stele.rest.call(
        "PUT",
        "/v1/tables/pairs.failing",
        {
            "name": "pairs.failing",
            "metrics": {"deduplicate": settings | {"failover": "1h"}},
        },
    )
    assert [write(1), write(2)] == [[1, 2], [1, 2, 2]]


def test_series_are_counted_and_deleted_across_tablets(stele):
    stele.rest.post(
        "/v1/tables",
        {"name": "pruned.samples", "metrics": {"max_series": 50}, "split_at": [["b"]]},
    )
    metrics = Metrics.of(stele, "pruned.samples")
    metrics.write(
        ({"__name__": name, "job": job}, [(T + at * 1000, at) for at in range(4)])
        for name in ("a", "ab", "c")
        for job in "xy"
    )
    assert metrics.get("status/active_series") == {"activeSeries": 6, "limit": 50}
    assert 'stele_table_active_series{table="pruned.samples"} 6' in stele.rest.text(
        "GET", "/metrics"
    )
    before = values(metrics)
    for selectors, parameters in [
        ([], {}),
        (["a", "{"], {}),
        (['{job=~".*"}'], {}),
        (["a"], {"ende": 1}),
        (["a"], {"end": ""}),
        (["a"], {"start": 2, "end": 1}),
    ]:
        assert delete(metrics, *selectors, **parameters).status == 400, (
            selectors,
            parameters,
        )
    assert values(metrics) == before
    assert delete(metrics, '{job="x"}', start=SECOND + 1, end=SECOND + 2).status == 204
    assert delete(metrics, "a", 'c{job="y"}', "absent").status == 204
    metrics.write([({"__name__": "a", "job": "x"}, [(T, 9)])])
    for step in ("flush", "compact"):
        stele.cli("admin", step, "pruned.samples")
        assert values(metrics) == {
            "a x": [9],
            "ab x": [0, 3],
            "ab y": [0, 1, 2, 3],
            "c x": [0, 3],
        }


@pytest.mark.long
def test_a_delete_reaches_the_rollups_of_expired_hours(stele):
    metrics, hour = (
        Metrics.create(stele, "pruned.old", retention={"raw": "1s", "hourly": "1y"}),
        (int(time.time()) // 3600 - 48) * 3600,
    )
    metrics.write(
        (
            {"__name__": "m", "job": job},
            [((hour + at * 3600) * 1000, at) for at in range(3)],
        )
        for job in "xyz"
    )
    wait_for("the expiry", lambda: not stele.rest.sql("select * from pruned.old"), 120)
    assert [
        delete(metrics, 'm{job="x"}').status,
        delete(metrics, 'm{job="y"}', start=hour + 3600).status,
    ] == [204, 204]
    assert stele.rest.sql(
        "select labels->>'job', count(*) from pruned.old_hourly group by 1 order by 1"
    ) == [["y", 1], ["z", 3]]


def test_rights_row_policies_and_the_audit_log(secured):
    table, rights = (
        "kept.samples",
        {
            "kept_sender": ["write"],
            "kept_viewer": ["read"],
            "kept_tenant": ["read", "write"],
            "kept_owner": ["read", "write"],
        },
    )
    rules = dict.fromkeys(rights, "true") | {
        "kept_tenant": "name <> 'secret' and time < '2026-01-02'"
    }
    policy = {
        "roles": {
            role: {"grants": [{"on": table, "rights": own}]}
            for role, own in rights.items()
        },
        "row_policies": {table: rules},
    }
    secured.apply(
        {
            "sources/kept.yaml": json.dumps({"name": table, "metrics": {}}),
            "access/kept.yaml": json.dumps(policy),
        }
    )
    sender, viewer, tenant, owner = clients = [
        Metrics.of(secured, table, secured.token(role, role)) for role in rights
    ]
    early = {T: Histogram({1: 2}), T + 1: 5.0, T + 2: Histogram({1: 3})}
    for name in ("public", "secret"):
        write_mixed(sender, {"__name__": name}, early | {T + 10**9: Histogram({1: 4})})
        describe(sender, name, 3, name)
    assert [read_mixed(tenant, "public"), read_mixed(tenant, "secret")] == [early, {}]
    assert [list(client.get("metadata")) for client in (viewer, tenant)] == [
        ["public", "secret"],
        ["public"],
    ]
    assert [
        client.request("GET", "/api/v1/status/active_series").status
        for client in clients
    ] == [403, 200, 403, 200]
    assert (
        viewer.request(
            "POST",
            "/api/v1/otlp/v1/metrics",
            b"{}",
            {"content-type": "application/json"},
        ).status
        == 403
    )
    assert [delete(client, "public").status for client in (sender, viewer, tenant)] == [
        403
    ] * 3
    assert delete(owner, "secret").status == 204
    assert list(values(owner)) == list(owner.get("metadata")) == ["public"]
    query = "select principal, object from system.audit where action = 'POST timeseries/delete-series' and status = 200"
    assert wait_for("the audit event", lambda: secured.rest.sql(query)) == [
        ["kept_owner", f"{table} match[]=secret"]
    ]
