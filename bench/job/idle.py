"""The CPU that idle views and idle tablets add, with no events and at a low rate.

No client reads or sends `REFRESH`, because the CPU of those requests would hide an increase.
The added tables are empty, so that no later flush falls into a measurement.
"""

import time
from argparse import Namespace
from pathlib import Path

from harness import derived, processes
from harness.rest import wait_for

from .report import AddOption, Targets, header, row
from .workload import Usage, Workload

DEFAULTS = {"history": 2_000_000, "rate": 100, "seconds": 30}
MAX_RATIO = 1.1
# One view of each group reads the table of many tablets. The others share a table of one tablet.
GROUP_VIEWS = 100
PROJECT_VIEWS = 250
WIDE = "idle.wide"
SET_UP_SECONDS = 900
# The warm-up before each measurement, as a share of --seconds.
WARM_UP_SHARE = 1 / 6


def add_options(add: AddOption) -> None:
    add("--views", type=int, default=1000, help="idle materialized views (default: 1000)")
    add("--tablets", type=int, default=1000, help="of the idle table (default: 1000)")


def run(options: Namespace, folder: Path) -> bool:
    targets, rates = Targets(), (0, options.rate)
    with processes.up(options.binary, folder, *processes.FREE_PG_PORT) as server:
        job = Workload(server, options.history)
        job.build()
        alone = [_measure(job, rate, options.seconds) for rate in rates]
        _add_idle_objects(job, options.views, options.tablets)
        beside = [_measure(job, rate, options.seconds) for rate in rates]
        header("Events/s", "Cores before", "Cores after", "Generator's cores")
        for rate, few, many in zip(rates, alone, beside):
            row(rate, f"{few.cores:.3f}", f"{many.cores:.3f}", f"{many.generator_cores:.3f}")
            targets.at_most(f"{rate:,} events/s: CPU after ÷ before", many.cores / few.cores, MAX_RATIO, 2)
        job.check_results(targets, not options.no_verify)
    return targets.report()


def _measure(job: Workload, rate: int, seconds: int) -> Usage:
    job.stream(rate, int(seconds * WARM_UP_SHARE))
    before = job.usage()
    job.stream(rate, seconds)
    return job.usage() - before


def _add_idle_objects(job: Workload, views: int, tablets: int) -> None:
    """Projects create views faster than statements."""

    def source(view: int) -> str:
        return f"idle.t{view // GROUP_VIEWS}" if view % GROUP_VIEWS else WIDE

    def are_built() -> bool:
        time.sleep(1)
        return all(table["version"] for table in rest.get("/v1/derived")["tables"])

    rest, began = job.server.rest, time.time()
    for name in sorted({WIDE, *map(source, range(views))}):
        split_at = [[key] for key in range(1, tablets if name == WIDE else 1)]
        rest.post("/v1/tables", {"name": name, "key": [{"id": "int64"}], "columns": {"n": "int64"}, "split_at": split_at})
    rest.wait_for_tablets(SET_UP_SECONDS)
    definitions = [{"name": f"idle.v{view}", "sql": f"select id, n + {view} as n from {source(view)}"} for view in range(views)]
    for first in range(0, views, PROJECT_VIEWS):
        derived.apply(rest, definitions[first : first + PROJECT_VIEWS])
    wait_for("the first builds", are_built, SET_UP_SECONDS)
    job.wait_until_quiet()
    print(f"Added {views:,} views and a table of {tablets:,} tablets in {time.time() - began:.0f} s.\n", flush=True)
