"""An open-loop load generator: a batch is due at a fixed time, however long earlier ones take."""

import json
import time
from collections import deque
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from http import HTTPStatus

from harness.rest import Rest, RestError

from .events import Events

BATCHES_PER_SECOND = 10
# A batch is rendered only once it has a connection, so this also bounds the memory.
STREAM_CONNECTIONS = 16
HISTORY_CONNECTIONS = 4
REFUSALS = (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE)
RETRY_SECONDS, MAX_ATTEMPTS = 0.2, 300


@dataclass(frozen=True)
class Step:
    """A constant rate in events/s."""

    rate: int
    seconds: int


@dataclass(frozen=True)
class Write:
    """A stored batch. Times are in seconds since the Unix epoch."""

    events: int
    due: float
    stored: float
    refusals: int


class Writer:
    def __init__(self, rest: Rest, history: int) -> None:
        """Loads `history` events."""
        self._rest, self.events, self.written = rest, Events(history), history
        pending: deque[Future[int]] = deque()
        with _pool(HISTORY_CONNECTIONS) as pool:
            for body in self.events.history():
                if len(pending) > HISTORY_CONNECTIONS:
                    pending.popleft().result()
                pending.append(pool.submit(self._post, body))
            for request in pending:
                request.result()

    def stream(self, steps: Sequence[Step], began: float) -> list[Write]:
        """Returns when the last step has ended and all events are stored."""
        writes: list[Write] = []
        pending: deque[Future[Write]] = deque()
        with _pool(STREAM_CONNECTIONS) as pool:
            for tick, count in enumerate(_batch_sizes(steps)):
                due = began + tick / BATCHES_PER_SECOND
                sleep_until(due)
                if count:
                    numbers = range(self.written, self.written + count)
                    self.written = numbers.stop
                    pending.append(pool.submit(self._write, numbers, due))
                while pending and pending[0].done():
                    writes.append(pending.popleft().result())
            writes += [request.result() for request in pending]
        sleep_until(began + sum(step.seconds for step in steps))
        return writes

    def _write(self, numbers: range, due: float) -> Write:
        refusals = self._post(self.events.current(numbers))
        return Write(len(numbers), due, time.time(), refusals)

    def _post(self, body: str) -> int:
        """Repeats a refused request, which is idempotent. Returns the number of refusals."""
        for refusals in range(MAX_ATTEMPTS):
            try:
                answer = self._rest.text("POST", "/v1/tables/public.hits/ingest", body)
            except RestError as error:
                if error.status not in REFUSALS:
                    raise
                time.sleep(RETRY_SECONDS)
                continue
            if json.loads(answer)["rows"] != body.count("\n"):
                raise RestError(f"hits did not accept all rows: {answer[:500]}")
            return refusals
        raise RestError(f"a batch was refused {MAX_ATTEMPTS} times")


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.time()))


def _batch_sizes(steps: Sequence[Step]) -> Iterator[int]:
    for step in steps:
        for tick in range(step.seconds * BATCHES_PER_SECOND):
            yield (step.rate * (tick + 1) // BATCHES_PER_SECOND - step.rate * tick // BATCHES_PER_SECOND)


@contextmanager
def _pool(threads: int) -> Iterator[ThreadPoolExecutor]:
    """An error drops the queued requests."""
    pool = ThreadPoolExecutor(threads)
    try:
        yield pool
    finally:
        pool.shutdown(cancel_futures=True)
