"""Runs the clients of a load, each on its own thread and at a fixed rate."""

import http.client
import itertools
import os
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager

import psycopg
from harness.rest import RestError, wait_for
from support.servers import Stele

OUTAGE_SECONDS = 90
# Stretches the pauses of all clients. Debug builds on two cores need about 8.
SLOWDOWN = float(os.environ.get("STELE_LOAD_SLOWDOWN", "1"))

# Each client by its name: a function of a gateway and the number of the turn, and the seconds between turns.
Schedule = dict[str, tuple[Callable[[Stele, int], None], float]]


def _is_outage(error: Exception) -> bool:
    if isinstance(error, RestError):
        # An ingest that has stored only some of its rows has no status here.
        return error.status in (None, 429, 503, 504)
    return isinstance(error, OSError | http.client.HTTPException | psycopg.OperationalError)


class Clients:
    """Each client takes turns among the gateways, and repeats a request during an outage."""

    def __init__(self, gateways: Sequence[Stele], clients: Schedule) -> None:
        self._gateways, self._clients = list(gateways), clients
        self._stopping = threading.Event()
        self._futures: list[Future[None]] = []
        self._latencies: dict[str, list[float]] = defaultdict(list)
        # The number of completed turns of each client.
        self.turns: Counter[str] = Counter()
        self.outages: list[str] = []

    @contextmanager
    def running(self) -> Iterator[None]:
        self._stopping.clear()
        with ThreadPoolExecutor(len(self._clients)) as pool:
            self._futures = [pool.submit(self._loop, name) for name in self._clients]
            try:
                yield
            finally:
                self._stopping.set()
        self.raise_failure()

    @contextmanager
    def avoiding(self, gateway: Stele) -> Iterator[None]:
        """Drains a gateway, as a load balancer does."""
        everyone = self._gateways
        self._gateways = [other for other in everyone if other is not gateway]
        self.wait_for_turns(1)
        yield
        self._gateways = everyone

    def raise_failure(self) -> None:
        for future in filter(Future.done, self._futures):
            future.result()

    def wait_for_turns(self, count: int) -> None:
        before = self.turns.copy()

        def has_advanced() -> bool:
            return any(map(Future.done, self._futures)) or all(self.turns[name] >= before[name] + count for name in self._clients)

        wait_for("all clients to advance", has_advanced, 2 * OUTAGE_SECONDS)
        self.raise_failure()

    def take_latencies(self) -> dict[str, list[float]]:
        """The seconds of each client's turns since the last call, with their retries."""
        taken, self._latencies = self._latencies, defaultdict(list)
        return {name: seconds for name, seconds in taken.copy().items() if seconds and name != "source"}

    def _loop(self, name: str) -> None:
        """Keeps a fixed rate. Otherwise the number of recent WAL objects would follow the machine's speed."""
        (client, interval), started = self._clients[name], time.monotonic()
        while not self._stopping.wait(max(0, started + SLOWDOWN * interval - time.monotonic())):
            started, turn = time.monotonic(), self.turns[name]
            for attempt in itertools.count(turn):
                gateways = self._gateways
                try:
                    client(gateways[attempt % len(gateways)], turn)
                    break
                except Exception as error:
                    if not _is_outage(error) or time.monotonic() - started > OUTAGE_SECONDS:
                        raise
                    self.outages.append(f"{time.strftime('%X', time.gmtime())} {name}: {error!r:.400}")
                    time.sleep(0.2)
            self._latencies[name].append(time.monotonic() - started)
            self.turns[name] += 1
