#!/usr/bin/env python3
"""Measures the CPU of DDL statements alone and beside unrelated objects. Half of those are tables, and half are views."""

import argparse
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

import psycopg
from harness import derived, processes
from harness.rest import Rest, wait_for
from tpch.usage import cpu_seconds

MAX_RATIO = 2
IDLE_SECONDS = 12
PROJECT_TABLES = 250
# Each new view has a first run, and a debug build takes minutes for those of one project.
SETTLE_SECONDS = 1800
TOKEN = "the-admin-token-of-the-ddl-benchmark"
POLICY = {"access/roles.yaml": 'roles: {reader: {grants: [{on: "public.*", rights: [read]}]}}'}
STATEMENTS = [
    "create table tN (id int primary key, a text)",
    "alter table tN add b int",
    "comment on column tN.a is 'x'",
    "create view vN as select id, a from tN",
    "comment on column vN.a is 'x'",
    "drop view vN",
    "alter table tN rename to uN",
    "drop table uN",
]


def costs(server: processes.Process, db: psycopg.Connection, repeats: int) -> list[float]:
    """Milliseconds of CPU for each statement, without what the server uses when it is idle."""

    def used() -> float:
        return sum(cpu_seconds({"up": server.pid}).values()) * 1000

    time.sleep(IDLE_SECONDS)
    before, found = used(), []
    time.sleep(IDLE_SECONDS)
    idle = (used() - before) / IDLE_SECONDS
    print(f"idle: {idle:.0f} ms of CPU a second", flush=True)
    for statement in STATEMENTS:
        before, start = used(), time.monotonic()
        for number in range(repeats):
            db.execute(statement.replace("N", str(number)))
        found.append((used() - before - idle * (time.monotonic() - start)) / repeats)
    return found


def add_objects(rest: Rest, count: int) -> None:
    """Projects create them faster than statements."""
    for first in range(0, count // 2, PROJECT_TABLES):
        names = [f"other.t{number}" for number in range(first, min(first + PROJECT_TABLES, count // 2))]
        views = [{"name": f"{name}_view", "kind": "view", "sql": f"select id, a from {name}"} for name in names]
        derived.apply(rest, views, [{"name": name, "key": [{"id": "int64"}], "columns": {"a": "string"}} for name in names])
        wait_for("the first runs", lambda: all(table["version"] for table in derived.settle(rest, SETTLE_SECONDS).values()), SETTLE_SECONDS)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="the `stele` binary")
    parser.add_argument("--objects", type=int, default=5000, help="unrelated objects (default: 5000)")
    parser.add_argument("--repeats", type=int, default=100, help="runs of each statement (default: 100)")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        processes.up(options.binary.resolve(), Path(folder), *processes.FREE_PG_PORT, token=TOKEN) as server,
        psycopg.connect(host="127.0.0.1", port=server.pg_port, user="admin", password=TOKEN, autocommit=True) as db,
    ):
        rest = Rest(server.rest.address, TOKEN)
        rest.post("/v1/derived/apply", {"files": POLICY})
        alone = costs(server, db, options.repeats)
        add_objects(rest, options.objects)
        rows = list(zip(STATEMENTS, alone, costs(server, db, options.repeats)))
    print(f"| Statement | Alone, ms | Beside {options.objects}, ms | Ratio |\n|---|---|---|---|")
    for statement, few, many in rows:
        print(f"| `{statement}` | {few:.1f} | {many:.1f} | {many / few:.2f} |")
    # A negative cost means that the server was not idle.
    return int(not all(0 < many <= MAX_RATIO * few for _, few, many in rows))


if __name__ == "__main__":
    sys.exit(main())
