"""MariaDB from Debian and MySQL from conda-forge, with a binary log. A test can crash and restart them."""

import getpass
import itertools
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pymysql
import pytest
from harness.server import Server, free_port
from support import programs

from .daemon import install

# The installer of each release, and a script that prints the path of its server. conda-forge has no MariaDB server.
INSTALLS = {
    "mariadb": ("apt-get", "debian_packages mariadb-server-core mariadb-client-core >&2 && echo /usr/sbin/mariadbd"),
    "mysql": ("micromamba", "conda_packages mysql mysql-server >&2 && command -v mysqld"),
    "mysql-8.0": ("micromamba", "conda_packages mysql-8.0 mysql-server=8.0 >&2 && command -v mysqld"),
    "mysql-8.4": ("micromamba", "conda_packages mysql-8.4 mysql-server=8.4 >&2 && command -v mysqld"),
}
# For `params`: MariaDB, and in the long suite also each version of MySQL.
RELEASES = [pytest.param(release, marks=[] if release == "mariadb" else [pytest.mark.long]) for release in INSTALLS]
COMMON = ["bind-address=127.0.0.1", "log-bin=binlog", "binlog-format=ROW", "binlog-row-metadata=FULL", "character-set-server=utf8mb4"]
# A killed process loses nothing that it has written, so the servers need no fsync.
FAST = ["sync-binlog=0", "innodb-flush-log-at-trx-commit=2", "performance-schema=OFF"]
SETTINGS = {"mariadb": ["log-slave-updates"], "mysql": ["mysqlx=OFF", "gtid-mode=ON", "enforce-gtid-consistency=ON"]}
START_SECONDS = 300
NUMBERS = itertools.count(1)


class MysqlServer:
    """The user `root` has no password."""

    def __init__(self, release: str, folder: Path, *settings: str) -> None:
        self.flavour, self.folder, self.port = release.partition("-")[0], folder, free_port()
        self.settings = [*COMMON, *FAST, *SETTINGS[self.flavour], "server-id=1", *settings]
        self._child: Server | None = None
        self._program = install(*INSTALLS[release])
        self._options = ["--no-defaults", f"--datadir={folder}/data", f"--tmpdir={folder}", f"--user={getpass.getuser()}"]
        if self.is_mariadb:
            programs.run("mariadb-install-db", *self._options, "--auth-root-authentication-method=normal", "--skip-test-db", "--force")
        else:
            programs.run(self._program, *self._options, "--initialize-insecure")

    @property
    def is_mariadb(self) -> bool:
        return self.flavour == "mariadb"

    def start(self) -> None:
        """Starts the server unless it runs."""
        if self._child is None:
            settings = [f"port={self.port}", f"socket={self.folder}/socket", *self.settings]
            command = [self._program, *self._options, *(f"--{s}" for s in settings)]
            self._child = Server(command, self.folder / "log", self._answers, START_SECONDS)

    def _answers(self) -> bool:
        try:
            return bool(Database(self, "mysql").sql("select 1"))
        except pymysql.OperationalError:
            return False

    def kill(self) -> None:
        if self._child:
            self._child.kill()
            self._child = None

    @property
    def version(self) -> tuple[int, ...]:
        text = Database(self, "mysql").sql("select version() as text")[0]["text"]
        return tuple(int(part) for part in text.split(".")[:2])

    @contextmanager
    def disk_snapshot(self) -> Iterator[None]:
        """Copies the files, and at the end of the block starts the server from that copy."""
        self.kill()
        shutil.copytree(self.folder / "data", self.folder / "copy")
        self.start()
        yield
        self.kill()
        shutil.rmtree(self.folder / "data")
        (self.folder / "copy").rename(self.folder / "data")
        self.start()

    def create_database(self, name: str = "") -> "Database":
        """The default name is also a free name for a source."""
        name = name or f"{self.flavour}{next(NUMBERS)}"
        Database(self, "mysql").sql(f"create database {name}")
        return Database(self, name)


@dataclass(frozen=True)
class Database:
    server: MysqlServer
    name: str

    def url_as(self, user: str) -> str:
        return f"{self.server.flavour}://{user}@127.0.0.1:{self.server.port}/{self.name}"

    @property
    def url(self) -> str:
        return self.url_as("root")

    def connect(self) -> Any:
        return pymysql.connect(
            host="127.0.0.1",
            port=self.server.port,
            user="root",
            database=self.name,
            autocommit=True,
            ssl_disabled=True,
            client_flag=pymysql.constants.CLIENT.MULTI_STATEMENTS,
            cursorclass=pymysql.cursors.DictCursor,
        )

    def sql(self, statements: str) -> list[dict[str, Any]]:
        """Runs statements in a new session with autocommit, and returns the rows of the last."""
        with self.connect() as connection:
            return execute(connection, statements)


def execute(connection: Any, statements: str) -> list[dict[str, Any]]:
    with connection.cursor() as cursor:
        cursor.execute(statements)
        while cursor.nextset():
            pass
        return list(cursor.fetchall())


@contextmanager
def started(release: str = "mariadb", *settings: str) -> Iterator[MysqlServer]:
    # The path of a Unix socket must be shorter than pytest's folders are.
    with tempfile.TemporaryDirectory() as folder:
        server = MysqlServer(release, Path(folder), *settings)
        try:
            server.start()
            yield server
        finally:
            server.kill()
