"""A steady stream of events into a join with a grouped sum: the time until an event is visible, and the memory of all processes."""

import json
import math
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tpch import report
from tpch.dataset import literal

from . import ordinary
from .deployment import Build, Deployment, Target, resident_bytes, started

TABLE = "app.country_sums"
BATCHES_PER_SECOND = 20
POLL_SECONDS = 0.02
# The default block cache of a small machine. With 16 GiB or more, the default alone would exceed the target.
CACHE_BYTES = 256 << 20
# An event that is not visible this long after the end of the stream fails the benchmark.
DRAIN_SECONDS = 600


def write(stele: Deployment, rows: int, size: int, batches: int, start: float) -> None:
    """Sends each batch when it is due, or as soon as the previous one is stored. Keeps a copy for DuckDB."""
    users = rows // ordinary.EVENTS_PER_USER
    with (stele.folder / "stream.ndjson").open("w") as copy:
        for batch in range(batches):
            ids = range(rows + batch * size, rows + (batch + 1) * size)
            events = [{"id": n, "user_id": n * 7919 % users, "at": "2026-01-31T00:00:00Z", "kind": "k0", "cents": n % 1000} for n in ids]
            time.sleep(max(0, start + batch / BATCHES_PER_SECOND - time.monotonic()))
            stele.rest.ingest("raw.events", events)
            copy.writelines(json.dumps(event) + "\n" for event in events)


def watch(stele: Deployment, rows: int, size: int, batches: int) -> tuple[list[float], int]:
    """The latency of each batch from the time when it was due, and the peak memory."""
    latencies: list[float] = []
    start, peak, sampled = time.monotonic() + 0.1, 0, 0.0
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write, stele, rows, size, batches, start)
        while len(latencies) < batches:
            visible = (sum(row["events"] for row in stele.rest.get(f"/v1/tables/{TABLE}/rows")["rows"]) - rows) // size
            now = time.monotonic()
            latencies += [now - start - batch / BATCHES_PER_SECOND for batch in range(len(latencies), visible)]
            if now - sampled > 0.5:
                peak, sampled = max(peak, resident_bytes(stele.server.pid)), now
            if writer.done():
                writer.result()
            if now > start + batches / BATCHES_PER_SECOND + DRAIN_SECONDS:
                raise TimeoutError(f"only {visible} of {batches} batches have reached {TABLE}")
            time.sleep(POLL_SECONDS)
    return sorted(latencies), peak


def run(build: Build, parent: Path | None, rows: int, rate: int, seconds: int) -> list[Target]:
    with started(build, parent, f"--cache-bytes={CACHE_BYTES}") as stele:
        ordinary.load(stele, rows)
        stele.deploy({TABLE: ordinary.QUERIES[TABLE]})
        watched: list[tuple[list[float], int]] = []
        cost = stele.measure(lambda: watched.append(watch(stele, rows, max(1, rate // BATCHES_PER_SECOND), seconds * BATCHES_PER_SECOND)))
        stele.duckdb.execute(f"insert into raw.events by name from read_ndjson_auto({literal(stele.folder / 'stream.ndjson')})")
        duckdb_seconds = stele.check(TABLE)
    [(latencies, peak)] = watched
    p50, p99 = (latencies[math.ceil(len(latencies) * share) - 1] for share in (0.5, 0.99))
    paths = Counter(str(run["path"]).partition(":")[0] for run in cost.runs if run["table_name"] == TABLE)
    header = ["p50, s", "p99, s", "Memory, MiB", "CPU, s", "Runs", "DuckDB's rebuild, s"]
    line = [f"{p50:.2f}", f"{p99:.2f}", peak >> 20, f"{cost.cpu_seconds:.1f}", dict(paths), f"{duckdb_seconds:.2f}"]
    report.table(f"{rate:,} events/s for {seconds} s, over {rows:,} rows", header, [line])
    return [("Stream: seconds until an event is visible, p99", p99, 1), ("Stream: peak memory of all processes, GiB", peak / (1 << 30), 1)]
