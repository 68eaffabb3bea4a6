#!/usr/bin/env python3
"""Builds a dbt project on PostgreSQL and on Stele, with its own profiles, and compares all rows.

It then checks that a second build computes nothing. Last, it adds a row to each seed, runs dbt on PostgreSQL only, and compares again.
The project needs its packages installed, and its sources as seeds. The exit code is 1 if a check fails.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import psycopg2

sys.path.append(str(Path(__file__).resolve().parents[2]))

from harness import derived, processes
from harness.postgres import postgres_programs, postgres_server
from harness.server import free_port

MAX_TIME_RATIO = 1.5


class Warehouse:
    def __init__(self, kind: str, port: int, folder: Path, options: argparse.Namespace) -> None:
        self.folder, self.options = folder / kind, options
        login = {"host": "127.0.0.1", "port": port, "user": "postgres", "password": "", "dbname": "postgres"}
        target = login | {"type": "postgres" if options.unmodified else kind, "schema": options.schema, "threads": 4}
        self.folder.mkdir()
        (self.folder / "profiles.yml").write_text(json.dumps({"compared": {"target": "dev", "outputs": {"dev": target}}}))
        self.connection = psycopg2.connect(**login)
        self.connection.autocommit = True

    def dbt(self, command: str, *flags: str) -> Iterator[str]:
        """Yields the failures."""
        paths = [f"--{option}={self.folder}" for option in ("profiles-dir", "target-path", "log-path")]
        arguments = [str(Path(sys.executable).with_name("dbt")), command, "--profile=compared", f"--vars={self.options.vars}", *paths]
        results = self.folder / "run_results.json"
        results.unlink(missing_ok=True)
        environment = os.environ | {"DO_NOT_TRACK": "1"}
        done = subprocess.run([*arguments, *flags], cwd=self.options.project, env=environment, capture_output=True, text=True, check=False)
        if not results.exists():
            raise SystemExit(done.stdout + done.stderr)
        nodes = json.loads(results.read_text())["results"]
        print(f"{self.folder.name}: dbt {command}: {dict(Counter(node['status'] for node in nodes))}", flush=True)
        yield from (f"{node['unique_id']}: {node['message']}" for node in nodes if node["status"] in ("error", "fail"))

    def relations(self, *kinds: str) -> dict[str, str]:
        nodes = json.loads((self.folder / "manifest.json").read_text())["nodes"]
        return {name: node["relation_name"] for name, node in nodes.items() if node["resource_type"] in kinds and node["relation_name"]}

    def query(self, sql: str) -> tuple[list[str], list[Any]]:
        with self.connection.cursor() as cursor:
            cursor.execute(sql)
            return ([column.name for column in cursor.description], cursor.fetchall()) if cursor.description else ([], [])

    def repeat_a_row_of_each_seed(self) -> None:
        for seed in self.relations("seed").values():
            order = ", ".join(f'"{name}"::text' for name in self.query(f"select * from {seed} limit 0")[0][:8])
            self.query(f"insert into {seed} select * from {seed} order by {order} limit 1")


def canonical(value: object) -> str:
    """Both servers use UTC. Fractions are compared to nine digits."""
    if isinstance(value, float | Decimal):
        return str(int(value)) if float(value).is_integer() else f"{float(value):.9g}"
    return repr(value.replace(tzinfo=None) if isinstance(value, datetime) else value)


def differences(postgres: Warehouse, stele: Warehouse) -> Iterator[str]:
    ours, count = stele.relations("model", "seed", "snapshot"), 0
    for node, relation in postgres.relations("model", "seed", "snapshot").items():
        try:
            (names, expected), (our_names, found) = postgres.query(f"select * from {relation}"), stele.query(f"select * from {ours[node]}")
        except psycopg2.DatabaseError as error:
            yield f"{node}: {error}"
            continue
        count += len(expected)
        # A macro can take the order of columns from rows with equal sort keys.
        if stele.options.unmodified and sorted(names) == sorted(our_names):
            our_names, found = names, [[row[our_names.index(name)] for name in names] for row in found]
        compared = [at for at, name in enumerate(names) if name not in stele.options.ignore]
        if (names, len(expected)) != (our_names, len(found)):
            yield f"{node}: expected {len(expected)} rows of {names}, found {len(found)} of {our_names}"
            continue
        # A single column gives a shorter message than whole rows.
        for columns in [*([at] for at in compared), compared]:
            theirs, own = (Counter(tuple(canonical(row[at]) for at in columns) for row in rows) for rows in (expected, found))
            if theirs != own:
                yield f"{node}, {[names[at] for at in columns]}: expected {list(theirs - own)[:2]}, found {list(own - theirs)[:2]}"
                break
    print(f"compared {count} rows of {len(ours)} relations", flush=True)


def check(postgres: Warehouse, stele: Warehouse, server: processes.Process) -> Iterator[str]:
    def last_runs() -> dict[str, object]:
        return {name: status.get("last_run") for name, status in derived.settle(server.rest).items()}

    for warehouse in (postgres, stele):
        # dbt does not know that a source is a seed.
        yield from warehouse.dbt("seed")
        yield from warehouse.dbt("build")
    yield from differences(postgres, stele)
    before = last_runs()
    yield from stele.dbt("build")
    yield from (f"the second build has computed {name}" for name, run in last_runs().items() if run != before.get(name))
    for warehouse in (postgres, stele):
        warehouse.repeat_a_row_of_each_seed()
    yield from postgres.dbt("run", "--full-refresh")
    print(f"stele: new rows have started runs of {sum(run != before.get(name) for name, run in last_runs().items())} models")
    yield from differences(postgres, stele)


def race(postgres: Warehouse, stele: Warehouse) -> Iterator[str]:
    seconds = dict.fromkeys((postgres, stele), 0.0)
    for warehouse in seconds:
        yield from warehouse.dbt("seed")
    for _ in range(2):
        for warehouse in seconds:
            start = time.monotonic()
            yield from warehouse.dbt("build", "--exclude-resource-type=seed")
            seconds[warehouse] += time.monotonic() - start
        yield from differences(postgres, stele)
    print(f"two builds: {seconds[postgres]:.0f} s on PostgreSQL, {seconds[stele]:.0f} s on Stele")
    if seconds[stele] > MAX_TIME_RATIO * seconds[postgres]:
        yield f"Stele takes more than {MAX_TIME_RATIO} times as long"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="the `stele` binary")
    parser.add_argument("project", type=Path, help="the folder of dbt_project.yml")
    parser.add_argument("--schema", default="analytics", help="the schema of the profiles (default: analytics)")
    parser.add_argument("--vars", default="{}", help="dbt's variables, as YAML")
    parser.add_argument("--ignore", nargs="+", default=[], metavar="COLUMN", help="columns that depend on the time or on the order of rows")
    parser.add_argument("--unmodified", action="store_true", help="use dbt-postgres for both, and compare and time two builds instead")
    options, programs, port, failed = parser.parse_args(), postgres_programs(), free_port(), False
    if programs is None:
        parser.error("install Debian's package postgresql")
    with (
        tempfile.TemporaryDirectory() as theirs,
        tempfile.TemporaryDirectory() as ours,
        postgres_server(programs, Path(theirs), "listen_addresses=127.0.0.1", f"port={port}", f"fsync={options.unmodified}"),
        processes.up(options.binary.resolve(), Path(ours), *processes.FREE_PG_PORT) as server,
    ):
        postgres, stele = Warehouse("postgres", port, Path(ours), options), Warehouse("stele", server.pg_port, Path(ours), options)
        for problem in race(postgres, stele) if options.unmodified else check(postgres, stele, server):
            print(f"FAILED {problem}", flush=True)
            failed = True
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
