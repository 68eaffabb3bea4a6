"""Checks of types, logins and fencing that the Cassandra, Redis and Parquet targets share."""

import random
import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from harness.rest import RestError, wait_for
from support.servers import Cluster, Stele

from .exports import WORKLOAD_KEYS, Changes, Exported, Target, numbered
from .sources import Connector, apply, pod, secret
from .workload import SEED, repeating, wait_for_progress

# The type of each column, and a value as JSON.
SAMPLES: dict[str, tuple[str, Any]] = {
    "min": ("int64", -(2**63)),
    "tiny": ("float64", 5e-324),
    "endless": ("float64", "-Infinity"),
    "Odd 'name?": ("string", "a'\\\n\0😀"),
    "empty": ("string", ""),
    "flag": ("bool", False),
    "at": ("timestamp", "1969-12-31T23:59:59.999999Z"),
    "day": ("date", "0001-02-03"),
    "raw": ("bytes", "AP8="),
    "doc": ("json", {"a": [1, None]}),
    "money": ("decimal(38, 2)", f"-{'9' * 36}.01"),
    "uid": ("uuid", "01020304-0506-4708-890a-0b0c0d0e0fff"),
    "span": ("interval", "P-1M2DT-100H-1.000001S"),
    "items": ("list<int64>", [2**63 - 1, None]),
    "nested": ("struct<spans: list<interval>>", {"spans": ["P1D", None]}),
}
VALUES = {column: value for column, (_, value) in SAMPLES.items()}
AS_JSON = {"doc": '{"a": [1, null]}', "items": "[9223372036854775807,null]", "nested": '{"spans":["P1D",null]}'}


class Login:
    """A server as a `Target`, with a given connection."""

    def __init__(self, server: Any, **connection: Any) -> None:
        self.rows, self.kill, self.start, self._connection = (server.rows, server.kill, server.start, connection)

    def connection(self) -> dict[str, Any]:
        return self._connection


def export_query(stele: Stele, name: str, connection: object, sql: str, key: list[str], **settings: Any) -> Connector:
    exports = [{"name": "copy", "connection": connection, "to": name, **settings}]
    apply(stele, {"derived/t.yaml": {"name": f"{name}.t", "key": {"unique": key}, "sql": sql, "exports": exports}})
    return Connector(stele, f"{name}.t.copy", "export")


def export_samples(stele: Stele, name: str, connection: object) -> Connector:
    """Exports `VALUES` under the id 1 by a snapshot, and under the id 2 as a change."""
    columns = {column: ty for column, (ty, _) in SAMPLES.items()}
    apply(stele, {"sources/raw.yaml": {"name": f"{name}.raw", "key": [{"id": "int64"}], "columns": columns, "undeclared": "none"}})
    stele.rest.ingest(f"{name}.raw", [{"id": 1} | VALUES])
    export = export_query(stele, name, connection, f"select * from {name}.raw", ["id"])
    wait_for_rows(export, 1)
    stele.rest.ingest(f"{name}.raw", [{"id": 2} | VALUES])
    wait_for_rows(export, 2)
    return export


def wait_for_rows(export: Connector, rows: int) -> None:
    status = export.wait_until(f"{rows} rows", lambda status: status["rows"] >= rows or status["state"] == "paused")
    assert status["state"] != "paused", status


def wait_for_error(export: Connector, text: str) -> str:
    return str(export.wait_until(text, lambda status: text.lower() in (status["error"] or "").lower())["error"])


def check_refused(stele: Stele, url: str, to: str, message: str) -> None:
    with pytest.raises((RestError, AssertionError), match=message):
        export_query(stele, "refused", url, "select 1 as id", ["id"], to=to)


def mutual_tls(stele: Stele, certificates: Path) -> dict[str, Any]:
    files = {"ca": "ca.crt", "cert": "cluster.crt", "key": "cluster.key"}
    return {setting: secret(stele, file, (certificates / file).read_text()) for setting, file in files.items()}


def check_login(stele: Stele, folder: Path, target: Target, name: str, denied: str) -> None:
    """The target's connection has a password and TLS. `denied` is in the error for a wrong password."""
    valid = target.connection()
    export = Exported(stele, folder, target, name, connection=valid | {"password": secret(stele, "wrong", "not-the-password")})
    export.put(numbered(range(3)))
    assert "not-the-password" not in wait_for_error(export.connector, denied) + stele.process.output()
    export.deploy(connection=valid | {"tls": {}})
    wait_for_error(export.connector, "certificate")
    export.deploy(connection=valid)
    export.wait_equal()


def check_takeover(stele: Stele, folder: Path, target: Target, name: str) -> None:
    first = Exported(stele, folder, target, name)
    first.put(numbered(range(5)))
    first.settle()
    second = Exported(stele, folder, target, f"{name}2", to=name)
    second.put([{"id": 4}, {"id": 5, "n": 0}])
    second.wait_state("paused", "belongs to the export")
    assert first.delivered() == first.expected()
    second.deploy(overwrite=True)
    second.wait_state("streaming")
    first.put(numbered(range(10), 100))
    first.wait_state("paused", "belongs to the export")
    second.wait_equal()


def check_replay(export: Exported, save_marker: Callable[[], Callable[[], object]]) -> None:
    """Moves each row to its neighbour's key, and sends all batches of that twice. `save_marker` returns a call that restores it."""
    export.deploy(max_rows_per_second=4)
    export.put(numbered(range(10)))
    export.settle()
    restore = save_marker()
    export.connector.request("pause")
    export.wait_state("paused")
    export.delete([0])
    export.put([row | {"id": row["id"] + 1} for row in numbered(range(10))])
    wait_for("the version", lambda: export.stele.rest.sql(f"select id from {export.name}.output where id = 10"))
    export.connector.request("resume")
    export.wait_state("streaming")
    before = export.settle()
    restore()
    wait_for_rows(export.connector, before["rows"] + 11)
    assert export.delivered() == export.expected()
    assert export.status()["snapshots"] == before["snapshots"]


def check_frozen_writer(cluster: Cluster, folder: Path, target: Target, name: str) -> None:
    """A writer is frozen under load, and continues after its successor has replaced all rows."""
    export, rng = (Exported(cluster, folder, target, name, runner="pod", max_rows_per_second=100), random.Random(SEED))
    with pod(cluster, "stale") as stale:
        with repeating(lambda: Changes(export).step(rng)):
            wait_for_progress(export.connector)
            stale.signal(signal.SIGSTOP)
        export.delete(range(20, WORKLOAD_KEYS))
        export.put(numbered(range(20), 7))
        with pod(cluster, "successor"):
            export.settle()
            stale.signal(signal.SIGCONT)
            wait_for("the stale writer to run", lambda: stale.rest.text("GET", "/metrics"))
            export.connector.catch_up()
            assert export.delivered() == export.expected()
