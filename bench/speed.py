#!/usr/bin/env python3
"""Compares `stele up` with DuckDB, DataFusion and PostgreSQL, and checks Stele's speed targets.

Data is loaded with `stele ingest` and queried at once, through the PostgreSQL port. Every answer is checked against DuckDB's.
Nothing is flushed or compacted by hand. Results go to stdout as Markdown, and progress
to stderr. The exit code is 1 if an answer differs, a part cannot run, or a target is missed.

Needs Linux and the packages of requirements.txt. queries.md describes the parts.
"""

import argparse
import shlex
import signal
import sys
from collections.abc import Callable
from importlib.metadata import version
from pathlib import Path

from comparisons import events, growth, remote_weeks, rows, warehouse, weeks
from comparisons.run import Run
from tpch import report
from tpch.stele import run_command

DEFAULT_PARTS: dict[str, Callable[[Run], None]] = {
    "events": events.ordinary,
    "tpcds": warehouse.tpcds,
    "tpch-decimal": warehouse.tpch,
    "rows": rows.single_rows,
    "latency": warehouse.latency,
}
# Tables that outgrow the memory of a 2 GiB container. `--parts large` selects all of these.
LARGE_PARTS: dict[str, Callable[[Run], None]] = {
    "weeks": weeks.weeks,
    "remote-weeks": remote_weeks.remote_weeks,
    "spills": growth.spills,
    "history": growth.history,
}
PARTS: dict[str, Callable[[Run], None]] = {**DEFAULT_PARTS, **LARGE_PARTS, "copy": warehouse.copy}


def parse_arguments() -> tuple[Run, list[str]]:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("binary", type=lambda path: Path(path).resolve(), help="an optimized `stele`")
    add("data", type=Path, help="the folder for generated files, which later runs use again")
    add("--parts", nargs="+", choices=[*PARTS, "large", "all"], default=list(DEFAULT_PARTS), help=f"default: {' '.join(DEFAULT_PARTS)}")
    add("--scale", type=float, default=1.0, help="multiplies all sizes; the targets are set for 1 (default: 1)")
    add("--rounds", type=report.positive, default=3, help="timed runs of each query or workload (default: 3)")
    add("--seconds", type=float, default=2.0, help="the length of a round of `rows` and `weeks` (default: 2)")
    add("--queries", type=int, nargs="+", help="numbers of TPC-H or TPC-DS queries (default: all)")
    add("--dir", type=Path, help="the parent of the servers' folders (default: the system's temporary folder)")
    add("--launcher", type=shlex.split, default=[], help="a command that starts the server, such as `systemd-run --scope -p MemoryMax=4G`")
    add("--keep", action="store_true", help="leave each loaded server running for a profiler, until SIGINT or SIGTERM")
    add("--reuse", type=Path, help="keep the servers' folders here, and skip the loads that an earlier run has done")
    add("--minio", type=Path, help="for the part `remote-weeks`: the `minio` binary")
    options = vars(parser.parse_args())
    if options["scale"] < 0.01 or not 0 < options["seconds"] <= 30:
        parser.error("--scale must be at least 0.01, and --seconds above 0 and at most 30")
    groups = {"all": list(PARTS), "large": list(LARGE_PARTS)}
    parts = dict.fromkeys(part for name in options.pop("parts") for part in groups.get(name, [name]))
    return Run(**options), list(parts)


def main() -> int:
    run, parts = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    run.data.mkdir(parents=True, exist_ok=True)
    peers = f"DuckDB {version('duckdb')}, DataFusion {version('datafusion')}"
    print(f"{run_command([run.binary, '--version']).strip()}, {peers}, on {report.machine()}. Scale {run.scale:g}.")
    try:
        for part in parts:
            PARTS[part](run)
    finally:
        report.table("Targets", ["Target", "Measured", "Bound", "Result"], [target.cells() for target in run.targets])
        print("", *(f"- **Failed:** {failure}" for failure in run.failures), sep="\n")
    return int(bool(run.failures) or not all(target.is_met() for target in run.targets))


if __name__ == "__main__":
    sys.exit(main())
