#!/usr/bin/env python3
"""Compares transactions with PostgreSQL's, using pgbench's own tables and its default script.

Both servers sync each commit, listen on loopback TCP, and run in alternating rounds. Afterwards the four tables must have equal sums.
"""

import argparse
import re
import statistics
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from harness import processes
from harness.postgres import postgres_programs
from pgbench import run
from postgres_reads import Address, postgres

TARGET = 0.3
BALANCES = {"accounts": "abalance", "tellers": "tbalance", "branches": "bbalance", "history": "delta"}


def rates(programs: Path, servers: list[Address], options: argparse.Namespace) -> list[float]:
    """The median of each server's committed transactions per second."""
    found: dict[Address, list[float]] = {server: [] for server in servers}
    for server in servers:
        run(programs / "pgbench", server, "-i", "-q", "-s", options.scale)
    for server in servers * options.rounds:
        output = run(programs / "pgbench", server, "-n", "-c", 4, "--max-tries", 10, "-T", options.seconds)
        found[server].append(float(re.findall(r"tps = ([\d.]+)", output)[0]))
        sums = {run(programs / "psql", server, "-XAtc", f"select sum({column}) from pgbench_{table}") for table, column in BALANCES.items()}
        if len(sums) != 1:
            sys.exit(f"the sums differ: {sums}")
    return [statistics.median(found[server]) for server in servers]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", help="an optimised stele")
    parser.add_argument("--scale", type=int, default=10, help="branches, each with 100,000 accounts (default: 10)")
    parser.add_argument("--rounds", type=int, default=3, help="rounds of each server (default: 3)")
    parser.add_argument("--seconds", type=int, default=10, help="the length of a round (default: 10)")
    options = parser.parse_args()
    programs = postgres_programs()
    if programs is None:
        parser.error("PostgreSQL was not found: install the package postgresql")
    with (
        tempfile.TemporaryDirectory() as own,
        tempfile.TemporaryDirectory() as peer,
        processes.up(options.binary, Path(own), *processes.FREE_PG_PORT) as stele,
        postgres(programs, Path(peer), [], "fsync=on", "synchronous_commit=on") as reference,
    ):
        ours, theirs = rates(programs, [("127.0.0.1", stele.pg_port), reference], options)
    print("| Stele, transactions/s | PostgreSQL, transactions/s | Ratio | Target |\n|---:|---:|---:|---:|")
    print(f"| {ours:,.0f} | {theirs:,.0f} | {ours / theirs:.2f} | {TARGET} |")


if __name__ == "__main__":
    main()
