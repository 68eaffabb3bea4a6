"""Each gateway's share of the views' CPU. All requests go to the first gateway."""

import time
from argparse import Namespace
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

from harness import processes

from .probes import Lag, Probes, failures
from .report import AddOption, Targets, header, row
from .workload import RUN_LOG_SECONDS, Workload

DEFAULTS = {"history": 200_000, "rate": 5000, "seconds": 30}
NAMES = ["gateway1", "gateway2", "gateway3"]
MAX_SHARE = 0.5
SHARES = """select runner, count(distinct table_name), count(*), coalesce(sum(cpu_ms), 0)
    from system.runs where started_at >= %s and started_at < %s group by 1"""


def add_options(add: AddOption) -> None:
    add("--warm-up", type=int, default=30, help="seconds for the master to learn the loads and assign the views (default: 30)")


def run(options: Namespace, folder: Path) -> bool:
    targets = Targets()
    with ExitStack() as stack:
        job = _start(stack, options, folder)
        job.build()
        job.stream(options.rate, options.warm_up)
        before = job.usage()
        with Probes(job) as probes:
            refreshes = probes.refreshes()
            job.stream(options.rate, options.seconds)
            after = job.usage()
        used, lags = after - before, [view.result() for view in refreshes]
        time.sleep(RUN_LOG_SECONDS)
        share = _print_shares(job, before.seconds, after.seconds)
        targets.at_most("Largest share of the views' CPU", share, MAX_SHARE, 2)
        targets.add(f"Median and worst lag at {options.rate:,} events/s, s", str(Lag.of(lags)))
        targets.add("Cores of all processes", f"{used.cores:.2f}")
        targets.add("Generator's cores", f"{used.generator_cores:.3f}")
        targets.at_most("Failed `REFRESH` statements", failures(lags), 0)
        job.check_results(targets, not options.no_verify)
    return targets.report()


def _start(stack: ExitStack, options: Namespace, folder: Path) -> Workload:
    """One master, one tablet server and the gateways."""
    first = [*processes.FREE_PG_PORT, f"--name={NAMES[0]}"]
    cluster = stack.enter_context(processes.cluster(options.binary, folder, servers=1, gateway_options=first, master_count=1, workers=None))
    others = [*cluster.masters, *cluster.servers]
    for name in NAMES[1:]:
        command = [options.binary, "gateway", f"--masters={cluster.masters[0].address}", f"--name={name}"]
        others.append(stack.enter_context(processes.Process(command, folder / f"{name}.log")))
    return Workload(cluster.gateway, options.history, others)


def _print_shares(job: Workload, start: float, end: float) -> float:
    """Returns the largest share. It is NaN if no run took any CPU."""
    times = [datetime.fromtimestamp(at, UTC) for at in (start, end)]
    found = {runner: list(map(int, counts)) for runner, *counts in job.sql.execute(SHARES, times)}
    total = sum(millis for *_, millis in found.values()) or float("nan")
    header("Gateway", "Views", "Runs", "CPU, s", "Share")
    shares = []
    for runner in sorted({*NAMES, *found}):
        views, runs, millis = found.get(runner, (0, 0, 0))
        shares.append(millis / total)
        row(runner, views, runs, f"{millis / 1000:.1f}", f"{millis / total:.2f}")
    return max(shares)
