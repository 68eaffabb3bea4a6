"""A REST client, and waiting for conditions."""

import http.client
import json
import ssl
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

# A debug build on a busy machine is slow, and a hang is longer.
DEADLINE_SECONDS = 120.0
# Applying 10,000 definitions is one request.
REQUEST_TIMEOUT_SECONDS = 900.0


class RestError(Exception):
    """A response with a status of 400 or above, or one that rejects rows."""

    def __init__(self, message: str, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status


def wait_for(what: str, condition: Callable[[], T | None], seconds: float = DEADLINE_SECONDS) -> T:
    """Returns the first true value of `condition`. A failed request counts as false."""
    deadline = time.monotonic() + seconds
    while True:
        error: Exception | None = None
        try:
            if value := condition():
                return value
        except (RestError, OSError, http.client.HTTPException) as failure:
            error = failure
        if time.monotonic() > deadline:
            raise AssertionError(f"waited {seconds:.0f} s for {what}") from error
        time.sleep(0.1)


@dataclass(frozen=True)
class Rest:
    """A client of the process at `address`."""

    address: str
    token: str | None = None
    ca_file: Path | None = None
    headers: tuple[tuple[str, str], ...] = ()

    @contextmanager
    def _connection(self) -> Iterator[http.client.HTTPConnection]:
        connection = http.client.HTTPConnection(self.address, timeout=REQUEST_TIMEOUT_SECONDS)
        if self.ca_file:
            context = ssl.create_default_context(cafile=self.ca_file)
            connection = http.client.HTTPSConnection(self.address, timeout=REQUEST_TIMEOUT_SECONDS, context=context)
        with closing(connection):
            yield connection

    def text(self, method: str, path: str, body: str | None = None) -> str:
        with self._connection() as connection:
            credentials = {"authorization": f"Bearer {self.token}"} if self.token else {}
            connection.request(method, path, body and body.encode(), credentials | dict(self.headers))
            response = connection.getresponse()
            text = response.read().decode()
            if response.status >= 400:
                raise RestError(f"{method} {path} returned {response.status}: {text}", response.status)
        return text

    def call(self, method: str, path: str, body: object = None) -> Any:
        return json.loads(self.text(method, path, None if body is None else json.dumps(body)) or "null")

    def get(self, path: str) -> Any:
        return self.call("GET", path)

    def post(self, path: str, body: object = None) -> Any:
        return self.call("POST", path, body)

    def ingest(self, table: str, rows: Iterable[object]) -> None:
        lines = [json.dumps(row) for row in rows]
        answer = json.loads(self.text("POST", f"/v1/tables/{table}/ingest", "\n".join(lines)))
        if answer["rows"] != len(lines):
            raise RestError(f"{table} did not accept all {len(lines)} rows: {answer}")

    def sql(self, query: str) -> Any:
        return self.post("/v1/sql", {"query": query})["rows"]

    def tablets(self, table: str) -> Any:
        return self.get(f"/v1/admin/tablets?table={table}")["tablets"]

    def procedures(self) -> Any:
        return self.get("/v1/admin/procedures")["procedures"]

    def ended(self, procedure: int) -> Any:
        """Waits until a procedure has ended, and returns it."""
        return wait_for(f"procedure {procedure}", lambda: [p for p in self.procedures() if p["id"] == procedure and p["ended_at"]])[0]

    def wait_for_tablets(self, seconds: float = DEADLINE_SECONDS) -> None:
        wait_for("all tablets to open", lambda: all(tablet["open"] for tablet in self.get("/v1/cluster")["tablets"]), seconds)

    def metric(self, name: str) -> float:
        """The sum of all series of a metric."""
        lines = self.text("GET", "/metrics").splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith((f"{name} ", f"{name}{{")))
