"""Probes that run beside a stream: the lag of views, the latency of reads, and periodic samples."""

import random
import statistics
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from typing import Self, TypeVar

import psycopg
from harness.whole_job import LEAVES, Dag

T = TypeVar("T")

REFRESH_PAUSE_SECONDS, READ_PAUSE_SECONDS = 1, 0.05
# Bounds the duration of a benchmark whose views never catch up.
TIMEOUT_SECONDS = 300
MAX_PROBES = 16
VIEW_READ = "select * from profiles where visitor = {}"


@dataclass(frozen=True)
class Timing:
    """One statement. Times are in seconds since the Unix epoch."""

    sent: float
    ended: float
    has_failed: bool

    @property
    def seconds(self) -> float:
        return self.ended - self.sent

    def overlaps(self, start: float, end: float) -> bool:
        return self.sent < end and self.ended >= start


@dataclass(frozen=True)
class Lag:
    """The median of the slowest view and the worst of all, in seconds."""

    median: float
    worst: float

    @classmethod
    def of(cls, refreshes: Iterable[Sequence[Timing]]) -> Self:
        """`refreshes` has the timings of each view. The lag is NaN without any."""
        views = [[one.seconds for one in view] for view in refreshes if view]
        medians, worst = map(statistics.median, views), map(max, views)
        return cls(max(medians, default=float("nan")), max(worst, default=float("nan")))

    def __str__(self) -> str:
        return f"{self.median:.1f}, {self.worst:.1f}"


def percentile_ms(timings: Iterable[Timing], percent: int) -> float:
    seconds = sorted(one.seconds for one in timings) or [float("nan")]
    return seconds[len(seconds) * percent // 100] * 1000


def failures(probes: Iterable[Iterable[Timing]]) -> int:
    return sum(one.has_failed for timings in probes for one in timings)


class Probes:
    """Each probe has a thread, and repeats until the `with` block ends. Its future then has the samples."""

    def __init__(self, dag: Dag) -> None:
        self._dag, self._is_over = dag, threading.Event()
        self._pool, self._connections = ThreadPoolExecutor(MAX_PROBES), ExitStack()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        self._pool.shutdown()
        self._connections.close()

    def sample(self, take: Callable[[], T], pause: float) -> Future[list[T]]:
        """There is at least one sample."""

        def repeat() -> list[T]:
            samples: list[T] = []
            while not (self._is_over.wait(pause) and samples):
                samples.append(take())
            return samples

        return self._pool.submit(repeat)

    def refreshes(self) -> list[Future[list[Timing]]]:
        """The lag of each last view of the DAG: the time for which `REFRESH` waits."""
        statements = (f"refresh materialized view {name}" for name in LEAVES)
        return [self._time(partial(str, text), REFRESH_PAUSE_SECONDS) for text in statements]

    def reads(self, template: str, keys: int) -> Future[list[Timing]]:
        """Reads by a random key below `keys`."""
        return self._time(lambda: template.format(random.randrange(keys)), READ_PAUSE_SECONDS)

    def _time(self, statement: Callable[[], str], pause: float) -> Future[list[Timing]]:
        connection = self._connections.enter_context(self._dag.connect())
        connection.execute(f"set statement_timeout = '{TIMEOUT_SECONDS}s'")

        def take() -> Timing:
            text, sent = statement(), time.time()
            try:
                connection.execute(text)
            except psycopg.Error as error:
                if connection.broken:
                    raise
                print(f"`{text}` failed: {error}", flush=True)
                return Timing(sent, time.time(), has_failed=True)
            return Timing(sent, time.time(), has_failed=False)

        return self.sample(take, pause)
