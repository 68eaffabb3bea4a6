from collections.abc import Iterator

import pytest
from support.postgres import Postgres
from support.servers import Stele
from wire_tables import ROWS, Connection, Twins, connect


@pytest.fixture(scope="session")
def twins(stele: Stele, postgres: Postgres) -> Twins:
    """Both databases, with the same rows in `wire.items`."""
    both = Twins(stele, postgres)
    both.create(name="wire.items")
    both.same_in_session(lambda connection: connection.execute(f"insert into wire.items values {ROWS}").statusmessage)
    return both


@pytest.fixture
def db(stele: Stele) -> Iterator[Connection]:
    """A connection to Stele, in autocommit mode."""
    with connect(stele.pg) as connection:
        yield connection
