"""Remote write 1.0 and 2.0: what is stored, and what a sender is told."""

import http.client
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from harness.rest import wait_for
from support import servers
from support.metrics import (
    STALE,
    V1_HEADERS,
    V2_HEADERS,
    Metrics,
    encode_v1,
    encode_v2,
    field,
    snappy,
    varint,
)

T = 1_700_000_000_000
WRITTEN = "x-prometheus-remote-write-samples-written"
ONE = [({"__name__": "one"}, [(T, 1.0)])]
both_versions = pytest.mark.parametrize("version", [1, 2])


@pytest.fixture(scope="module")
def metrics(stele):
    return Metrics.create(stele, "remote_write.samples")


def test_concurrent_first_writes_create_the_default_table(binary, tmp_path):
    with (
        servers.up(binary, tmp_path, auth=True) as server,
        ThreadPoolExecutor(4) as pool,
    ):
        server.apply(
            {
                "access/agent.yaml": "roles: {agent: {grants: [{on: 'metrics.*', rights: [write]}]}}"
            }
        )
        assert Metrics.of(server, token=server.token("nobody")).send(ONE).status == 403
        assert Metrics.of(server).read([]) == []
        assert "metrics.samples" not in str(server.rest.get("/v1/tables"))
        agent = Metrics.of(server, token=server.token("prometheus", "agent"))
        list(pool.map(agent.write, [ONE] * 4))
        assert Metrics.of(server).read([]) == ONE
        events = server.rest.get("/v1/auth/audit?kind=admin&principal=prometheus")[
            "events"
        ]
        assert {event["action"] for event in events} == {"POST timeseries/create-table"}


@both_versions
def test_values_keep_their_bits(metrics, version):
    labels = {"__name__": f"bits{version}", "Upper": "é", "dotted.name": 'a"\\\n'}
    values = [5.0, 0.0, 7.0, -0.0, STALE, float("nan"), float("-inf"), 5e-324]
    metrics.write(
        [([*reversed(labels.items()), ("empty", "")], list(enumerate(values, -1)))],
        version,
    )
    ((found, samples),) = metrics.read([("__name__", "=", f"bits{version}")])
    assert found == labels
    assert [struct.pack("<qd", *sample) for sample in samples] == [
        struct.pack("<qd", *sample) for sample in enumerate(values, -1)
    ]


@both_versions
@pytest.mark.parametrize(
    ("labels", "at", "reason"),
    [
        ([("__name__", "bad"), ("a", "1"), ("a", "2")], T, 'duplicate label "a"'),
        ({"a": "1"}, T, "no metric name"),
        ({"__name__": "bad", "": "1"}, T, "empty name"),
        ({"__name__": "bad", "a": b"\xff"}, T, "UTF-8"),
        ({"__name__": "bad", "a": "x" * 5000}, T, "4084"),
        ({"__name__": "bad"}, T * 10**6, "check its unit"),
    ],
)
def test_a_bad_sample_gets_400_and_the_rest_is_stored(
    metrics, version, labels, at, reason
):
    case = f"{reason} {version}"
    good = [
        ({"__name__": name, "case": case}, [(T, 1.0)]) for name in ("first", "last")
    ]
    metrics.write(ONE)
    response = metrics.send([good[0], (labels, [(at, 1.0)]), good[1]], version)
    assert (response.status, response.headers[WRITTEN]) == (400, "2")
    assert "stored 2 of 3 samples" in response.text
    assert reason in response.text
    assert metrics.read([("case", "=", case)]) == good
    assert metrics.read([("__name__", "=", "bad")]) == []


@pytest.mark.parametrize(
    ("version", "number", "status", "reason"),
    [
        (2, 4, 400, "exemplars"),
        (1, 3, 204, ""),
        (2, 5, 204, ""),
    ],
)
def test_exemplars_and_metadata(metrics, version, number, status, reason):
    response = metrics.send(ONE, version, extra=field(number, b""))
    assert (response.status, response.headers[WRITTEN]) == (status, "1")
    assert reason in response.text


def test_an_unreadable_request_stores_nothing(metrics):
    series = [({"__name__": "unreadable"}, [(T, 1.0)])] * 2
    for status, body, headers in [
        (415, snappy(encode_v2(series)), V1_HEADERS),
        (415, snappy(encode_v1(series)), V2_HEADERS),
        (415, snappy(encode_v1(series)), {"content-encoding": "zstd"}),
        (415, b"{}", {"content-type": "application/json"}),
        (400, encode_v1(series), V1_HEADERS),
        (400, snappy(encode_v1(series)[:-1]), V1_HEADERS),
        (413, varint(2**31) + b"\0x", V1_HEADERS),
    ]:
        response = metrics.request("POST", "/api/v1/write", body, headers)
        assert (response.status, response.headers[WRITTEN]) == (status, "0"), (
            response.text
        )
    assert metrics.read([("__name__", "=", "unreadable")]) == []


def test_a_large_request_is_stored_and_counted(stele, metrics):
    counter = 'stele_samples_received_total{protocol="remote_write_1",outcome="stored"}'
    before = stele.rest.metric(counter)
    series = [
        ({"__name__": "large", "id": f"{index:04}" * 750}, [(T, index)])
        for index in range(1500)
    ]
    metrics.write(series)
    assert metrics.read([("__name__", "=", "large")]) == series
    assert stele.rest.metric(counter) - before == len(series)


def test_samples_that_the_table_refuses_are_not_acknowledged(stele):
    metrics = Metrics.create(
        stele, "remote_write.limited", max_series=1, retention={"raw": "30d"}
    )
    now = int(time.time()) * 1000
    metrics.write([({"__name__": "known"}, [(now, 1)])])
    response = metrics.send(
        [
            ({"__name__": "known"}, [(T, 2), (now + 1, 3)]),
            ({"__name__": "new"}, [(now, 4)]),
        ]
    )
    assert (response.status, response.headers[WRITTEN]) == (400, "1")
    assert "max_series" in response.text
    assert "retention" in response.text
    assert metrics.read([]) == [({"__name__": "known"}, [(now, 1), (now + 1, 3)])]


def test_the_parameter_selects_a_metrics_table(stele, metrics):
    stele.rest.post(
        "/v1/tables",
        {
            "name": "remote_write.plain",
            "key": [{"id": "string"}],
            "columns": {"n": "int64"},
        },
    )
    series = [({"__name__": "selected"}, [(T, 1.0)])]
    for table, status in [
        (metrics.table, 204),
        ("remote_write.missing", 404),
        ("remote_write.plain", 400),
        ("system.runs", 400),
    ]:
        assert (
            Metrics.of(stele)
            .request("POST", f"/api/v1/write?table={table}", snappy(encode_v1(series)))
            .status
            == status
        )
    assert metrics.read([("__name__", "=", "selected")]) == series


def test_a_full_write_buffer_answers_503(binary, tmp_path):
    with servers.up(binary, tmp_path, f"--write-buffer-bytes={1 << 20}") as server:
        metrics = Metrics.of(server)
        metrics.write(ONE)

        def refusals_during_an_upload():
            with closing(http.client.HTTPConnection(server.address)) as unfinished:
                unfinished.request(
                    "POST", "/write", b"#" * (1 << 20), {"content-length": str(2 << 20)}
                )
                wait_for(
                    "a full buffer",
                    lambda: server.rest.metric("stele_write_buffer_bytes") >= 1 << 20,
                )
                return [
                    response
                    for response in [metrics.send(ONE)]
                    if response.status != 204
                ]

        (refusal,) = wait_for("a refusal", refusals_during_an_upload)
        assert (refusal.status, "retry-after" in refusal.headers) == (503, True)
        metrics.write(ONE)
