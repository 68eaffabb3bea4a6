#!/usr/bin/env python3
"""Compares the throughput of `ReadRows` by key with REST's, on the table and the keys of `postgres_reads.py`.

Each side has 16 requests in flight, in alternating rounds. REST needs a connection for each. gRPC clients multiplex their calls, so
`ReadRows` is measured over 2 connections and over 16. A call has one key, a row limit of 1, a newest-cell filter and a deadline.

It needs `cc`.
"""

import argparse
import random
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

import postgres_reads as rest
from harness.server import AUTH_HEADERS

DATA, HEADERS, SETTINGS, WINDOW_UPDATE = 0, 1, 4, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
FIRST_DYNAMIC_INDEX = 62
BY_KEY = rest.WORKLOADS[0]
CALL_HEADERS = {
    b":method": b"POST",
    b":scheme": b"http",
    b":path": b"/google.bigtable.v2.Bigtable/ReadRows",
    b":authority": b"localhost",
    b"content-type": b"application/grpc",
    b"te": b"trailers",
    b"grpc-timeout": b"20S",
    **{name.encode(): value.encode() for name, value in AUTH_HEADERS.items()},
}
# HPACK: the first call of a connection adds the headers to the dynamic table, and later calls refer to them.
LITERAL_HEADERS = b"".join(bytes([0x40, len(name), *name, len(value), *value]) for name, value in CALL_HEADERS.items())
INDEXED_HEADERS = bytes(0x80 | FIRST_DYNAMIC_INDEX + at for at in reversed(range(len(CALL_HEADERS))))


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + struct.pack("!BBI", kind, flags, stream) + payload


def field(number: int, value: bytes | int) -> bytes:
    """A protobuf field whose number is below 16, and whose value or length is below 128."""
    return bytes([number << 3, value] if isinstance(value, int) else [number << 3 | 2, len(value), *value])


def call(headers: bytes, user: int, n: int) -> bytes:
    table, key = (b"projects/p/instances/i/tables/raw.events", struct.pack("!QQ", user + 2**63, n + 2**63))
    row_set, newest_cell, rows_limit = (field(2, field(1, key)), field(3, field(12, 1)), field(4, 1))
    message = field(1, table) + row_set + newest_cell + rows_limit
    return frame(HEADERS, END_HEADERS, 1, headers) + frame(DATA, END_STREAM, 1, struct.pack("!BI", 0, len(message)) + message)


def connect_grpc(address: rest.Address, row: list[Any]) -> socket.socket:
    """Opens a connection, and checks that it returns `row`."""
    connection = rest.connect(address)
    preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0) + frame(WINDOW_UPDATE, 0, 0, struct.pack("!I", 1 << 30))
    connection.sendall(preface + call(LITERAL_HEADERS, row[0], row[1]))
    received, kind, flags = b"", DATA, 0
    while not (kind == HEADERS and flags & END_STREAM):
        length, kind, flags, _ = struct.unpack("!3sBBI", connection.recv(9, socket.MSG_WAITALL))
        received += connection.recv(int.from_bytes(length, "big"), socket.MSG_WAITALL)
    if row[-1].encode() not in received:
        sys.exit(f"ReadRows did not return the row {row}")
    connection.sendall(frame(SETTINGS, ACK, 0))
    return connection


def measure(folder: Path, address: rest.Address, row: list[Any], api: str, connections: int, seconds: float) -> tuple[float, float]:
    """Returns the reads per second, and the generator's CPU microseconds per read."""
    with ExitStack() as stack:
        if api == "REST":
            return rest.replay(folder, "http", [stack.enter_context(rest.connect(address)) for _ in range(connections)], BY_KEY, seconds)
        sockets = [stack.enter_context(connect_grpc(address, row)).fileno() for _ in range(connections)]
        command = [folder / "replay_grpc", folder / "grpc", seconds * 1000, rest.NOTE_BYTES, rest.CLIENTS // connections, *sockets]
        output = subprocess.run(list(map(str, command)), pass_fds=sockets, check=True, stdout=subprocess.PIPE, text=True).stdout
    answered, elapsed, cpu = map(float, output.split())
    return answered / elapsed, cpu / answered * 1e6


def prepare(folder: Path, users: int) -> None:
    """Builds the generators and writes their requests."""
    for program in ["replay", "replay_grpc"]:
        subprocess.run(["cc", "-O2", "-o", folder / program, Path(__file__).with_name(f"{program}.c")], check=True)
    rng = random.Random(2)
    keys = [(rng.randrange(users), rng.randrange(rest.ROWS_PER_USER)) for _ in range(rest.REQUESTS)]
    requests = (rest.stele_request(BY_KEY, *key) for key in keys)
    (folder / "http").write_bytes(b"".join(struct.pack("=I", len(request)) + request for request in requests))
    (folder / "grpc").write_bytes(b"".join(call(INDEXED_HEADERS, *key) for key in keys))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", help="an optimised stele")
    parser.add_argument("--users", type=int, default=2000, help=f"users, each with {rest.ROWS_PER_USER} rows (default: 2000)")
    parser.add_argument("--rounds", type=int, default=5, help="timed rounds of each side (default: 5)")
    parser.add_argument("--seconds", type=float, default=2, help="the length of a round, at most 30 (default: 2)")
    options = parser.parse_args()
    if options.users < 1 or options.rounds < 1 or not 0 < options.seconds <= 30:
        parser.error("--users and --rounds must be positive, and --seconds above 0 and at most 30")
    rows = list(rest.make_rows(options.users))
    sides = [("REST", rest.CLIENTS), ("ReadRows", 2), ("ReadRows", rest.CLIENTS)]
    with tempfile.TemporaryDirectory() as own:
        folder = Path(own)
        prepare(folder, options.users)
        with rest.stele(options.binary, folder, rows) as process:
            # The first round warms the caches.
            rounds = [[measure(folder, ("127.0.0.1", process.port), rows[-1], *side, options.seconds) for side in sides] for _ in range(options.rounds + 1)][1:]
    print("| API | Connections | Reads/s | Ratio to REST | Generator µs |\n|---|---:|---:|---|---:|")
    for at, (api, connections) in enumerate(sides):
        rate, cost = (statistics.median(results[at][part] for results in rounds) for part in range(2))
        ratios = [results[at][0] / results[0][0] for results in rounds]
        print(
            f"| {api} | {connections} | {rate:,.0f} | {statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f}) | {cost:.1f} |"
        )


if __name__ == "__main__":
    main()
