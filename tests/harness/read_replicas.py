"""Requests with consistency levels, and waiting for read replicas."""

import http.client
import json
import time
from contextlib import closing
from dataclasses import dataclass
from typing import Any

from .rest import DEADLINE_SECONDS, Rest, RestError, wait_for


@dataclass(frozen=True)
class Answer:
    body: Any
    token: str | None
    # None unless a replica has answered.
    staleness: float | None


def request(rest: Rest, method: str, path: str, body: object = None, *, staleness: str | None = None, token: str | None = None) -> Answer:
    """A body that is no string is sent as JSON."""
    headers = {"stele-max-staleness": staleness, "stele-version-token": token, "authorization": rest.token and f"Bearer {rest.token}"}
    with closing(http.client.HTTPConnection(rest.address, timeout=DEADLINE_SECONDS)) as connection:
        text = body if body is None or isinstance(body, str) else json.dumps(body)
        connection.request(method, path, text and text.encode(), {name: value for name, value in headers.items() if value})
        response = connection.getresponse()
        content = response.read().decode()
    if response.status >= 400:
        raise RestError(f"{method} {path} returned {response.status}: {content}", response.status)
    age = response.getheader("stele-staleness")
    return Answer(json.loads(content or "null"), response.getheader("stele-version-token"), float(age) if age else None)


def wait_for_replicas(rest: Rest, table: str, count: int) -> None:
    """Waits until each tablet has exactly `count` replicas, which follow its present owner and have every write before this call."""
    began = time.monotonic()

    def is_ready(tablet: Any, limit_ms: float) -> bool:
        replicas = tablet.get("replicas", [])
        current = [one for one in replicas if one["server"] != tablet["server"] and 0 < (one["staleness_ms"] or 0) < limit_ms]
        return bool(tablet["state"] == "open" and len(replicas) == len(current) == count)

    def are_ready() -> bool:
        limit_ms = 1000 * min(1.0, time.monotonic() - began)
        return all(is_ready(tablet, limit_ms) for tablet in rest.tablets(table))

    wait_for(f"{count} read replicas of {table}", are_ready)
