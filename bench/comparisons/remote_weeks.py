"""A random user's last week from MinIO with 80 ms of latency: from the disk cache, and without it."""

import http.client
import random
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness import processes
from harness.server import AUTH_HEADERS
from tpch import report

from . import slow_store, weeks
from .run import Run
from .server import GIB, Stele
from .slow_store import SlowStore
from .weeks import TABLE, Events

LATENCY_SECONDS = 0.08
CLIENTS = 4
# The cache holds the whole table, whose events take far less than this.
DISK_CACHE_BYTES_PER_EVENT = 100
WARM_UP_READS, MAX_WARM_UP_ROUNDS, TIMED_READS, UNCACHED_READS = 1000, 250, 3000, 200
# The disk cache is warm once reads make fewer requests than this.
WARM_REQUESTS_PER_READ = 0.001
# S3's list price of one GET a second, as in the sizing guide.
DOLLARS_PER_MONTH = 1.04


@dataclass
class Reads:
    millis: list[float]
    requests_per_read: float
    bytes_per_read: float

    @property
    def p99(self) -> float:
        return statistics.quantiles(self.millis, n=100)[98]

    def cells(self) -> list[str]:
        times = [f"{statistics.median(self.millis):.1f}", f"{self.p99:.1f}"]
        monthly = 100 * self.requests_per_read * DOLLARS_PER_MONTH
        return [*times, f"{self.requests_per_read:.3f}", f"{self.bytes_per_read:,.0f}", f"${monthly:,.0f}"]


def store_reads(stele: Stele) -> tuple[float, float]:
    """The GET requests and the bytes that the server has read from the store."""
    lines = stele.rest.text("GET", "/metrics").splitlines()

    def total(name: str, label: str) -> float:
        return sum(float(line.split()[-1]) for line in lines if line.startswith(name + "{") and label in line)

    return total("stele_object_requests_total", 'operation="get"'), total("stele_object_bytes_total", 'direction="read"')


def read_weeks(stele: Stele, events: Events, count: int, rng: random.Random) -> Reads:
    def client(users: list[int]) -> list[float]:
        millis = []
        with closing(http.client.HTTPConnection(stele.process.address)) as connection:
            for user in users:
                started = time.perf_counter()
                connection.request("GET", weeks.path(user), headers=AUTH_HEADERS)
                response = connection.getresponse()
                body = response.read()
                millis.append((time.perf_counter() - started) * 1000)
                if response.status != 200:
                    raise AssertionError(f"a read returned {response.status}: {body!r}")
        return millis

    users, before = [rng.randrange(events.users) for _ in range(count)], store_reads(stele)
    with ThreadPoolExecutor(CLIENTS) as pool:
        millis = [took for own in pool.map(client, [users[at::CLIENTS] for at in range(CLIENTS)]) for took in own]
    requests, size = store_reads(stele)
    return Reads(millis, (requests - before[0]) / count, (size - before[1]) / count)


@contextmanager
def up(run: Run, folder: Path, store: SlowStore, disk_cache_bytes: int) -> Iterator[Stele]:
    """It starts, loads and stops without latency, which would only cost time."""
    store.latency_seconds = 0
    options = [*processes.FREE_PG_PORT, f"--store={store.url}", f"--disk-cache-bytes={disk_cache_bytes}"]
    variables = store.variables() | weeks.limits(run)
    with processes.up(run.binary, folder, *options, variables=variables) as process:
        process.rest.wait_for_tablets()
        stele = Stele(run.binary, process)
        with stele.connection:
            yield stele
        store.latency_seconds = 0
        process.stop()


def measure(run: Run, minio: Path, events: Events) -> dict[str, Reads]:
    rng, found = random.Random(1), {}
    with run.scratch() as folder, slow_store.started(minio, folder) as store:
        with up(run, folder, store, max(GIB, events.rows * DISK_CACHE_BYTES_PER_EVENT)) as stele:
            stele.rest.post("/v1/tables", weeks.SPEC)
            stele.command("ingest", TABLE, events.file)
            stele.settle()
            events.check_weeks(run, stele)
            for _ in range(MAX_WARM_UP_ROUNDS):
                if read_weeks(stele, events, WARM_UP_READS, rng).requests_per_read < WARM_REQUESTS_PER_READ:
                    break
            store.latency_seconds = LATENCY_SECONDS
            found["Disk cache"] = read_weeks(stele, events, TIMED_READS, rng)
        with up(run, folder, store, 0) as stele:
            stele.settle()
            store.latency_seconds = LATENCY_SECONDS
            found["No disk cache, after a restart"] = read_weeks(stele, events, UNCACHED_READS, rng)
            store.latency_seconds = 0
            read_weeks(stele, events, WARM_UP_READS, rng)
            store.latency_seconds = LATENCY_SECONDS
            found["No disk cache, warm block cache"] = read_weeks(stele, events, UNCACHED_READS, rng)
    return found


def remote_weeks(run: Run) -> None:
    if run.minio is None:
        run.fail("the part `remote-weeks` needs --minio: install conda-forge's package minio-server")
        return
    lines: list[list[object]] = []
    for rows in weeks.sizes(run):
        found = measure(run, run.minio, Events(run, rows))
        lines += [[rows, cache, *reads.cells()] for cache, reads in found.items()]
        run.at_most(f"a user's week of {rows} events from the disk cache: p99, ms", found["Disk cache"].p99, 20)
    header = ["Events", "Cache", "p50, ms", "p99, ms", "GETs per read", "Bytes per read", "100 reads/s on S3, a month"]
    report.table(f"A user's week on MinIO with {LATENCY_SECONDS * 1000:.0f} ms of latency", header, lines)
