"""A random user's last week over REST, from tables that outgrow the block cache of a 2 GiB container, beside PostgreSQL."""

import os
import random
import shutil
import socket
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

import postgres_reads as reads
import psycopg
from harness.postgres import postgres_programs
from harness.server import AUTH_LINE
from postgres_reads import CLIENTS, Address
from tpch import report
from tpch.dataset import literal

from . import server
from .peers import DuckDb
from .rows import Side, rate_ratio, take_turns
from .run import Run
from .server import GIB, Stele

SIZES_AT_SCALE_1 = (5_000_000, 50_000_000)
EVENTS_PER_USER, DAYS, HOT_USERS, CHECKED_USERS = 50, 30, 10, 20
# The block cache of `stele up` with 2 GiB.
CACHE_BYTES = 128 << 20
FROM = "2026-01-24T00:00:01Z"
IN_WEEK = f""""at" >= '{FROM[:-1]}'"""
TABLE = "raw.events"
# The other columns of the file become undeclared attributes.
SPEC = {
    "name": TABLE,
    "key": [{"user_id": "int64"}, {"at": "timestamp desc"}, {"event_id": "int64"}],
    "columns": {"kind": "string", "cents": "int64"},
    "time_column": "at",
}
# A user may have no event in the week, so a response has no least size.
WEEK = reads.Workload("A user's week", "week", 0, 1.0)


class Events:
    """A Parquet file of events in time order, with `rows` in each month. More months add earlier events of the same users."""

    def __init__(self, run: Run, rows: int, months: int = 1) -> None:
        def draw(salt: str, values: int) -> str:
            return f"(hash(xor(hash(i), hash('{salt}'))) % {values})::bigint"

        self.rows, self.users = rows * months, rows // EVENTS_PER_USER
        self.file: Path = run.data.resolve() / f"weeks-{rows}x{months}.parquet"
        self.duckdb = DuckDb("raw")
        if not self.file.exists():
            self.duckdb.query(f"""copy (select {draw("user", self.users)} as user_id,
                timestamp '2026-01-01' + to_microseconds(i * {DAYS * 86_400_000_000 // rows}) as "at", i as event_id,
                ['view', 'view', 'click', 'cart', 'purchase'][1 + {draw("kind", 5)}] as kind, 'c' || {draw("country", 40)} as country,
                '/products/' || {draw("page", 40_000)} as page, case when kind = 'purchase' then {draw("cents", 10_000)} end as cents
                from range({rows - self.rows}, {rows}) as ids(i)) to {literal(self.file)}""")

    def check_weeks(self, run: Run, stele: Stele) -> None:
        """Compares the weeks of some users with DuckDB's."""
        users = self.random_users(0)[:CHECKED_USERS]
        columns = ["user_id", "event_id", "kind", "country", "page", "cents"]
        rows = f"""select {", ".join(columns)} from {literal(self.file)} where {IN_WEEK} and user_id in {tuple(users)}"""
        expected = self.duckdb.query(f'{rows} order by "at" desc, event_id')()
        for user in users:
            found = [[str(row.get(column)) for column in columns] for row in stele.rest.get(path(user))["rows"]]
            if found != [list(map(str, row)) for row in expected if row[0] == user]:
                run.fail(f"the week of user {user} of {self.rows} events differs from DuckDB's")

    def random_users(self, turn: int) -> list[int]:
        return random.Random(turn).choices(range(self.users), k=reads.REQUESTS)


def sizes(run: Run) -> list[int]:
    return [max(int(rows * run.scale), 10_000) for rows in SIZES_AT_SCALE_1]


def cache_bytes(run: Run) -> int:
    """It follows the scale, so that the same share of each table fits."""
    return int(CACHE_BYTES * run.scale)


def limits(run: Run) -> dict[str, str]:
    """The variables that give `stele up` the settings of a 2 GiB container."""
    return {"STELE_MEMORY_LIMIT_BYTES": str(2 * GIB), "STELE_CACHE_BYTES": str(cache_bytes(run))}


def with_limits(run: Run) -> Run:
    return replace(run, launcher=[*run.launcher, "env", *(f"{key}={value}" for key, value in limits(run).items())])


@contextmanager
def loaded(run: Run, events: Events, name: str) -> Iterator[Stele]:
    """A server on a copy of the loaded events. They are loaded once for each folder of `--reuse`."""
    limited = with_limits(run)

    def copy(source: str, target: str) -> None:
        # SSTables never change.
        if Path(source).parent.name == "sst" and Path(source).stat().st_dev == Path(target).parent.stat().st_dev:
            os.link(source, target)
        else:
            shutil.copy2(source, target)

    with run.scratch() as scratch:
        original = (run.reuse or scratch) / f"load-{events.rows}"
        if not original.exists():
            with server.up(replace(limited, reuse=scratch / "new", keep=False), original.name) as stele:
                stele.rest.post("/v1/tables", SPEC)
                stele.command("ingest", TABLE, events.file)
                stele.settle()
                report.progress(f"{events.rows} events: {stele.stored_bytes():,} bytes, after {stele.cpu_seconds():.0f} CPU-s in the server")
            shutil.copytree(scratch / "new" / original.name / "data", original, copy_function=copy)
        shutil.copytree(original, scratch / f"{name}-{events.rows}" / "data", copy_function=copy)
        with server.up(replace(limited, reuse=scratch), f"{name}-{events.rows}") as stele:
            yield stele


def path(user: int) -> str:
    return f"/v1/tables/{TABLE}/rows?user_id={user}&from={FROM}"


def stele_request(user: int) -> bytes:
    return f"GET {path(user)} HTTP/1.1\r\nhost: localhost\r\n{AUTH_LINE}\r\n".encode()


def postgres_request(user: int) -> bytes:
    return reads.postgres_request(WEEK, user, 0)


def cpu_micros(run: Run, folder: Path, stele: Stele, users: list[list[int]]) -> float:
    """The server's CPU time for one read. Each list of users is a round, and the first one warms the caches."""
    costs = []
    for of_round in users:
        requests = map(stele_request, of_round)
        (folder / "http").write_bytes(b"".join(struct.pack("=I", len(request)) + request for request in requests))
        connections = [reads.connect(("127.0.0.1", stele.process.port)) for _ in range(CLIENTS)]
        before = stele.cpu_seconds()
        rate, _ = reads.replay(folder, "http", connections, WEEK, run.seconds)
        costs.append((stele.cpu_seconds() - before) / (rate * run.seconds) * 1e6)
        for connection in connections:
            connection.close()
    return sum(costs[1:]) / len(costs[1:])


def load_postgres(address: Address, folder: Path, events: Events) -> None:
    """Only the last week, which is all that is read. That saves three quarters of the load, and gives PostgreSQL a smaller index."""
    text = folder / "weeks.csv"
    events.duckdb.query(f"copy (from {literal(events.file)} where {IN_WEEK}) to {literal(text)} (header false)")
    with psycopg.connect(f"postgresql://postgres@{address[0]}:{address[1]}/postgres", autocommit=True) as connection:
        columns = "user_id bigint, at timestamp, event_id bigint, kind text, country text, page text, cents bigint"
        with connection.transaction():
            connection.execute(f"create unlogged table weeks ({columns})".encode())
            with connection.cursor().copy(b"copy weeks from stdin (format csv, freeze)") as copy, text.open("rb") as file:
                while chunk := file.read(1 << 20):
                    copy.write(chunk)
        connection.execute(b"create unique index on weeks (user_id, at desc, event_id)")
        connection.execute(b"analyze weeks")
        connection.execute(b"checkpoint")
    text.unlink()


def compare_rates(run: Run, folder: Path, stele: Stele, events: Events) -> None:
    programs = postgres_programs()
    if programs is None:
        run.fail("the part `weeks` needs PostgreSQL: install Debian's package postgresql")
        return
    with run.scratch() as peer, reads.postgres(programs, peer, [], f"shared_buffers={cache_bytes(run) >> 10}kB", "maintenance_work_mem=1GB") as theirs:
        load_postgres(theirs, folder, events)

        def connect_postgres() -> socket.socket:
            connection = reads.connect_postgres(theirs)
            sql = f"select * from weeks where user_id = $1 and {IN_WEEK} order by at desc, event_id"
            reads.postgres_call(connection, reads.message(b"P", f"week\0{sql}\0".encode() + bytes(2)) + reads.message(b"S", b""))
            return connection

        ours = partial(reads.connect, ("127.0.0.1", stele.process.port))
        sides = {
            "Stele": Side("http", ours, lambda turn: list(map(stele_request, events.random_users(turn)))),
            "PostgreSQL": Side("postgres", connect_postgres, lambda turn: list(map(postgres_request, events.random_users(turn)))),
        }
        turns = take_turns(run, folder, WEEK, sides)
    run.at_least(f"a user's week of {events.rows} events: rate ÷ PostgreSQL", rate_ratio(turns["Stele"], turns["PostgreSQL"]), 1)


def measure(run: Run, folder: Path, events: Events, with_postgres: bool) -> tuple[float, float]:
    """The CPU microseconds of a read of a random user, and of a cached read."""
    with loaded(run, events, "weeks") as stele:
        events.check_weeks(run, stele)
        stele.settle()
        of_random = cpu_micros(run, folder, stele, [events.random_users(turn) for turn in range(run.rounds + 1)])
        cached = cpu_micros(run, folder, stele, [events.random_users(0)[:HOT_USERS]] * (run.rounds + 1))
        if with_postgres:
            compare_rates(run, folder, stele, events)
    return of_random, cached


def weeks(run: Run) -> None:
    small, large = sizes(run)
    with run.scratch() as folder:
        subprocess.run(["cc", "-O2", "-o", folder / "replay", Path(reads.__file__).with_name("replay.c")], check=True)
        costs = {rows: measure(run, folder, Events(run, rows), rows == large) for rows in (small, large)}
    lines = [[rows, f"{of_random:.0f}", f"{cached:.0f}"] for rows, (of_random, cached) in costs.items()]
    report.table("A user's week, CPU µs", ["Events", "Random user", "Cached"], lines)
    run.at_most(f"a user's week: CPU at {large} events ÷ at {small}", costs[large][0] / costs[small][0], 2)
    run.at_most(f"a user's week of {large} events: CPU ÷ a cached read", costs[large][0] / costs[large][1], 3)
