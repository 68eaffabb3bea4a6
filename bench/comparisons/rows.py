"""Single-row reads and durable writes from 16 clients, beside PostgreSQL. It uses the table and the generator of postgres_reads.py."""

import json
import random
import secrets
import socket
import statistics
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import postgres_reads as reads
from harness import processes
from harness.postgres import postgres_programs
from harness.rest import Rest
from harness.server import TOKEN
from postgres_reads import CLIENTS, COLUMNS, ROWS_PER_USER, Address
from tpch import report, usage

from . import server
from .run import Run

USERS_AT_SCALE_1 = 2000
# Each round of the run is cut into so many turns for each server. A difference of 5% needs many pairs of short turns.
TURNS_PER_ROUND = 4
# The generator has one thread. Above this share of a core, it limits the rate.
MAX_GENERATOR_LOAD = 0.9
BY_KEY = reads.WORKLOADS[0]
WRITE = reads.Workload("Write", None, 0, 1.0)
# The generator starts its requests again when they run out, so a key may be written twice.
UPSERT = "insert into raw.events values ($1, $2, $3, $4, $5, $6) on conflict (user_id, n) do update set amount = excluded.amount"


@dataclass
class Side:
    protocol: str
    connect: Callable[[], socket.socket]
    # The requests of a turn, by its number.
    requests: Callable[[int], list[bytes]]


@dataclass
class Guarded:
    """A server with authentication, and the token of a role that may only read and write the table."""

    address: Address
    admin: Rest
    token: str

    def authorize(self, request: bytes) -> bytes:
        return request.replace(b"\r\n", f"\r\nauthorization: Bearer {self.token}\r\n".encode(), 1)


@dataclass
class Turn:
    rate: float
    generator_micros: float
    # The seconds that all cores have spent in user mode, in the kernel and idle, for each second of the turn.
    cores: list[float]


def machine_seconds() -> list[float]:
    user, nice, system, idle, iowait, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return [ticks / usage.TICKS_PER_SECOND for ticks in (user + nice, system + irq + softirq, idle + iowait)]


def take_turn(folder: Path, workload: reads.Workload, side: Side, number: int, seconds: float) -> Turn:
    (folder / side.protocol).write_bytes(b"".join(struct.pack("=I", len(request)) + request for request in side.requests(number)))
    with ExitStack() as stack:
        connections = [stack.enter_context(side.connect()) for _ in range(CLIENTS)]
        before, began = machine_seconds(), time.perf_counter()
        rate, generator_micros = reads.replay(folder, side.protocol, connections, workload, seconds)
        elapsed = time.perf_counter() - began
        return Turn(rate, generator_micros, [(end - start) / elapsed for start, end in zip(before, machine_seconds(), strict=True)])


def take_turns(run: Run, folder: Path, workload: reads.Workload, sides: dict[str, Side]) -> dict[str, list[Turn]]:
    """The sides take turns. The first turn of each is a whole round that warms the caches, and is left out."""
    turns: dict[str, list[Turn]] = {name: [] for name in sides}
    for number in range(run.rounds * TURNS_PER_ROUND + 1):
        for name in sorted(sides, reverse=number % 2 == 1):
            turn = take_turn(folder, workload, sides[name], number, run.seconds / TURNS_PER_ROUND if number else run.seconds)
            if number > 0:
                turns[name].append(turn)
    lines = []
    for name, own in turns.items():
        generator_load = statistics.median(turn.rate * turn.generator_micros / 1e6 for turn in own)
        if generator_load > MAX_GENERATOR_LOAD:
            run.fail(f"{workload.name}, {name}: the load generator is the bottleneck, at {generator_load:.0%} of a core")
        micros = [statistics.median(turn.cores[kind] / turn.rate * 1e6 for turn in own) for kind in range(3)]
        lines.append([name, report.spread([turn.rate for turn in own]), *(f"{value:.1f}" for value in micros), f"{generator_load:.0%}"])
    report.table(workload.name, ["Server", "Requests/s", "User, µs", "Kernel, µs", "Idle, µs", "Generator's load"], lines)
    return turns


def rate_ratio(ours: list[Turn], theirs: list[Turn]) -> float:
    """The median over pairs of neighbouring turns, which share the machine's slow changes of speed."""
    return statistics.median(one.rate / other.rate for one, other in zip(ours, theirs, strict=True))


def cpu_ratio(ours: list[Turn], theirs: list[Turn]) -> float:
    """The same for the CPU time of a request, without the generator's."""

    def micros(turn: Turn) -> float:
        return sum(turn.cores[:2]) / turn.rate * 1e6 - turn.generator_micros

    return statistics.median(micros(one) / micros(other) for one, other in zip(ours, theirs, strict=True))


@contextmanager
def with_token(run: Run, rows: list[list[object]]) -> Iterator[Guarded]:
    admin_token = secrets.token_hex(24)
    with run.scratch() as folder, processes.up(run.binary, folder, *processes.FREE_PG_PORT, token=admin_token) as process:
        admin = Rest(process.address, admin_token)
        reads.load_stele(admin, rows)
        roles = {"roles": {"app": {"grants": [{"on": "raw.events", "rights": ["read", "write"]}]}}}
        admin.post("/v1/derived/apply", {"files": {"access/roles.yaml": json.dumps(roles)}})
        token = admin.post("/v1/auth/tokens", {"principal": "app", "roles": ["app"]})["token"]
        yield Guarded(("127.0.0.1", process.port), admin, token)


def shuffled(requests: list[bytes], turn: int) -> list[bytes]:
    """A short turn sends only the first requests, so each turn has its own order."""
    return random.Random(turn).sample(requests, len(requests))


def compare_reads(run: Run, folder: Path, ours: Address, guarded: Guarded, theirs: Address, rows: list[list[object]]) -> None:
    rng = random.Random(2)
    keys = [(rng.randrange(len(rows) // ROWS_PER_USER), rng.randrange(ROWS_PER_USER)) for _ in range(reads.REQUESTS)]
    plain, prepared = ([encode(BY_KEY, *key) for key in keys] for encode in (reads.stele_request, reads.postgres_request))
    with reads.connect(ours) as to_stele, reads.connect_postgres(theirs) as to_postgres:
        if any(reads.stele_call(to_stele, plain[at]) != reads.postgres_call(to_postgres, prepared[at]) for at in range(100)):
            run.fail("Stele and PostgreSQL return different rows by key")
    sides = {
        "Stele": Side("http", partial(reads.connect, ours), partial(shuffled, plain)),
        "Stele, token": Side("http", partial(reads.connect, guarded.address), partial(shuffled, list(map(guarded.authorize, plain)))),
        "PostgreSQL": Side("postgres", partial(reads.connect_postgres, theirs), partial(shuffled, prepared)),
    }
    turns = take_turns(run, folder, BY_KEY, sides)
    run.at_least("row by key, with a token: rate ÷ PostgreSQL", rate_ratio(turns["Stele, token"], turns["PostgreSQL"]), 1.3)
    run.at_most("row by key: time that a token adds, %", (rate_ratio(turns["Stele"], turns["Stele, token"]) - 1) * 100, 5)
    run.at_most("row by key: CPU time that a token adds, %", (cpu_ratio(turns["Stele, token"], turns["Stele"]) - 1) * 100, 5)


def new_rows(turn: int) -> Iterator[list[object]]:
    rng = random.Random(turn)
    for n in range(reads.REQUESTS):
        key = [rng.randrange(USERS_AT_SCALE_1), (turn + 1) * reads.REQUESTS + n]
        yield [*key, "2026-06-01T00:00:00Z", "click", rng.randrange(10**5), rng.randbytes(reads.NOTE_BYTES // 2).hex()]


def stele_write(row: list[object]) -> bytes:
    body = json.dumps({"rows": [{"set": dict(zip(COLUMNS, row, strict=True))}]})
    return f"POST /v1/tables/raw.events/rows HTTP/1.1\r\nhost: localhost\r\ncontent-length: {len(body)}\r\n\r\n{body}".encode()


def postgres_write(row: list[object]) -> bytes:
    values = [str(value).encode() for value in row]
    params = struct.pack("!HH", 0, len(values)) + b"".join(struct.pack("!I", len(value)) + value for value in values)
    return reads.message(b"B", b"\0write\0" + params + bytes(2)) + reads.message(b"E", bytes(5)) + reads.message(b"S", b"")


def wal_totals(rest: Rest) -> list[float]:
    """The write calls, the WAL commits, and the seconds that those have taken."""
    samples = {name: value for name, _, value in (line.rpartition(" ") for line in rest.text("GET", "/metrics").splitlines())}
    commits = "stele_wal_commit_duration_seconds"
    return [float(samples[name]) for name in ('stele_rpc_requests_total{method="Write",code="ok"}', f"{commits}_count", f"{commits}_sum")]


def compare_writes(run: Run, folder: Path, guarded: Guarded, theirs: Address) -> None:
    rest, ours = guarded.admin, guarded.address

    def connect_postgres() -> socket.socket:
        connection = reads.connect_postgres(theirs)
        reads.postgres_call(connection, reads.message(b"P", f"write\0{UPSERT}\0".encode() + bytes(2)) + reads.message(b"S", b""))
        return connection

    sides = {
        "Stele": Side("http", partial(reads.connect, ours), lambda turn: [guarded.authorize(stele_write(row)) for row in new_rows(turn)]),
        "PostgreSQL": Side("postgres", connect_postgres, lambda turn: list(map(postgres_write, new_rows(turn)))),
    }
    before = wal_totals(rest)
    turns = take_turns(run, folder, WRITE, sides)
    writes, commits, seconds = (end - start for start, end in zip(before, wal_totals(rest), strict=True))
    report.table("Stele's WAL", ["Writes per commit", "µs per commit"], [[f"{writes / commits:.1f}", f"{seconds / commits * 1e6:.0f}"]])
    user, n = (int(str(value)) for value in next(new_rows(run.rounds))[:2])
    with reads.connect(ours) as to_stele, reads.connect_postgres(theirs) as to_postgres:
        expected = reads.postgres_call(to_postgres, reads.postgres_request(BY_KEY, user, n))
        if reads.stele_call(to_stele, guarded.authorize(reads.stele_request(BY_KEY, user, n))) != expected:
            run.fail("Stele and PostgreSQL return different rows after the writes")
    run.at_least("single-row durable writes, with a token: rate ÷ PostgreSQL", rate_ratio(turns["Stele"], turns["PostgreSQL"]), 1)


def single_rows(run: Run) -> None:
    if TOKEN:
        run.fail("the part `rows` needs one server without authentication: unset STELE_TEST_INHERIT")
        return
    programs = postgres_programs()
    if programs is None:
        run.fail("the part `rows` needs PostgreSQL: install Debian's package postgresql")
        return
    rows = list(reads.make_rows(max(int(USERS_AT_SCALE_1 * run.scale), 1)))
    with run.scratch() as folder, run.scratch() as peer, server.up(run, "single rows") as stele, with_token(run, rows) as guarded:
        subprocess.run(["cc", "-O2", "-o", folder / "replay", Path(reads.__file__).with_name("replay.c")], check=True)
        reads.load_stele(stele.rest, rows)
        stele.settle()
        with reads.postgres(programs, peer, rows, "fsync=on") as theirs:
            ours = ("127.0.0.1", stele.process.port)
            compare_reads(run, folder, ours, guarded, theirs, rows)
            compare_writes(run, folder, guarded, theirs)
