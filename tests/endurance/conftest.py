"""The binary under test, and the PostgreSQL of sources and exports."""

import os

import pytest
from kit import postgres_server

# Clients must reach only the servers that the test starts.
for variable in list(os.environ):
    if variable.lower().endswith("_proxy") or variable.startswith("PG"):
        del os.environ[variable]


@pytest.fixture(scope="session")
def binary():
    return os.environ["STELE_TEST_BINARY"]


@pytest.fixture(scope="session")
def upstream():
    with postgres_server.started() as server:
        yield server
