"""The ADBC connection of the Flight SQL tests."""

from collections.abc import Iterator
from typing import Any

import pytest
from flight_clients import connect
from support.servers import Stele


@pytest.fixture
def adbc(stele: Stele) -> Iterator[Any]:
    with connect(stele) as connection:
        yield connection
