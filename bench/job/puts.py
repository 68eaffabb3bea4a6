"""The puts that views add at a low rate, on MinIO with latency. No client sends `REFRESH`."""

import re
from argparse import Namespace
from pathlib import Path

from faults.slow_store import URL, slow_store
from harness import processes
from harness.whole_job import LEAVES, VIEWS

from .report import AddOption, Targets, header, row
from .workload import Workload

DEFAULTS = {"history": 200_000, "rate": 10, "seconds": 30}
MAX_ADDED_PUTS, MAX_ADDED_LAZY_PUTS = 5, 0.5
# The phase with a target lag lasts this many times the lag, so that it has whole cycles of runs.
LAZY_CYCLES = 2
# Rounds start at once after a quiet time. The warm-up, a share of --seconds, leaves those out.
WARM_UP_SHARE = 1 / 6
PUTS = re.compile(r'(?m)^stele_object_requests_total\{.*operation="(?:put|multipart|copy)".*\} (\S+)$')


def add_options(add: AddOption) -> None:
    add("--minio", type=Path, help="the minio binary")
    add("--store-ms", type=int, default=20, help="latency of the store (default: 20)")
    add("--target-lag", type=int, default=60, help=f"in seconds; its phase lasts {LAZY_CYCLES} times as long (default: 60)")


def run(options: Namespace, folder: Path) -> bool:
    def measure(views: str, seconds: int) -> tuple[float, int]:
        job.stream(options.rate, int(options.seconds * WARM_UP_SHARE))
        puts, before = _puts(job), job.usage()
        job.stream(options.rate, seconds)
        puts, used = _puts(job) - puts, job.usage() - before
        runs = _fewest_runs(job, before.seconds)
        rows.append((views, seconds, f"{puts / used.seconds:.2f}", f"{used.cores:.2f}", runs, f"{used.generator_cores:.3f}"))
        return puts / used.seconds, runs

    targets, lag = Targets(), f"{options.target_lag} seconds"
    rows: list[tuple[object, ...]] = []
    with (
        slow_store(options.minio, folder, options.store_ms) as variables,
        processes.up(options.binary, folder, *processes.FREE_PG_PORT, f"--store={URL}", variables=variables) as server,
    ):
        job = Workload(server, options.history)
        # The history is flushed first. The baseline is as long as the last phase, so that both have the periodic flushes of the stream.
        server.rest.ended(server.rest.post("/v1/admin/procedures", {"procedure": "flush", "table": "public.hits"})["id"])
        job.wait_until_quiet()
        base, _ = measure("None", LAZY_CYCLES * options.target_lag)
        job.build()
        eager, eager_runs = measure("Default", options.seconds)
        # The other views follow their strictest reader.
        for name in LEAVES:
            job.sql.execute(f"alter materialized view {name} set (target_lag = '{lag}')")
        lazy, lazy_runs = measure(f"`target_lag` of {lag}", LAZY_CYCLES * options.target_lag)
        header("Views", "Seconds", "Puts/s", "Cores", "Fewest runs of a view", "Generator's cores")
        for cells in rows:
            row(*cells)
        targets.at_most("Puts/s that the views add", eager - base, MAX_ADDED_PUTS, 2)
        targets.at_most("The same with the `target_lag`", lazy - base, MAX_ADDED_LAZY_PUTS, 2)
        runs = min(eager_runs, lazy_runs)
        targets.add("Fewest runs of a view in either phase", str(runs), "≥ 1", runs >= 1)
        job.check_results(targets, not options.no_verify)
    return targets.report()


def _puts(job: Workload) -> float:
    """The requests that S3 bills as puts."""
    return sum(map(float, PUTS.findall(job.server.rest.text("GET", "/metrics"))))


def _fewest_runs(job: Workload, since: float) -> int:
    """Views that stand still would cost no puts."""
    runs = job.runs(since)
    return min(runs[name].count if name in runs else 0 for name in VIEWS)
