"""The fixtures of the connector tests. Servers start on first use and are shared, so each test names its own source."""

import os
from collections.abc import Iterator

import pytest
from harness import processes
from harness.timing import FAILOVER, periods
from kit import kafka_server, postgres_server, schema_registry, sources
from support import servers

__all__ = ["periods"]

for variable in [name for name in os.environ if name.startswith("PG")]:
    del os.environ[variable]


@pytest.fixture(scope="session")
def binary() -> str:
    return os.environ["STELE_TEST_BINARY"]


@pytest.fixture(scope="session")
def shared_stele(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[servers.Stele]:
    folder = tmp_path_factory.mktemp("up")
    with servers.up(binary, folder, sources.secrets_option(folder)) as server:
        yield server


@pytest.fixture
def stele(shared_stele: servers.Stele) -> Iterator[servers.Stele]:
    """`stele up`. The test's connectors are removed after it."""
    yield shared_stele
    if not shared_stele.process.is_running():
        shared_stele.process.start()
    sources.remove_all(shared_stele)


@pytest.fixture(scope="session")
def shared_cluster(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[servers.Cluster]:
    folder = tmp_path_factory.mktemp("cluster")
    with processes.cluster(binary, folder, gateway_options=[sources.secrets_option(folder)], variables=FAILOVER) as roles:
        yield servers.Cluster(binary, folder, roles)


@pytest.fixture
def cluster(shared_cluster: servers.Cluster) -> Iterator[servers.Cluster]:
    """Separate processes. After the test, the killed ones are restarted and its connectors are removed."""
    yield shared_cluster
    shared_cluster.roles.recover()
    sources.remove_all(shared_cluster)


@pytest.fixture(scope="session")
def upstream() -> Iterator[postgres_server.PostgresServer]:
    """A PostgreSQL with `wal_level=logical`."""
    with postgres_server.started() as server:
        yield server


@pytest.fixture
def db(upstream: postgres_server.PostgresServer) -> Iterator[postgres_server.Database]:
    """A new database of `upstream`. Its name is also a free name for a source."""
    yield upstream.create_database()
    upstream.start()


@pytest.fixture(scope="session")
def kafka(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[kafka_server.KafkaServer]:
    with kafka_server.KafkaServer(binary, tmp_path_factory.mktemp("kafka")) as server:
        yield server


@pytest.fixture
def registry() -> Iterator[schema_registry.SchemaRegistry]:
    """An empty mock of the Schema Registry."""
    with schema_registry.SchemaRegistry() as mock:
        yield mock
