"""Deployed connectors: their files, secrets, status and rows."""

import json
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

from harness.processes import Process
from harness.rest import Rest, RestError, wait_for
from harness.server import environment
from support.servers import Cluster, Stele

DEADLINE_SECONDS = 120.0


def query(rest: Rest, sql: str) -> list[dict[str, Any]]:
    """The rows of a query, by column name."""
    answer = rest.post("/v1/sql", {"query": sql})
    return [{column["name"]: value for column, value in zip(answer["columns"], row, strict=True)} for row in answer["rows"]]


def secrets_option(folder: Path) -> str:
    (folder / "secrets").mkdir(exist_ok=True)
    return f"--connector-secrets-dir={folder}/secrets"


def secret(stele: Stele, name: str, value: str) -> dict[str, str]:
    """Stores a secret for the server, and returns its reference."""
    (stele.folder / "secrets" / name).write_text(value)
    return {"file": name}


def apply(stele: Stele, files: Mapping[str, object]) -> Any:
    """Applies project files. Each is text, or a value that is written as JSON."""
    texts = {path: file if isinstance(file, str) else json.dumps(file) for path, file in files.items()}
    found = stele.rest.post("/v1/derived/apply", {"files": texts})
    assert not found.get("problems"), found
    return found


@dataclass(frozen=True)
class Connector:
    stele: Stele
    name: str
    kind: str = "source"

    @property
    def path(self) -> str:
        return f"/v1/connectors/{self.kind}/{self.name}"

    def status(self) -> Any:
        return self.stele.rest.get(self.path)

    def request(self, action: str) -> None:
        """`pause`, `resume` or `resnapshot`."""
        self.stele.rest.post(f"{self.path}/{action}")

    def wait_until(self, what: str, condition: Callable[[Any], object], seconds: float = DEADLINE_SECONDS) -> Any:
        """Returns the first status that meets the condition."""
        try:
            return wait_for(what, lambda: status if condition(status := self.status()) else None, seconds)
        except AssertionError as timeout:
            raise AssertionError(f"{timeout}: {self.status()}") from None

    def wait_for_state(self, state: str, error: str = "") -> Any:
        return self.wait_until(f"{state} {error}", lambda status: status["state"] == state and error in (status["error"] or ""))

    def wait_for_table(self, table: str, state: str, error: str = "") -> Any:
        """Returns the source's status once one of its tables is in a state."""

        def is_there(status: Any) -> bool:
            [found] = [entry for entry in status["table_states"] if entry["table"] == f"{self.name}.{table}"]
            return found["state"] == state and error in (found["error"] or "")

        return self.wait_until(f"{table} to be {state} {error}", is_there)

    def catch_up(self, seconds: float = DEADLINE_SECONDS) -> Any:
        """Waits until all changes before the call are delivered. Fails at once if the connector pauses."""
        now = time.time()

        def is_done(status: Any) -> bool:
            assert status["state"] != "paused"
            return status["state"] == "streaming" and bool(status["complete_until"]) and seconds_of(status["complete_until"]) >= now

        return self.wait_until("the connector to catch up", is_done, seconds)

    def rows(self, table: str, columns: str = "*", order: str = "1") -> Any:
        """The rows of a source's table once it has caught up."""
        self.catch_up()
        return query(self.stele.rest, f"select {columns} from {self.name}.{table} order by {order}")

    def verify(self, *options: str) -> tuple[int, dict[str, Any]]:
        """Runs `stele source verify`. Returns its exit code, and the result of each table by its short name."""
        command = [self.stele.binary, "source", "verify", self.name, "--json", *options]
        done = subprocess.run(command, env=environment() | self.stele.env, capture_output=True, text=True, timeout=600, check=False)
        assert done.stdout, done.stderr
        return done.returncode, {result["table"].partition(".")[2]: result for result in json.loads(done.stdout)["tables"]}

    def dead_letters(self) -> Any:
        table = self.name if self.kind == "source" else "_" + self.name.replace(".", "_")
        return query(self.stele.rest, f"select * from dead_letters.{table} order by at")


def seconds_of(timestamp: str) -> float:
    whole, _, fraction = timestamp.removesuffix("Z").partition(".")
    return datetime.fromisoformat(f"{whole}+00:00").timestamp() + float(f"0.{fraction}")


def deploy(stele: Stele, name: str, connection: object, tables: object, **settings: object) -> Connector:
    """Applies a source file. `connection` is a URL or a map."""
    apply(stele, {f"sources/{name}.yaml": {"name": name, "connection": connection, "tables": tables, **settings}})
    return Connector(stele, name)


def remove_all(stele: Stele) -> None:
    for status in wait_for("the connectors", lambda: stele.rest.get("/v1/connectors"))["connectors"]:
        # A connector that is being removed may be gone by now.
        with suppress(RestError):
            stele.rest.call("DELETE", f"{Connector(stele, status['name'], status['kind']).path}?force=true")


@contextmanager
def pod(cluster: Cluster, name: str = "pod") -> Iterator[Process]:
    """A `stele connector` process, which runs the connectors with `runner: pod`."""
    masters = ",".join(master.address for master in cluster.roles.masters)
    command = [cluster.binary, "connector", "--masters", masters, "--name", name, secrets_option(cluster.folder)]
    process = Process(command, cluster.folder / f"{name}.log")
    try:
        yield process
    finally:
        process.kill()
