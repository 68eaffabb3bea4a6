"""Clients that read, write, increment and compare-and-set rows, and the linearizability check of their history."""

import http.client
import itertools
import json
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from harness.rest import Rest, RestError

from .deployment import KEYS, TABLE

KINDS = ("write", "read", "increment", "read", "cas", "read")
PAUSE_SECONDS = 0.15
# Written values are this far apart, so that increments never make two of them equal.
VALUE_STEP = 1000


@dataclass(frozen=True)
class Operation:
    """One line of the checker's input. Times are nanoseconds of one monotonic clock."""

    client: int
    key: str
    kind: str
    # The value to write, and the one that a compare-and-set expects.
    value: int
    expected: int
    sent: int
    answered: int = 0
    # The value that was read or reached, or 1 if a compare-and-set has matched. None: the outcome is unknown.
    result: int | None = None
    error: str = ""


def _send(rest: Rest, operation: Operation) -> int:
    table, key, change = f"/v1/tables/{TABLE}", {"k": operation.key}, {"set": {"v": operation.value}}
    if operation.kind == "read":
        return int(rest.get(f"{table}/row?k={operation.key}")["v"])
    if operation.kind == "increment":
        return int(rest.post(f"{table}/row/modify", {"key": key, "increment": {"v": 1}})["row"]["v"])
    if operation.kind == "cas":
        return int(rest.post(f"{table}/row/check", {"key": key, "if": {"v": operation.expected}, "then": change})["matched"])
    answer = rest.post(f"{table}/rows", {"rows": [{"key": key, **change}]})
    assert not answer["failed"], f"a valid row was reported as rejected: {answer}"
    return operation.value


@contextmanager
def clients(gateways: Sequence[Rest]) -> Iterator[list[Operation]]:
    """Runs one client for each gateway and key. The list grows as operations end."""
    history: list[Operation] = []
    stop, values = threading.Event(), itertools.count(VALUE_STEP, VALUE_STEP)

    def run(client: int, rest: Rest, key: str) -> None:
        last, kinds = 0, itertools.cycle(KINDS)
        while not stop.wait(PAUSE_SECONDS):
            operation = Operation(client, key, next(kinds), next(values), last, time.monotonic_ns())
            try:
                last = _send(rest, operation)
                operation = replace(operation, result=last)
            except (RestError, OSError, http.client.HTTPException) as error:
                if isinstance(error, RestError) and error.status not in (429, 503, 504):
                    raise
                operation = replace(operation, error=str(error))
            history.append(replace(operation, answered=time.monotonic_ns()))
            if operation.error:
                # Each write of unknown outcome multiplies the checker's work.
                stop.wait(1)

    with ThreadPoolExecutor(len(gateways) * len(KEYS)) as pool:
        running = [pool.submit(run, client, rest, key) for client, (rest, key) in enumerate(itertools.product(gateways, KEYS))]
        try:
            yield history
        finally:
            stop.set()
        for future in running:
            future.result()


def longest_outage(history: Sequence[Operation], start: int, end: int) -> float:
    """The most seconds between `start` and `end` for which some client had no successful read, or no successful write."""
    successes = {(operation.client, operation.kind == "read"): [start, end] for operation in history}
    for operation in history:
        if operation.result is not None and start < operation.answered < end:
            successes[operation.client, operation.kind == "read"].append(operation.answered)
    return max(later - earlier for times in successes.values() for earlier, later in itertools.pairwise(sorted(times))) / 1e9


def is_linearizable(checker: Path, history: Sequence[Operation], file: Path) -> bool:
    file.write_text("".join(json.dumps(asdict(operation)) + "\n" for operation in history))
    return subprocess.run([checker, file], check=False).returncode == 0
