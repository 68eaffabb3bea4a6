"""A real Prometheus scrapes and remote-writes through faults. Afterwards, Stele has exactly the samples of Prometheus's own database."""

import itertools
import signal
import struct
import threading
import time
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from harness.rest import Rest, wait_for
from support.metrics import V1_HEADERS, Metrics, encode_query, snappy
from support.prometheus import prometheus

DEADLINE_SECONDS = 240
SCRAPED = [("job", "=", "test")]


class Exporter(BaseHTTPRequestHandler):
    """Counters that reset to zero, and series that come and go."""

    scrapes = itertools.count()

    def do_GET(self):
        scrape = next(self.scrapes)
        lines = [
            f'requests_total{{shard="{shard}"}} {scrape * shard % 97}\n'
            for shard in range(20)
        ]
        self.send_response(200)
        self.send_header("content-type", "text/plain; version=0.0.4")
        self.end_headers()
        self.wfile.write(
            "".join([*lines, f'churn{{pod="{scrape // 2}"}} {scrape / 7}\n']).encode()
        )

    def log_message(self, *_):
        pass


class Sender:
    def __init__(self, real, metrics):
        self.real, self.metrics = real, metrics
        self.wait_for_delivery()
        # Prometheus does not send what it scraped before its queue started.
        self.start = metrics.read([("__name__", "=", "up")])[0][1][0][0]

    def count(self, what):
        return Rest(self.real.address).metric(
            f"prometheus_remote_storage_samples_{what}_total"
        )

    def wait_for_more(self, what, samples=1):
        before = self.count(what)
        wait_for(
            f"{what} samples",
            lambda: self.count(what) >= before + samples,
            DEADLINE_SECONDS,
        )

    def wait_for_delivery(self):
        """Waits until Stele has a scrape that started after this call."""
        now = int(time.time() * 1000)

        def is_delivered():
            is_readable = (
                self.metrics.request(
                    "POST",
                    "/api/v1/read",
                    snappy(encode_query(SCRAPED, now, now)),
                    V1_HEADERS,
                ).status
                == 200
            )
            return is_readable and self.metrics.read([("__name__", "=", "up")], now)

        wait_for("a new sample", is_delivered, DEADLINE_SECONDS)

    def check_nothing_is_missing(self):
        end = int(time.time() * 1000) - 1

        def samples(server):
            return {
                (str(labels), at, struct.pack("d", v))
                for labels, found in server.read(SCRAPED, self.start, end)
                for at, v in found
            }

        self.wait_for_delivery()
        expected = samples(self.real)
        wait_for(
            "all shards of the queue",
            lambda: samples(self.metrics) >= expected,
            DEADLINE_SECONDS,
        )
        assert expected
        assert samples(self.metrics) == expected
        assert self.count("failed") == 0
        print(
            f"{len(expected)} samples, {self.count('retried'):.0f} retries of samples"
        )


@contextmanager
def sending(metrics, folder, **options):
    with ThreadingHTTPServer(("127.0.0.1", 0), Exporter) as exporter:
        threading.Thread(target=exporter.serve_forever, daemon=True).start()
        scrape = {
            "job_name": "test",
            "scrape_interval": "200ms",
            "static_configs": [{"targets": [f"127.0.0.1:{exporter.server_port}"]}],
        }
        queue = {"batch_send_deadline": "100ms", "max_backoff": "500ms"}
        remote = {
            "url": f"{metrics.url}/api/v1/write",
            "queue_config": queue,
            **options,
        }
        config = {"scrape_configs": [scrape], "remote_write": [remote]}
        try:
            with prometheus(
                folder, config, "--scrape.discovery-reload-interval=100ms"
            ) as real:
                yield Sender(real, metrics)
        finally:
            exporter.shutdown()


def kill_and_recover(cluster, sender, victims):
    for process in victims:
        process.kill()
    sender.wait_for_more("in", 100)
    cluster.roles.recover()
    sender.wait_for_delivery()


def test_no_sample_is_lost_when_servers_are_killed(cluster, tmp_path):
    with sending(Metrics.create(cluster, "sender.killed"), tmp_path) as sender:
        kill_and_recover(
            cluster, sender, [*cluster.roles.servers, cluster.roles.gateway]
        )
        sender.check_nothing_is_missing()


@pytest.mark.long
def test_no_sample_is_lost_in_failovers(cluster, tmp_path):
    with sending(Metrics.create(cluster, "sender.failover"), tmp_path) as sender:
        for server in cluster.roles.servers:
            cluster.roles.leader().kill()
            server.kill()
            sender.wait_for_delivery()
            cluster.roles.recover()
        sender.check_nothing_is_missing()


@pytest.mark.long
def test_no_sample_is_lost_in_a_stall(cluster, tmp_path):
    unavailable = 'stele_http_requests_total{route="/timeseries/{table}/api/v1/write",method="POST",status="503"}'
    with sending(Metrics.create(cluster, "sender.stalled"), tmp_path) as sender:
        before = cluster.rest.metric(unavailable)
        try:
            for server in cluster.roles.servers:
                server.signal(signal.SIGSTOP)
            wait_for(
                "a write to get 503",
                lambda: cluster.rest.metric(unavailable) > before,
                DEADLINE_SECONDS,
            )
        finally:
            for server in cluster.roles.servers:
                server.signal(signal.SIGCONT)
        sender.check_nothing_is_missing()


@pytest.mark.long
def test_no_sample_is_lost_over_a_quota(secured, tmp_path):
    metrics = Metrics.create(secured, "sender.throttled")
    access = {
        "basic_auth": {"username": "any", "password": metrics.token},
        "tls_config": {"ca_file": str(secured.ca_file)},
    }
    with sending(metrics, tmp_path, **access) as sender:
        secured.rest.call(
            "PUT", f"/v1/auth/quotas/table/{metrics.table}", {"requests_per_second": 1}
        )
        sender.wait_for_more("retried", 100)
        secured.rest.call("DELETE", f"/v1/auth/quotas/table/{metrics.table}")
        sender.check_nothing_is_missing()
