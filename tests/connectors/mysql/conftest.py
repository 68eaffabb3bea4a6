"""Each test runs against MariaDB, and in the long suite also against MySQL 8.0, 8.4 and the newest."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from kit import mysql_server, sources
from support import servers


@pytest.fixture(scope="package", params=mysql_server.RELEASES)
def server(request: pytest.FixtureRequest) -> Iterator[mysql_server.MysqlServer]:
    with mysql_server.started(request.param) as started:
        yield started


@pytest.fixture
def db(server: mysql_server.MysqlServer) -> mysql_server.Database:
    server.start()
    return server.create_database()


@pytest.fixture
def set_global(db: mysql_server.Database) -> Iterator[Callable[..., None]]:
    """Sets global variables until the end of the test."""
    original: dict[str, Any] = {}

    def assign(**values: object) -> None:
        for name, value in values.items():
            original.setdefault(name, db.sql(f"select @@global.{name} as value limit 1")[0]["value"])
            db.sql(f"set global {name} = {value!r}")

    yield assign
    assign(**original)


@pytest.fixture
def source(stele: servers.Stele, db: mysql_server.Database) -> sources.Connector:
    """A streaming source of the table `t`, which has the rows 1 and 2."""
    db.sql("create table t (id int primary key, n int, v longtext); insert into t values (1, 1, 'a'), (2, 2, 'b')")
    connector = sources.deploy(stele, db.name, db.url, [{"from": "t", "key": [{"id": "int64"}]}])
    connector.catch_up()
    return connector


@pytest.fixture
def verify(source: sources.Connector, db: mysql_server.Database) -> Callable[..., None]:
    """Compares `t` on both sides. It also says whether a snapshot was needed since the last call, as one would hide a fault."""
    snapshots = 1

    def compare(copied: bool = False) -> None:
        nonlocal snapshots
        assert source.rows("t") == db.sql("select * from t order by id")
        before, snapshots = snapshots, source.status()["snapshots"]
        assert (snapshots > before) == copied

    return compare
