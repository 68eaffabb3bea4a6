"""Derived tables over REST: deployment, waiting for runs, and the paths that runs took."""

import json
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

from .rest import Rest

Spec = Mapping[str, Any]

# The start of `path` in a run's record. The reason follows it.
DELTA, BY_KEY, BY_PREFIX, WHOLE = "delta", "by key", "by key prefix", "whole"
MIDNIGHT = datetime(2024, 1, 1, tzinfo=UTC)
# A test that counts the runs of tables with windows ends within this time.
BOUNDARY_MARGIN = timedelta(minutes=3)


def files(definitions: Iterable[Spec], sources: Iterable[Spec] = ()) -> dict[str, str]:
    """The files of a project. They are JSON, which is also YAML."""
    folders = {"derived": definitions, "sources": sources}
    return {f"{folder}/{spec['name']}.yaml": json.dumps(spec) for folder, specs in folders.items() for spec in specs}


def apply(rest: Rest, definitions: Iterable[Spec], sources: Iterable[Spec] = ()) -> Any:
    """Fails unless every definition is valid."""
    findings = rest.post("/v1/derived/apply", {"files": files(definitions, sources)})
    if findings.get("problems"):
        raise AssertionError(f"the project is invalid: {findings['problems']}")
    return findings


def settle(rest: Rest, seconds: float = 300) -> dict[str, Any]:
    """Waits until no run is due, and returns the status of each table. Fails if a run has failed."""
    deadline = time.monotonic() + seconds
    while True:
        status = rest.get("/v1/derived?wait=10s")
        if failed := {table["table"]: table.get("broken") or table["failures"] for table in status["tables"] if _has_failed(table)}:
            raise AssertionError(f"runs have failed: {failed}")
        if status["settled"] and not status.get("promoting"):
            return {table["table"]: table for table in status["tables"]}
        if time.monotonic() > deadline:
            raise AssertionError(f"waited {seconds:.0f} s for {[table for table in status['tables'] if not table['settled']][:5]}")


def _has_failed(status: Spec) -> bool:
    """A failure without an attempt has its cause outside the run, which is repeated."""
    return status["state"] != "paused" and bool(status.get("broken") or any(failure["attempts"] for failure in status["failures"]))


@contextmanager
def paused(rest: Rest, tables: Iterable[str]) -> Iterator[None]:
    """All writes of the block reach each table in one run. `tables` lists inputs before their readers."""
    names = list(tables)
    for name in names:
        rest.post(f"/v1/derived/{name}/pause")
    yield
    for name in names:
        rest.post(f"/v1/derived/{name}/resume")


def avoid_window_boundary(days: int = 1, origin: datetime = MIDNIGHT) -> None:
    """Waits for the next window if it begins soon, because that causes runs without a write. One window begins at `origin`."""
    while (left := (origin - datetime.now(UTC)) % timedelta(days=days)) < BOUNDARY_MARGIN:
        time.sleep(left.total_seconds())


def path_of(run: Spec) -> str:
    """The path of a run without its reason."""
    text = str(run["path"] or "")
    return next((path for path in (DELTA, BY_PREFIX, BY_KEY, WHOLE) if text.startswith(path)), text or "windows")
