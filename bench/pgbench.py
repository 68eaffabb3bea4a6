#!/usr/bin/env python3
"""Compares Stele's PostgreSQL port with PostgreSQL, using pgbench and a lookup of one row by its key.

Both servers hold the same rows and listen on loopback TCP. They run in alternating rounds, after a comparison of their answers.
It needs the programs of Debian's `postgresql` package.
"""

import argparse
import re
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from harness.postgres import postgres_programs
from harness.server import TOKEN, environment
from postgres_reads import (
    ROWS_PER_USER,
    SELECT,
    Address,
    make_rows,
    postgres,
    stele,
)

TARGET = 0.8


def run(program: Path, address: Address, *arguments: object) -> str:
    command = [program, "-h", address[0], "-p", address[1], "-U", "postgres", *arguments, "postgres"]
    variables = environment() | {"PGPASSWORD": TOKEN or ""}
    return subprocess.run(list(map(str, command)), env=variables, check=True, stdout=subprocess.PIPE, text=True).stdout


def compare(programs: Path, script: Path, servers: list[Address], options: argparse.Namespace) -> str:
    """Returns the row of the result table."""
    answers = {run(programs / "psql", server, "-XAtc", f"{SELECT}0 and n = 7").replace("+00|", "|") for server in servers}
    if len(answers) != 1 or "" in answers:
        sys.exit(f"the servers do not return the same row: {answers}")
    arguments = ["-n", "-f", script, "-M", options.protocol, "-c", options.clients, "-j", 2, "-T", options.seconds]
    rates: dict[Address, list[float]] = {server: [] for server in servers}
    for number in range(options.rounds + 1):
        for server in sorted(servers, reverse=number % 2 == 1):
            output = run(programs / "pgbench", server, *arguments, f"--random-seed={number}")
            rates[server].append(float(re.findall(r"tps = ([\d.]+)", output)[0]))
    # The first round warms the caches.
    ours, theirs = (rates[server][1:] for server in servers)
    ratios = [a / b for a, b in zip(ours, theirs, strict=True)]
    ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"
    return f"| {options.protocol} | {options.clients} | {statistics.median(ours):,.0f} | {statistics.median(theirs):,.0f} | {ratio} | {TARGET} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", help="an optimised stele")
    parser.add_argument("--users", type=int, default=2000, help=f"users, each with {ROWS_PER_USER} rows (default: 2000)")
    parser.add_argument("--rounds", type=int, default=5, help="timed rounds of each server (default: 5)")
    parser.add_argument("--seconds", type=int, default=3, help="the length of a round (default: 3)")
    parser.add_argument("--clients", type=int, default=16, help="connections (default: 16)")
    parser.add_argument("--protocol", choices=["prepared", "extended", "simple"], default="prepared", help="pgbench's query mode")
    options = parser.parse_args()
    if min(options.users, options.rounds, options.seconds, options.clients) < 1:
        parser.error("all numbers must be positive")
    programs = postgres_programs()
    if programs is None:
        parser.error("PostgreSQL was not found: install the package postgresql")
    rows = list(make_rows(options.users))
    with tempfile.TemporaryDirectory() as own, tempfile.TemporaryDirectory() as peer:
        script = Path(own) / "lookup.sql"
        script.write_text(f"\\set user random(0, {options.users - 1})\n\\set n random(0, {ROWS_PER_USER - 1})\n{SELECT}:user and n = :n;\n")
        with stele(options.binary, Path(own), rows) as ours, postgres(programs, Path(peer), rows) as theirs:
            subprocess.run([programs / "postgres", "--version"], check=True)
            row = compare(programs, script, [("127.0.0.1", ours.pg_port), theirs], options)
    print(f"| Protocol | Clients | Stele, lookups/s | PostgreSQL, lookups/s | Ratio | Target |\n|---|---:|---:|---:|---|---:|\n{row}")


if __name__ == "__main__":
    main()
