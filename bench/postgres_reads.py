#!/usr/bin/env python3
"""Compares the throughput of small reads with PostgreSQL's: a row by key, 100 rows of one user, and a SQL lookup by key.

Both servers hold the same rows, listen on loopback TCP, and get the same keys from 16 connections in alternating rounds. One load
generator, `replay.c`, drives both. PostgreSQL runs prepared statements against the REST reads, and plain text against the SQL lookup.
Before a workload is timed, the rows that both servers return are compared.

It needs `cc` and the programs of Debian's `postgresql` package. Under root, PostgreSQL runs as the user `nobody`.
"""

import argparse
import http.client
import json
import random
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from harness import processes
from harness.postgres import postgres_programs, postgres_server
from harness.rest import Rest
from harness.server import AUTH_LINE, free_port

CLIENTS, ROWS_PER_USER, REQUESTS, NOTE_BYTES = 16, 100, 100_000, 40
COLUMNS = ["user_id", "n", "at", "kind", "amount", "note"]
SELECT = f"select {', '.join(COLUMNS)} from raw.events where user_id = "
PREPARED = {"one": SELECT + "$1 and n = $2", "many": SELECT + f"$1 order by n limit {ROWS_PER_USER}"}
Address = tuple[str, int]
Rows = list[list[str]]


@dataclass(frozen=True)
class Workload:
    name: str
    # The prepared statement of PostgreSQL. Without one, both servers get SQL text.
    statement: str | None
    rows: int
    target: float


WORKLOADS = [
    Workload("Row by key", "one", 1, 1.0),
    Workload("100 rows of one user", "many", ROWS_PER_USER, 1.5),
    Workload("SQL lookup by key", None, 1, 1.1),
]


def make_rows(users: int) -> Iterator[list[Any]]:
    rng, start = random.Random(1), datetime(2026, 1, 1, tzinfo=UTC)
    for user in range(users):
        for n in range(ROWS_PER_USER):
            at = (start + timedelta(seconds=rng.randrange(10**7))).strftime("%Y-%m-%dT%H:%M:%SZ")
            yield [user, n, at, rng.choice(["view", "click", "purchase"]), rng.randrange(10**5), rng.randbytes(NOTE_BYTES // 2).hex()]


def stele_request(workload: Workload, user: int, n: int) -> bytes:
    if workload.statement is None:
        body = json.dumps({"query": f"{SELECT}{user} and n = {n}"})
        return f"POST /v1/sql HTTP/1.1\r\nhost: localhost\r\n{AUTH_LINE}content-length: {len(body)}\r\n\r\n{body}".encode()
    target = f"row?user_id={user}&n={n}" if workload.rows == 1 else f"rows?user_id={user}&limit={workload.rows}"
    return f"GET /v1/tables/raw.events/{target} HTTP/1.1\r\nhost: localhost\r\n{AUTH_LINE}\r\n".encode()


def message(kind: bytes, body: bytes) -> bytes:
    return kind + struct.pack("!I", len(body) + 4) + body


def postgres_request(workload: Workload, user: int, n: int) -> bytes:
    """The messages that libpq sends for `PQexec` or `PQexecPrepared`."""
    if workload.statement is None:
        return message(b"Q", f"{SELECT}{user} and n = {n}\0".encode())
    values = [str(value).encode() for value in ([user, n] if workload.rows == 1 else [user])]
    params = struct.pack("!HH", 0, len(values)) + b"".join(struct.pack("!I", len(value)) + value for value in values)
    bind = message(b"B", f"\0{workload.statement}\0".encode() + params + struct.pack("!H", 0))
    return bind + message(b"D", b"P\0") + message(b"E", bytes(5)) + message(b"S", b"")


def postgres_call(connection: socket.socket, request: bytes) -> Rows:
    connection.sendall(request)
    rows: Rows = []
    with connection.makefile("rb") as stream:
        while True:
            kind, length = struct.unpack("!cI", stream.read(5))
            body = stream.read(length - 4)
            if kind == b"E":
                sys.exit(f"PostgreSQL returned an error: {body!r}")
            if kind == b"Z":
                return rows
            if kind == b"D":
                rows.append(list(data_row(body)))


def data_row(body: bytes) -> Iterator[str]:
    at = 2
    while at < len(body):
        end = at + 4 + int.from_bytes(body[at : at + 4])
        yield body[at + 4 : end].decode()
        at = end


def stele_call(connection: socket.socket, request: bytes) -> Rows:
    """Returns the rows in PostgreSQL's text format."""
    connection.sendall(request)
    response = http.client.HTTPResponse(connection)
    response.begin()
    answer = json.loads(response.read())
    if response.status != 200:
        sys.exit(f"Stele returned an error: {answer}")
    rows = [[row[name] for name in COLUMNS] if isinstance(row, dict) else row for row in answer.get("rows", [answer])]
    return [[str(value).replace("T", " ").removesuffix("Z") for value in row] for row in rows]


def connect(address: Address) -> socket.socket:
    connection = socket.create_connection(address)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def connect_postgres(address: Address) -> socket.socket:
    connection = connect(address)
    postgres_call(connection, message(b"", struct.pack("!I", 3 << 16) + b"user\0postgres\0\0"))
    for name, sql in PREPARED.items():
        postgres_call(connection, message(b"P", f"{name}\0{sql}\0".encode() + bytes(2)) + message(b"S", b""))
    return connection


@contextmanager
def stele(binary: str, folder: Path, rows: list[list[Any]]) -> Iterator[processes.Process]:
    with processes.up(binary, folder, *processes.FREE_PG_PORT) as process:
        load_stele(process.rest, rows)
        # The restart flushes the rows, so that they are read from SSTables.
        process.stop()
        process.start()
        processes.wait_until_ready(process)
        yield process


def load_stele(rest: Rest, rows: list[list[Any]]) -> None:
    columns = {"at": "timestamp", "kind": "string", "amount": "int64", "note": "string"}
    rest.post("/v1/tables", {"name": "raw.events", "key": [{"user_id": "int64"}, {"n": "int64"}], "columns": columns})
    for first in range(0, len(rows), 10_000):
        rest.ingest("raw.events", (dict(zip(COLUMNS, row, strict=True)) for row in rows[first : first + 10_000]))


@contextmanager
def postgres(programs: Path, folder: Path, rows: list[list[Any]], *settings: str) -> Iterator[Address]:
    port = free_port()
    with postgres_server(programs, folder, "listen_addresses=127.0.0.1", f"port={port}", "shared_buffers=1GB", *settings):
        script = [
            "create schema raw;",
            "create table raw.events (user_id bigint, n bigint, at timestamp, kind text, amount bigint, note text);",
            "copy raw.events from stdin;",
            *("\t".join(map(str, row)) for row in rows),
            "\\.",
            "alter table raw.events add primary key (user_id, n);",
            "vacuum (freeze, analyze) raw.events;",
            "checkpoint;",
        ]
        psql = [str(programs / "psql"), "-qX", "-U", "postgres", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-p", str(port)]
        subprocess.run(psql, input="\n".join(script), text=True, check=True)
        yield "127.0.0.1", port


def replay(folder: Path, protocol: str, connections: list[socket.socket], workload: Workload, seconds: float) -> tuple[float, float]:
    """Returns the requests per second, and the generator's CPU microseconds per request."""
    sockets = [connection.fileno() for connection in connections]
    command = [folder / "replay", protocol, folder / protocol, seconds * 1000, workload.rows * NOTE_BYTES, *sockets]
    output = subprocess.run(list(map(str, command)), pass_fds=sockets, check=True, stdout=subprocess.PIPE, text=True).stdout
    answered, elapsed, cpu = map(float, output.split())
    return answered / elapsed, cpu / answered * 1e6


def compare(folder: Path, workload: Workload, addresses: tuple[Address, Address], options: argparse.Namespace) -> str:
    """Returns one row of the result table."""
    rng = random.Random(2)
    keys = [(rng.randrange(options.users), rng.randrange(ROWS_PER_USER)) for _ in range(REQUESTS)]
    for protocol, encode in [("http", stele_request), ("postgres", postgres_request)]:
        requests = (encode(workload, *key) for key in keys)
        (folder / protocol).write_bytes(b"".join(struct.pack("=I", len(request)) + request for request in requests))
    with ExitStack() as stack:
        clients = {
            "http": [stack.enter_context(connect(addresses[0])) for _ in range(CLIENTS)],
            "postgres": [stack.enter_context(connect_postgres(addresses[1])) for _ in range(CLIENTS)],
        }
        # Each connection is used at once, because Stele closes one that sends no request.
        for key, to_stele, to_postgres in zip(keys, clients["http"], clients["postgres"], strict=False):
            found = stele_call(to_stele, stele_request(workload, *key))
            if len(found) != workload.rows or found != postgres_call(to_postgres, postgres_request(workload, *key)):
                sys.exit(f"{workload.name}: the servers return different rows for the key {key}")
        results: dict[str, list[tuple[float, float]]] = {protocol: [] for protocol in clients}
        for number in range(options.rounds + 1):
            for protocol in sorted(clients, reverse=number % 2 == 1):
                results[protocol].append(replay(folder, protocol, clients[protocol], workload, options.seconds))
    # The first round warms the caches.
    ours, theirs = results["http"][1:], results["postgres"][1:]
    ratios = [a[0] / b[0] for a, b in zip(ours, theirs, strict=True)]
    rates = [f"{statistics.median(rate for rate, _ in side):,.0f}" for side in (ours, theirs)]
    costs = " / ".join(f"{statistics.median(cost for _, cost in side):.1f}" for side in (ours, theirs))
    ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"
    return f"| {workload.name} | {rates[0]} | {rates[1]} | {ratio} | {workload.target} | {costs} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", help="an optimised stele")
    parser.add_argument("--users", type=int, default=2000, help=f"users, each with {ROWS_PER_USER} rows (default: 2000)")
    parser.add_argument("--rounds", type=int, default=7, help="timed rounds of each server (default: 7)")
    parser.add_argument("--seconds", type=float, default=3, help="the length of a round, at most 30 (default: 3)")
    parser.add_argument("--postgres", type=Path, help="the folder of PostgreSQL's programs (default: the newest in /usr/lib/postgresql)")
    options = parser.parse_args()
    if options.users < 1 or options.rounds < 1 or not 0 < options.seconds <= 30:
        parser.error("--users and --rounds must be positive, and --seconds above 0 and at most 30")
    programs = options.postgres or postgres_programs()
    if programs is None:
        parser.error("PostgreSQL was not found: install the package postgresql, or give --postgres")
    rows = list(make_rows(options.users))
    with tempfile.TemporaryDirectory() as own, tempfile.TemporaryDirectory() as peer:
        folder = Path(own)
        subprocess.run(["cc", "-O2", "-o", folder / "replay", Path(__file__).with_name("replay.c")], check=True)
        with stele(options.binary, folder, rows) as ours, postgres(programs, Path(peer), rows) as peer_address:
            subprocess.run([programs / "postgres", "--version"], check=True)
            print("| Workload | Stele, requests/s | PostgreSQL, requests/s | Ratio | Target | Generator µs, Stele / PostgreSQL |")
            print("|---|---:|---:|---|---:|---|")
            for workload in WORKLOADS:
                print(compare(folder, workload, (("127.0.0.1", ours.port), peer_address), options), flush=True)


if __name__ == "__main__":
    main()
