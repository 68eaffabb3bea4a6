"""Native histograms through remote write, storage and remote read, and beside a real Prometheus."""

import itertools
import random
import threading
import time
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from harness.rest import wait_for
from support.histograms import (
    Histogram,
    assert_same_answer,
    bucket_fields,
    read_mixed,
    write_mixed,
    zigzag,
)
from support.metrics import STALE, Metrics, field, varint
from support.prometheus import PROMETHEUS_3, needs_prometheus_3, prometheus

T = 1_767_225_600_000
VARIED = {
    T: Histogram({-3: 2, -2: 1, 70: 9}, schema=3, negative={1: 4}),
    T + 1000: 7.0,
    T + 2000: Histogram({0: 0.5, 1: 2.25}, schema=-4, hint=3),
    T + 3000: Histogram({0: 1, 2: 5}, schema=-53, bounds=(-0.1, 2.5), hint=1),
    T + 4000: Histogram({}, sum=0.0),
}
COUNTS = [
    "latency[5s]",
    "latency",
    "sum(latency)",
    "histogram_count(latency)",
    "histogram_sum(latency)",
]
ESTIMATES = [
    "sum(rate(latency[3s]))",
    "increase(latency[3s])",
    "resets(latency[3s])",
    "histogram_quantile(0.9, rate(latency[3s]))",
    "histogram_fraction(0, 1.3, latency)",
    "histogram_stddev(latency)",
    "avg_over_time(latency[3s])",
]


@pytest.fixture(scope="module")
def metrics(stele):
    return Metrics.create(stele, "native.samples")


@pytest.mark.parametrize("version", [1, 2])
def test_every_kind_of_histogram_is_read_back(stele, metrics, version):
    response = write_mixed(metrics, {"__name__": f"v{version}"}, VARIED, version)
    assert [
        response.headers[f"x-prometheus-remote-write-{kind}-written"]
        for kind in ("samples", "histograms")
    ] == ["1", "4"]
    assert read_mixed(metrics, f"v{version}") == VARIED
    assert stele.rest.sql(
        f"select count(*), sum(value) from native.samples where name = 'v{version}'"
    ) == [[5, 7]]


def test_a_fine_schema_is_reduced_and_a_stale_histogram_ends_its_series(metrics):
    write_mixed(
        metrics,
        {"__name__": "fine"},
        {
            T: Histogram({0: 1, 1: 2, 4: 3, 5: 4}, schema=10),
            T + 1000: Histogram({}, sum=STALE),
        },
    )
    assert read_mixed(metrics, "fine")[T] == Histogram({0: 1, 1: 5, 2: 4}, schema=8)
    assert [
        len(metrics.get("query", query="fine", time=T // 1000 + later)["result"])
        for later in (0, 2)
    ] == [1, 0]


def test_an_invalid_histogram_costs_only_itself(metrics):
    for encoded, reason in [
        (Histogram({0: 1}, schema=-5).encode(T), "schema is -5"),
        (Histogram({0: 2, 1: -1}).encode(T), "negative"),
        (Histogram({0: 1}).encode(T) + field(1, 9), "its count is 9"),
        (
            Histogram({0: 1}).encode(T) + field(11, field(2, 2**32 - 1)),
            "spans do not match",
        ),
        (Histogram({3: 1}, schema=-53, bounds=(1,)).encode(T), "custom bounds"),
        (
            Histogram(dict.fromkeys(range(10_001), 1)).encode(T),
            "more than 10000 buckets",
        ),
        (b"\xff", "not a valid protobuf"),
    ]:
        response = metrics.send(
            [({"__name__": "bad"}, [(T + 1, 1)])], extra=field(4, encoded)
        )
        assert (
            response.status,
            "stored 1 of 2" in response.text,
            reason in response.text,
        ) == (400, True, True), response.text
    assert read_mixed(metrics, "bad") == {T + 1: 1}


def test_overwrites_survive_flushes_compactions_and_crashes(cluster):
    table, rng, model = "native.durable", random.Random(1), {}
    metrics = Metrics.create(cluster, table)
    for step in ("flush", "flush", "compact", "crash", "compact"):
        values = (
            Histogram(
                {rng.randrange(-9, 9): rng.randrange(1, 99) for _ in range(6)},
                rng.random(),
            )
            for _ in range(1200)
        )
        samples = {
            T + 60_000 * rng.randrange(3000): rng.choice([value, value, value.sum])
            for value in values
        }
        write_mixed(metrics, {"__name__": "m"}, samples)
        model |= samples
        if step == "crash":
            for server in cluster.roles.servers:
                server.kill()
            cluster.roles.recover()
        else:
            cluster.cli("admin", step, table)
        assert read_mixed(metrics, "m") == model, step


class Exporter(BaseHTTPRequestHandler):
    """Two histograms in the protobuf exposition format, which gain buckets and are reset."""

    scrapes = itertools.count()

    def do_GET(self):
        family, age = (
            field(1, "latency") + field(2, "Time to answer") + field(3, 4),
            next(self.scrapes) % 17 + 1,
        )
        for schema in (1, 3):
            buckets = {index: age * (index + 4) for index in range(-3, age // 3, 2)}
            header = (
                field(1, sum(buckets.values()) + 2 * age)
                + field(2, age * 9.7)
                + field(5, zigzag(schema))
            )
            histogram = (
                header
                + field(6, 0.001)
                + field(7, age)
                + bucket_fields(9, {2: age})
                + bucket_fields(12, buckets)
            )
            family += field(
                4,
                field(1, field(1, "schema") + field(2, str(schema)))
                + field(7, histogram),
            )
        self.send_response(200)
        self.send_header(
            "content-type",
            "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited",
        )
        self.end_headers()
        self.wfile.write(varint(len(family)) + family)

    def log_message(self, *_):
        pass


@pytest.fixture
def exporter():
    with ThreadingHTTPServer(("127.0.0.1", 0), Exporter) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.long
@pytest.mark.parametrize("version", [1, pytest.param(2, marks=needs_prometheus_3)])
def test_a_real_prometheus_gives_the_same_answers(stele, exporter, tmp_path, version):
    metrics = Metrics.create(stele, f"native.sent_{version}")
    scrape = {
        "job_name": "test",
        "scrape_interval": "200ms",
        "static_configs": [{"targets": [exporter]}],
    }
    write = {
        "url": f"{metrics.url}/api/v1/write",
        "send_native_histograms": True,
        "queue_config": {"batch_send_deadline": "200ms", "max_shards": 1},
    }
    write |= (
        {"protobuf_message": "io.prometheus.write.v2.Request"}
        if version == 2
        else {"metadata_config": {"send_interval": "1s"}}
    )
    config = {
        "scrape_configs": [
            scrape | ({"scrape_native_histograms": True} if PROMETHEUS_3 else {})
        ],
        "remote_write": [write],
    }
    with prometheus(
        tmp_path,
        config,
        "--enable-feature=native-histograms,metadata-wal-records",
        program=PROMETHEUS_3,
    ) as real:
        wait_for(
            "a histogram", lambda: metrics.get("query", query="latency")["result"], 120
        )
        end = int(time.time()) + 8
        wait_for(
            "later scrapes",
            lambda: metrics.read([("__name__", "=", "up")], end * 1000 + 1),
            120,
        )
        # Prometheus 2 interpolates and extrapolates differently.
        for query, at in itertools.product(
            COUNTS + ESTIMATES if PROMETHEUS_3 else COUNTS[1:], (end - 1, end)
        ):
            assert_same_answer(metrics, real, query, at)
        # Prometheus 3.14 writes no metadata to its WAL despite the flag, and so sends none with remote write 2.0.
        with urllib.request.urlopen(f"{real.url}/metrics") as response:
            if version == 2 and b'type="metadata"' not in response.read():
                return
        assert wait_for(
            "the metadata", lambda: metrics.get("metadata", metric="latency")
        ) == real.get("metadata", metric="latency")


@needs_prometheus_3
def test_a_real_prometheus_reads_histogram_chunks(metrics, tmp_path):
    growing = {
        T + 5000 + at * 1000 + at * at % 7: Histogram(
            {-40: at % 170 + 1, at // 200: 3}, at / 7, 2
        )
        for at in range(400)
    }
    write_mixed(metrics, {"__name__": "chunked"}, VARIED | growing)
    with prometheus(
        tmp_path,
        {"remote_read": [{"url": f"{metrics.url}/api/v1/read", "read_recent": True}]},
        program=PROMETHEUS_3,
    ) as real:
        for query in (
            "chunked[1h]",
            "increase(chunked[390s])",
            "resets(chunked[390s])",
        ):
            assert_same_answer(metrics, real, query, T // 1000 + 405)
