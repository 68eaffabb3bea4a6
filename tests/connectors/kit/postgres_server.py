"""A PostgreSQL with logical replication, which a test can crash and restart."""

import functools
import itertools
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg
from harness.rest import wait_for
from harness.server import Server, free_port
from psycopg.rows import DictRow, dict_row
from support.postgres import postgres_program

from .daemon import install

SETTINGS = ["listen_addresses=127.0.0.1", "wal_level=logical", "max_replication_slots=200", "max_wal_senders=40", "fsync=off", "jit=off"]
# The default before PostgreSQL 14 is MD5.
SETTINGS += ["password_encryption=scram-sha-256"]
# The superuser needs no password. All other users do.
HBA = "host all postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n"
NUMBERS = itertools.count(1)
# A major version from conda-forge. Without one, the tests use the system's PostgreSQL.
VERSION = os.environ.get("STELE_TEST_POSTGRES", "")


@functools.cache
def programs(version: str) -> Path:
    """The folder of a major version's programs."""
    return Path(install("micromamba", f"postgres_version {int(version)}")) if version else postgres_program("initdb").parent


class PostgresServer:
    def __init__(self, folder: Path, *settings: str, version: str = VERSION) -> None:
        self.programs = programs(version)
        self.folder, self.port, self.settings = folder, free_port(), [*SETTINGS, "timezone=UTC", *settings]
        self._user: dict[str, Any] = {"env": {"LC_ALL": "C"}, "cwd": folder}
        self._child: Server | None = None
        # PostgreSQL refuses to run as root.
        if os.geteuid() == 0:
            shutil.chown(folder, "nobody")
            self._user |= {"user": "nobody", "group": "nogroup", "extra_groups": []}
        init = [str(self.programs / "initdb"), "-D", "data", "-U", "postgres", "-E", "UTF8", "--no-sync"]
        subprocess.run(init, check=True, capture_output=True, **self._user)
        (folder / "data/pg_hba.conf").write_text(HBA)

    def start(self) -> None:
        """Starts the server unless it runs."""
        if self._child is None:
            command = [str(self.programs / "postgres"), "-D", "data", "-k", "", "-p", str(self.port), *(f"--{s}" for s in self.settings)]
            self._child = Server(command, self.folder / "log", self._answers, **self._user)

    def _answers(self) -> bool:
        try:
            return bool(Database(self, "postgres").sql("select 1"))
        except psycopg.OperationalError:
            return False

    def kill(self) -> None:
        """Aborts all its processes, so the next start is a crash recovery."""
        if self._child:
            self._child.stop(signal.SIGQUIT)
            self._child = None

    def create_database(self) -> "Database":
        name = f"pg{next(NUMBERS)}"
        Database(self, "postgres").sql(f"create database {name}")
        return Database(self, name)

    @contextmanager
    def temporary_database(self) -> Iterator["Database"]:
        """A database that is dropped afterwards, with its replication slots."""
        database = self.create_database()

        def drop() -> bool:
            try:
                Database(self, "postgres").sql(f"drop database {database.name} with (force)")
            except psycopg.errors.ObjectInUse:
                return False
            return True

        try:
            yield database
        finally:
            wait_for(f"the slots of {database.name} to become idle", drop)


@dataclass(frozen=True)
class Database:
    server: PostgresServer
    name: str

    def url_as(self, user: str) -> str:
        return f"postgres://{user}@127.0.0.1:{self.server.port}/{self.name}"

    @property
    def url(self) -> str:
        return self.url_as("postgres")

    def connect(self) -> psycopg.Connection[DictRow]:
        return psycopg.connect(self.url, autocommit=True, row_factory=dict_row)

    def sql(self, statements: str) -> list[DictRow]:
        """Runs statements as one transaction, and returns the rows of the first."""
        with self.connect() as connection:
            cursor = connection.execute(statements)
            # `select from t` returns rows without columns, so the description cannot tell.
            has_rows = cursor.pgresult is not None and cursor.pgresult.status == psycopg.pq.ExecStatus.TUPLES_OK
            return cursor.fetchall() if has_rows else []


@contextmanager
def started(*settings: str, version: str = VERSION) -> Iterator[PostgresServer]:
    # The server may run as another user, who cannot enter pytest's folders.
    with tempfile.TemporaryDirectory() as folder:
        server = PostgresServer(Path(folder), *settings, version=version)
        try:
            server.start()
            yield server
        finally:
            server.kill()
