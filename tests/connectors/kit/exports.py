"""An exported table, and the checks that every kind of target must pass."""

import random
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Protocol

from harness.rest import RestError, wait_for
from support.servers import Cluster, Stele

from . import workload
from .postgres_server import Database
from .sources import DEADLINE_SECONDS, Connector, apply, query

Rows = list[dict[str, Any]]
WORKLOAD_KEYS = 200


class Target(Protocol):
    def connection(self) -> dict[str, Any]:
        """The export's `connection`."""

    def rows(self, to: str) -> Rows:
        """The rows in any order, or none if the target is missing. A null may be absent."""

    def kill(self) -> None: ...

    def start(self) -> None: ...


class PostgresTarget:
    def __init__(self, db: Database) -> None:
        self.db, self.kill, self.start = db, db.server.kill, db.server.start

    def connection(self) -> dict[str, Any]:
        return {"url": self.db.url}

    def rows(self, to: str) -> Rows:
        return self.db.sql(f"table {to}") if self.db.sql(f"select 1 where to_regclass('{to}') is not null") else []


def comparable(rows: Rows) -> list[list[tuple[str, str]]]:
    return sorted(sorted((name, str(value)) for name, value in row.items() if value is not None) for row in rows)


class Exported:
    """The raw table `NAME.input`, the derived table `NAME.output`, and its export to `NAME`. Each id is a subject of the kind `NAME`."""

    def __init__(self, stele: Stele, folder: Path, target: Target, name: str, **settings: Any) -> None:
        self.stele, self.folder, self.target, self.name = stele, folder, target, name
        self.connector = Connector(stele, f"{name}.output.copy", "export")
        self.settings = {"name": "copy", "connection": target.connection(), "to": name}
        self.definition = {"name": f"{name}.output", "key": {"unique": ["id"]}, "sql": f"select id, n, note from {name}.input"}
        self.deploy(**settings)

    def files(self) -> dict[str, Any]:
        source = {"name": f"{self.name}.input", "key": [{"id": "int64"}], "columns": {"n": "int64", "note": "string"}}
        return {
            "sources/input.yaml": source | {"subject": {"column": "id", "kind": self.name}},
            "derived/output.yaml": {"exports": [self.settings]} | self.definition,
        }

    def deploy(self, sql: str | None = None, **settings: Any) -> Any:
        """Changes the SQL or settings of the export. The others stay."""
        self.settings |= settings
        self.definition["sql"] = sql or self.definition["sql"]
        return apply(self.stele, self.files())

    def remove(self) -> None:
        apply(self.stele, self.files() | {"derived/output.yaml": self.definition})
        wait_for("the removal", lambda: self.connector.name not in self.stele.rest.text("GET", "/v1/connectors"))

    def put(self, rows: Iterable[Mapping[str, Any]]) -> None:
        """Replaces rows."""
        self._write([{"key": {"id": row["id"]}, "set": {"n": row.get("n"), "note": row.get("note")}} for row in rows])

    def delete(self, ids: Iterable[int]) -> None:
        self._write([{"key": {"id": key}, "delete": "row"} for key in ids])

    def _write(self, rows: Rows) -> None:
        answer = self.stele.rest.post(f"/v1/tables/{self.name}.input/rows?mode=replace", {"rows": rows})
        if answer["failed"]:
            raise RestError(f"not all rows were written: {answer}")

    def status(self) -> Any:
        return self.connector.status()

    def wait_state(self, state: str, error: str = "") -> Any:
        return self.connector.wait_for_state(state, error)

    def expected(self) -> list[list[tuple[str, str]]]:
        """The result of the SQL on the present input."""
        return comparable(query(self.stele.rest, str(self.definition["sql"])))

    def delivered(self) -> list[list[tuple[str, str]]]:
        return comparable(self.target.rows(str(self.settings["to"])))

    def wait_equal(self) -> None:
        expected = self.expected()

        def is_equal() -> bool:
            # Each client has its own errors for a target that is down or being replaced. The assertion below shows a lasting one.
            with suppress(Exception):
                return self.delivered() == expected
            return False

        try:
            wait_for("the target", lambda: is_equal() or self.status()["state"] == "paused", DEADLINE_SECONDS)
        finally:
            assert self.delivered() == expected, self.status()

    def settle(self) -> Any:
        """Waits until the target is equal, and returns a status that counts all deliveries."""
        self.wait_equal()
        return self.connector.catch_up()


def numbered(ids: Iterable[int], n: int = 0) -> Rows:
    return [{"id": key, "n": key + n, "note": f"note {key}"} for key in ids]


def check_lifecycle(stele: Stele, folder: Path, target: Target, name: str) -> None:
    export = Exported(stele, folder, target, name)
    export.put([*numbered(range(50)), {"id": 50}])
    before = export.settle()
    export.put([{"id": 1, "n": -1}, {"id": 2, "note": None}])
    export.delete([3])
    assert export.settle()["rows"] == before["rows"] + 3
    # Each key takes the row of its neighbour, as in `id = id + 1`.
    export.deploy(f"select id + 1 as id, n, note from {name}.input")
    export.wait_equal()
    export.deploy(f"select id + 1 as id, n, note, n * 2 as twice from {name}.input")
    export.wait_equal()
    # Another key order rebuilds the table.
    export.definition["key"] = {"cluster": ["id desc"], "unique": ["id"]}
    found = export.deploy(f"select id, n, note, n * 3 as twice from {name}.input where id % 2 = 0")
    assert found["tables"][0]["status"] == "rebuilt"
    snapshots = export.settle()["snapshots"]
    export.connector.request("resnapshot")
    export.connector.wait_until("another snapshot", lambda status: status["snapshots"] > snapshots)
    export.remove()
    assert export.delivered() == export.expected()
    assert stele.rest.get(f"/v1/tables/{name}.output/feed/consumers")["consumers"] == []
    export.delete([4])
    export.deploy()
    export.wait_equal()


class Changes:
    """Random writes. The row -1 holds an offset of all keys, so that one write moves every row to the key of another."""

    def __init__(self, export: Exported) -> None:
        self.export, self.rows, self.kill, self.start = export, export.delivered, export.target.kill, export.target.start

    def step(self, rng: random.Random) -> None:
        # There are few values, so rows often return to an earlier state.
        row: dict[str, Any] = {"id": rng.randrange(WORKLOAD_KEYS), "n": rng.randrange(3), "note": rng.choice([None, "", "ä'\"\\\n"])}
        [action] = rng.choices(["put", "delete", "shift"], [30, 10, 1])

        def attempt() -> bool:
            if action == "delete":
                self.export.delete([row["id"]])
            else:
                self.export.put([row if action == "put" else {"id": -1, "n": row["n"]}])
            return True

        wait_for("a write", attempt, DEADLINE_SECONDS)


def run_with_kills(cluster: Cluster, folder: Path, target: Target, name: str, seed: int = workload.SEED) -> None:
    """The rate limit splits passes into several batches, so that kills interrupt them."""
    sql = f"select i.id + o.n as id, i.n, i.note from {name}.input i, {name}.input o where o.id = -1"
    export = Exported(cluster, folder, target, name, sql=sql, runner="pod", max_rows_per_second=WORKLOAD_KEYS // 2)
    export.put(numbered([-1, *random.Random(seed).sample(range(WORKLOAD_KEYS), WORKLOAD_KEYS * 3 // 4)]))
    workload.run_with_kills(cluster, export.connector, Changes(export), export.expected)
