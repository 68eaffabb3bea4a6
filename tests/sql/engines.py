"""Starts PostgreSQL and Stele in a temporary folder, loads the tables, and runs queries."""

import http.client
import json
import os
import re
import shutil
import signal
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any

import tables

DEADLINE_SECONDS = 120
FIELD, RECORD, END, NULL = "\x1f", "\x1e", "\x1d", "\x01"


@dataclass(frozen=True)
class Failure:
    status: int
    message: str


Answer = list[list[Any]] | Failure


def postgres_programs() -> Path | None:
    """The folder of Debian's newest PostgreSQL."""
    found = [path.parent for path in Path("/usr/lib/postgresql").glob("*/bin/initdb")]
    return max(found, key=lambda path: float(path.parent.name), default=None)


@contextmanager
def running(command: list[str], log: Path, ready: str, **options: Any) -> Iterator[re.Match[str]]:
    """Runs a server until the block ends. Yields the match of `ready` in its log."""
    with log.open("w") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, cwd=log.parent, **options)
    try:
        deadline = time.monotonic() + DEADLINE_SECONDS
        while not (match := re.search(ready, log.read_text())):
            if process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"{command[0]} did not start:\n{log.read_text()}")
            time.sleep(0.05)
        yield match
    finally:
        process.send_signal(signal.SIGINT)
        try:
            process.wait(30)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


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
def postgres_server(programs: Path, folder: Path, *overrides: str) -> Iterator[None]:
    """An empty server with a Unix socket in `folder`. PostgreSQL refuses to run as root, so root runs it as `nobody`."""
    user: dict[str, Any] = {"env": {"LC_ALL": "C"}}
    if os.geteuid() == 0:
        shutil.chown(folder, "nobody")
        user |= {"user": "nobody", "group": "nogroup", "extra_groups": []}
    init = [str(programs / "initdb"), "-D", "data", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-sync"]
    subprocess.run([*init, "--lc-collate=C", "--lc-ctype=C.UTF-8"], cwd=folder, check=True, capture_output=True, **user)
    settings = ["listen_addresses=", "timezone=UTC", "fsync=off", "jit=off", "log_min_messages=log", "log_min_error_statement=panic"]
    command = [str(programs / "postgres"), "-D", "data", "-k", str(folder), *(f"--{setting}" for setting in [*settings, *overrides])]
    with running(command, folder / "log", "ready to accept connections", **user):
        yield


@contextmanager
def postgres(programs: Path, folder: Path) -> Iterator[Postgres]:
    """A server with the test tables, and without a TCP port."""
    with postgres_server(programs, folder):
        server = Postgres(programs, folder)
        server.load()
        yield server


CUT_OFF = Failure(400, "the response was cut off")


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
        except (http.client.IncompleteRead, ConnectionResetError):
            # The response is cut off if the query fails after its first rows, sometimes before its header is sent.
            return CUT_OFF

    def get(self, path: str) -> str:
        with self.opener.open(f"http://{self.address}{path}", timeout=DEADLINE_SECONDS) as response:
            return str(response.read().decode())

    def query(self, sql: str) -> Any:
        return self.post("/v1/sql", json.dumps({"sql": self.hint + sql, "sql_version": 2}))

    def run(self, sql: str) -> Answer:
        answer = self.query(sql)
        # Another tablet may have answered first. A sort makes the query fail before its first row, with a message.
        if answer is CUT_OFF and self.hint and isinstance(again := self.query(f"select * from ({sql}) t order by random()"), Failure):
            return again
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
    command = [str(binary), "up", "--dir", "data", "--listen", "127.0.0.1:0"]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("STELE_")}
    with running(command, folder / "log", r"listening on (\S+)\n", env=environment) as match:
        server = Stele(match[1])
        server.load()
        yield server


@contextmanager
def stele_cluster(binary: Path, folder: Path, servers: int) -> Iterator[Stele]:
    """A master, tablet servers and a gateway, without tables. The master does not split or move tablets by itself."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("STELE_")}
    store = ["--store", str(folder / "bucket")]
    subprocess.run([binary, "master", "init", "--data-dir", folder / "master", *store], env=environment, check=True, capture_output=True)
    with ExitStack() as roles:

        def start(name: str, *arguments: str) -> str:
            command = [str(binary), *arguments, "--listen", "127.0.0.1:0"]
            return roles.enter_context(running(command, folder / f"{name}.log", r"listening on (\S+)\n", env=environment))[1]

        master = start("master", "master", "--data-dir", "master", *store, "--automatic", "false")
        for n in range(servers):
            start(f"server{n}", "tabletserver", "--data-dir", f"server{n}", *store, "--masters", master)
        yield Stele(start("gateway", "gateway", "--masters", master))


@contextmanager
def distributed_stele(binary: Path, folder: Path) -> Iterator[Stele]:
    """As `stele`, but the tables have several tablets, and every query runs in stages if it can."""
    with stele_cluster(binary, folder, 2) as server:
        server.wait_for_stage_workers(2)
        server.load(tablets=4)
        server.hint = "/*+ tasks(3) */ "
        yield server
