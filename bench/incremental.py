#!/usr/bin/env python3
"""Measures the incremental maintenance of plain SQL, and checks every answer against DuckDB. Exits with 1 if a target is missed.

Needs Linux, and `duckdb-extension-tpch` from PyPI. The defaults are the sizes for which the targets are set.
"""

import argparse
import sys
import tempfile
from pathlib import Path

from maintenance import ordinary, queries
from maintenance.deployment import Build, Target
from tpch import dataset, report

PARTS = ("ordinary", "tpch")


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add, positive = parser.add_argument, report.positive
    add("binary", type=Path, help="the stele binary")
    add("--parts", nargs="+", choices=PARTS, default=PARTS, help="the workloads")
    add("--baseline", type=Path, help="an earlier binary to compare with; without it, the same binary with `refresh: full`")
    add("--refresh", choices=["auto", "incremental"], help="the `refresh` of the measured tables; without it, they declare none")
    add("--dir", type=Path, help="the folder for temporary data")
    add("--rows", type=positive, default=1_000_000, help="ordinary: the number of events")
    add("--factor", type=positive, default=10, help="ordinary: repeat with this many times the events, unless it is 1")
    add("--repeats", type=positive, default=3, help="ordinary: the number of changes of each kind")
    add("--scale", type=float, default=1.0, help="tpch: the scale factor")
    add("--data", type=Path, help="tpch: a folder from tpch_data.py, instead of --scale")
    add("--queries", type=positive, nargs="+", help="tpch: the numbers of the queries; without it, all")
    add("--changes", nargs="+", choices=queries.CHANGES, default=queries.CHANGES, help="tpch: ten orders, 0.1%% of them, or all")
    options = parser.parse_args()
    if options.rows < 10_000 or options.scale < 0.01:
        parser.error("--rows must be at least 10000, and --scale at least 0.01")
    return options


def main() -> int:
    options = arguments()
    build = Build(options.binary.resolve(), options.refresh)
    baseline = Build(options.baseline.resolve()) if options.baseline else Build(build.binary, "full")
    print(f"Measured on {report.machine()}.")
    targets: list[Target] = []
    if "ordinary" in options.parts:
        targets += ordinary.run(build, baseline, options.dir, options.rows, options.factor, options.repeats)
    if "tpch" in options.parts:
        with tempfile.TemporaryDirectory(dir=options.dir) as folder:
            if not options.data:
                dataset.generate(Path(folder), options.scale, with_csv=False)
            targets += queries.run(build, baseline, options.dir, options.data or Path(folder), options.queries, options.changes)
    return int(not report.targets(targets))


if __name__ == "__main__":
    sys.exit(main())
