"""Starts PostgreSQL and Stele in a temporary folder, loads the tables, and runs queries."""

import http.client
import json
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1]))

import tables
from harness import processes
from harness.postgres import postgres_programs, postgres_server  # noqa: F401 - the tests find PostgreSQL through this module

DEADLINE_SECONDS = 120
FIELD, RECORD, END, NULL = "\x1f", "\x1e", "\x1d", "\x01"


@dataclass(frozen=True)
class Failure:
    status: int
    message: str
    # Whether rows came before it.
    is_late: bool = False


Answer = list[list[Any]] | Failure


class Postgres:
    def __init__(self, programs: Path, folder: Path) -> None:
        self.command = [str(programs / "psql"), "-XAqt", "-h", str(folder), "-p", "5432", "-U", "postgres", "-d", "postgres"]
        self.command += ["-F", FIELD, "-R", RECORD, "-P", f"null={NULL}"]

    def run_all(self, queries: list[str]) -> list[Answer]:
        """One answer for each query. Values are text."""
        script = "".join(f"{sql};\n\\echo {END}:ERROR :LAST_ERROR_MESSAGE {END}\n" for sql in queries)
        environment = {"PGCLIENTENCODING": "UTF8"}
        done = subprocess.run(
            self.command, input=script, capture_output=True, encoding="utf-8", check=True, timeout=DEADLINE_SECONDS, env=environment
        )
        parts = done.stdout.split(END)
        answers: list[Answer] = []
        for at in range(len(queries)):
            text, status = parts[2 * at].removeprefix("\n" if at else ""), parts[2 * at + 1]
            records = text.removesuffix("\n").split(RECORD) if text else []
            rows = [[None if value == NULL else value for value in record.split(FIELD)] for record in records]
            answers.append(Failure(400, status.removeprefix("true ")) if status.startswith("true") else rows)
        return answers

    def load(self) -> None:
        columns = ", ".join(f"{name} {kind}" for name, _, kind in tables.COLUMNS.values())
        script = ["create schema d"]
        for table in "ab":
            script.append(f"create table d.{table} (id bigint, k bigint, {columns})")
            script.append(
                f"insert into d.{table} select * from json_populate_recordset(null::d.{table}, $${json.dumps(tables.rows(table))}$$)"
            )
        if failures := [answer for answer in self.run_all(script) if isinstance(answer, Failure)]:
            raise RuntimeError(f"PostgreSQL did not load the tables: {failures}")


@contextmanager
def postgres(programs: Path, folder: Path) -> Iterator[Postgres]:
    """A server with the test tables, and without a TCP port."""
    with postgres_server(programs, folder):
        server = Postgres(programs, folder)
        server.load()
        yield server


class Stele:
    def __init__(self, address: str) -> None:
        self.address = address
        # Precedes every query.
        self.hint = ""
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def post(self, path: str, body: str) -> Any:
        request = urllib.request.Request(f"http://{self.address}{path}", body.encode(), {"content-type": "application/json"})
        try:
            with self.opener.open(request, timeout=DEADLINE_SECONDS) as response:
                return json.loads(response.read(), parse_float=Decimal)
        except urllib.error.HTTPError as error:
            return Failure(error.code, json.loads(error.read())["detail"])
        except http.client.IncompleteRead as cut:
            # A query that fails after its first rows has the error in its last line.
            problem = json.loads(cut.partial.splitlines()[-1])["error"]
            return Failure(problem["status"], problem["detail"], is_late=True)

    def get(self, path: str) -> str:
        with self.opener.open(f"http://{self.address}{path}", timeout=DEADLINE_SECONDS) as response:
            return str(response.read().decode())

    def query(self, sql: str) -> Any:
        return self.post("/v1/sql", json.dumps({"sql": self.hint + sql, "sql_version": 2}))

    def run(self, sql: str) -> Answer:
        answer = self.query(sql)
        return answer if isinstance(answer, Failure) else list(answer["rows"])

    def wait_for_stage_workers(self, count: int) -> None:
        deadline = time.monotonic() + DEADLINE_SECONDS
        while f"stele_stage_workers {count}" not in self.get("/metrics"):
            if time.monotonic() > deadline:
                raise RuntimeError(f"the gateway does not list {count} stage workers")
            time.sleep(0.1)

    def load(self, tablets: int = 1) -> None:
        splits = [[tables.ROWS * n // tablets] for n in range(1, tablets)]
        columns = {"k": "int64"} | {name: kind for name, kind, _ in tables.COLUMNS.values()}
        for table in "ab":
            spec = {"name": f"d.{table}", "key": [{"id": "int64"}], "columns": columns, "split_at": splits}
            created = self.post("/v1/tables", json.dumps(spec))
            loaded = self.post(f"/v1/tables/d.{table}/ingest", "\n".join(map(json.dumps, tables.rows(table))))
            if self.run(f"select count(*) from d.{table}") != [[tables.ROWS]]:
                raise RuntimeError(f"Stele did not load d.{table}: {created}, {loaded}")


@contextmanager
def stele(binary: Path, folder: Path) -> Iterator[Stele]:
    with processes.up(binary, folder) as process:
        server = Stele(process.address)
        server.load()
        yield server


@contextmanager
def stele_cluster(binary: Path, folder: Path, servers: int) -> Iterator[Stele]:
    """A master, tablet servers and a gateway, without tables. The master does not split or move tablets by itself."""
    with processes.cluster(binary, folder, servers, master_count=1, workers=None) as cluster:
        yield Stele(cluster.gateway.address)


@contextmanager
def distributed_stele(binary: Path, folder: Path) -> Iterator[Stele]:
    """As `stele`, but the tables have several tablets, and every query runs in stages if it can."""
    with stele_cluster(binary, folder, 2) as server:
        server.wait_for_stage_workers(2)
        server.load(tablets=4)
        server.hint = "/*+ tasks(3) */ "
        yield server
