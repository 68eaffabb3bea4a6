"""Remote read, compared with that of a real Prometheus, and used by one."""

import itertools
import random
import time

import google_crc32c
import pytest
from harness.rest import wait_for
from support.metrics import (
    STALE,
    Metrics,
    encode_query,
    field,
    fields,
    read_varint,
    snappy,
)
from support.prometheus import prometheus

HOUR = 3_600_000
# The start of one of Prometheus's two-hour blocks, so that a short series is one chunk there too.
T = 472_222 * HOUR
ALL = [("__name__", "=~", ".+")]


def generated():
    """Labels whose order differs from that of row keys, and samples with every size of delta."""
    rng = random.Random(1)
    for name, labels in itertools.product(
        "mn",
        [{}, {"a": "x"}, {"a": "x", "b": "y"}, {"a": "x y"}, {"Z": "1"}, {"a": 'é"\\'}],
    ):
        steps = [
            rng.choice([1, 1, 2, 8193, 8194, 65537, 65538])
            for _ in range(rng.randrange(20))
        ] + [1, 524289, 1, 524290]
        values = [0.0, 1.0, 1.0, 1.5, -1e300, 5e-324, rng.random(), float("inf"), STALE]
        yield (
            {"__name__": name} | labels,
            [(at, rng.choice(values)) for at in itertools.accumulate(steps, initial=T)],
        )


@pytest.fixture(scope="module")
def twins(stele, tmp_path_factory):
    with prometheus(tmp_path_factory.mktemp("prometheus")) as real:
        both = Metrics.create(stele, "remote_read.samples"), real
        for server in both:
            server.write(generated())
        yield both


def chunks(server, queries):
    response = server.request("POST", "/api/v1/read", snappy(queries + field(2, 1)))
    assert (
        response.headers["content-type"]
        == "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse"
    )
    at = 0
    while at < len(response.body):
        length, at = read_varint(response.body, at)
        message = response.body[at + 4 : at + 4 + length]
        assert response.body[at : at + 4] == google_crc32c.value(message).to_bytes(
            4, "big"
        )
        frame, at = fields(message), at + 4 + length
        (series,) = map(fields, frame[1])
        # Prometheus may end a chunk with an unused byte.
        yield (
            sum(frame[2]),
            series[1],
            [
                chunk | {4: chunk[4][0].rstrip(b"\0")}
                for chunk in map(fields, series[2])
            ],
        )


@pytest.mark.parametrize(
    "matchers",
    [
        ALL,
        [("a", "=", "x")],
        [*ALL, ("a", "!=", "x")],
        [("__name__", "=", "n"), ("a", "!~", "x.*")],
    ],
)
@pytest.mark.parametrize("end", [T, T + 100_000, T + HOUR])
def test_samples_equal_those_of_prometheus(twins, matchers, end):
    ours, theirs = (server.read(matchers, T, end) for server in twins)
    assert ours
    assert repr(ours) == repr(
        sorted(theirs, key=lambda series: list(series[0].items()))
    )


def test_chunks_equal_those_of_prometheus(twins):
    queries = b"".join(
        encode_query(matchers, T, T + HOUR)
        for matchers in (ALL, [("a", "=", "none")], [("b", "=", "y")])
    )
    ours, theirs = (list(chunks(server, queries)) for server in twins)
    assert len(ours) == 14
    assert ours == theirs


def test_prometheus_queries_by_remote_read(stele, tmp_path):
    metrics, rng = Metrics.create(stele, "remote_read.client"), random.Random(2)
    series = [
        (
            {"__name__": "m", "i": i},
            [(T + n * 1000 + rng.randrange(9), rng.random()) for n in range(500)],
        )
        for i in "abc"
    ]
    metrics.write(series)
    with prometheus(
        tmp_path, {"remote_read": [{"url": f"{metrics.url}/api/v1/read"}]}
    ) as real:
        result = real.get("query", query="m[1h]", time=T // 1000 + 600)["result"]
    assert [
        (
            found["metric"],
            [(round(at * 1000), float(value)) for at, value in found["values"]],
        )
        for found in result
    ] == series


def test_invalid_requests_are_explained(twins):
    for body, status, reason in [
        (b"text", 400, "Snappy"),
        (snappy(encode_query([("a", "=~", "(")], 0, 1)), 400, "regular expression"),
        (snappy(field(2, 7)), 400, "response type"),
        (snappy(encode_query(ALL, 0, 1) * 33), 413, "32 queries"),
    ]:
        response = twins[0].request("POST", "/api/v1/read", body)
        assert (response.status, reason in response.text) == (status, True), (
            response.text
        )
    assert twins[0].read(ALL, T + 1, T - 1) == []


def test_rollups_pass_for_samples_only_on_request(stele):
    metrics = Metrics.create(stele, "remote_read.expired", retention={"raw": "1s", "hourly": "1y"})
    old, labels = (int(time.time()) // 3600 - 72) * HOUR, {"__name__": "m"}
    samples = [(old + 1, 1), (old + 2, 2), (old + 3, 3), (old + HOUR, 4), (old + 72 * HOUR, 5)]
    metrics.write([(labels, samples)])
    wait_for("the expiry", lambda: len(stele.rest.sql(f"select * from {metrics.table}")) == 1)
    for options, refusal in [("", "are rolled up"), ("?rollups=yes", "takes only")]:
        with pytest.raises(AssertionError, match=refusal):
            metrics.read(ALL, options=options)
    assert metrics.read(ALL, old + 3) == [(labels, samples[2:])]
    assert metrics.read(ALL, options="?rollups=first_last") == [(labels, [samples[0], *samples[2:]])]
