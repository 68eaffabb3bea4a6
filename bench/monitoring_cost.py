#!/usr/bin/env python3
"""Compares the server CPU time per request of two `stele` binaries, for ingest and for point reads.

Usage: monitoring_cost.py BASELINE CANDIDATE

Both run `stele up` at the same time and get the same requests in short alternating rounds, so that noise affects both
alike. `/metrics` is scraped every 50 rounds, which is every few seconds. At saturation, throughput is the inverse of this CPU time.
"""

import http.client
import json
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

ROUNDS, READS, WRITES, ROWS_PER_WRITE = 500, 100, 2, 100
SCRAPE_EVERY = 50
TABLE = "/v1/tables/raw.events"


@dataclass
class Server:
    pid: int
    connection: http.client.HTTPConnection

    def request(self, method: str, path: str, body: str | None = None) -> int:
        self.connection.request(method, path, body)
        response = self.connection.getresponse()
        response.read()
        return response.status

    def expect(self, status: int, method: str, path: str, body: str | None = None) -> None:
        if (got := self.request(method, path, body)) != status:
            sys.exit(f"{method} {path} returned {got}, not {status}")

    def cpu_nanoseconds(self) -> int:
        return sum(int(task.read_text().split()[0]) for task in Path(f"/proc/{self.pid}/task").glob("*/schedstat"))


@contextmanager
def start(binary: str) -> Iterator[Server]:
    with tempfile.TemporaryDirectory() as folder:
        command = [binary, "up", "--dir", folder, "--listen", "127.0.0.1:0"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                assert process.stdout
                server = Server(process.pid, http.client.HTTPConnection(process.stdout.readline().split()[-1]))
                spec = {"name": "raw.events", "key": [{"id": "int64"}], "columns": {"text": "string"}}
                server.expect(201, "POST", "/v1/tables", json.dumps(spec))
                yield server
            finally:
                process.kill()


def ingest(server: Server, round_number: int) -> None:
    for write in range(round_number * WRITES, (round_number + 1) * WRITES):
        rows = ({"id": write * ROWS_PER_WRITE + row, "text": "x" * 380} for row in range(ROWS_PER_WRITE))
        server.expect(200, "POST", f"{TABLE}/ingest", "\n".join(map(json.dumps, rows)))


def read(server: Server, round_number: int) -> None:
    for row in range(round_number * READS, (round_number + 1) * READS):
        server.expect(200, "GET", f"{TABLE}/row?id={row}")


def cost(server: Server, workload: Callable[[Server, int], None], round_number: int) -> int:
    before = server.cpu_nanoseconds()
    workload(server, round_number)
    if round_number % SCRAPE_EVERY == 0:
        server.request("GET", "/metrics")
    return server.cpu_nanoseconds() - before


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    with start(sys.argv[1]) as baseline, start(sys.argv[2]) as candidate:
        for workload in (ingest, read):
            costs = [(cost(baseline, workload, n), cost(candidate, workload, n)) for n in range(ROUNDS)]
            blocks = [costs[first : first + SCRAPE_EVERY] for first in range(0, ROUNDS, SCRAPE_EVERY)]
            ratios = [sum(new for _, new in block) / sum(old for old, _ in block) for block in blocks]
            print(f"{workload.__name__}: CPU ratio {statistics.median(ratios):.3f} ({min(ratios):.3f} to {max(ratios):.3f})")


if __name__ == "__main__":
    main()
