"""An open-loop load of row reads by key. It runs in its own process, so that the caller's Python code cannot delay it."""

import http.client
import math
import multiprocessing
import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from multiprocessing.connection import Connection
from multiprocessing.synchronize import Event

from harness.server import AUTH_HEADERS

CONNECTIONS = 32
TIMEOUT_SECONDS = 30
CUSTOMER = "/v1/tables/tpch.customer/row?c_custkey="


@dataclass
class Latencies:
    # Sorted. Each counts from the time at which its request was due, and a failed request is infinitely slow.
    milliseconds: list[float]

    def percentile(self, share: float) -> float:
        return self.milliseconds[math.ceil(share * len(self.milliseconds)) - 1]

    def failures(self) -> int:
        return self.milliseconds.count(math.inf)


def read_row(connection: http.client.HTTPConnection, path: str) -> bool:
    try:
        connection.request("GET", path, headers=AUTH_HEADERS)
        response = connection.getresponse()
        response.read()
    except (OSError, http.client.HTTPException):
        connection.close()
        return False
    return response.status == 200


def generate(address: str, route: str, rows: int, rate: float, stop: Event, results: Connection) -> None:
    start = time.monotonic()

    def client(number: int) -> list[float]:
        connection, keys = http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS), random.Random(number)
        found: list[float] = []
        stopped_at = math.inf
        # Requests that were due before the stop are still sent, so that a backlog counts.
        while (due := start + (number + len(found) * CONNECTIONS) / rate) < stopped_at:
            time.sleep(max(0.0, due - time.monotonic()))
            is_read = read_row(connection, f"{route}{keys.randint(1, rows)}")
            found.append((time.monotonic() - due) * 1000 if is_read else math.inf)
            if stopped_at == math.inf and stop.is_set():
                stopped_at = time.monotonic()
        return found

    with ThreadPoolExecutor(CONNECTIONS) as threads:
        results.send(sorted(latency for found in threads.map(client, range(CONNECTIONS)) for latency in found))


def measure(address: str, rows: int, rate: float, work: Callable[[], object], route: str = CUSTOMER) -> Latencies:
    """Reads at `rate` per second while `work` runs. Each path is `route` and a random key from 1 to `rows`."""
    context = multiprocessing.get_context("fork")
    stop, (receiver, sender) = context.Event(), context.Pipe(duplex=False)
    process = context.Process(target=generate, args=(address, route, rows, rate, stop, sender), daemon=True)
    process.start()
    sender.close()
    try:
        work()
    finally:
        stop.set()
    latencies = Latencies(receiver.recv())
    process.join()
    return latencies
