"""The fixtures of all client tests. Servers start on first use and are shared, so each test names its own tables."""

import os
from collections.abc import Iterator

import pytest
from harness import processes
from harness.timing import periods
from support import servers
from support.postgres import Postgres, real_postgres

__all__ = ["periods"]

# Clients must reach only the servers that the tests start, with the credentials that the tests give them.
for variable in list(os.environ):
    if variable.lower() == "grpc_proxy" or variable.startswith(("PG", "GOOGLE_", "BIGTABLE_")):
        del os.environ[variable]
os.environ["no_proxy"] = ",".join(filter(None, [os.environ.get("no_proxy") or os.environ.get("NO_PROXY"), "localhost", "127.0.0.1"]))
os.environ |= {"NO_GCE_CHECK": "true", "METADATA_SERVER_DETECTION": "none"}


@pytest.fixture(scope="session")
def binary() -> str:
    return os.environ["STELE_TEST_BINARY"]


@pytest.fixture(scope="session")
def stele(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[servers.Stele]:
    """`stele up`, without authentication or TLS."""
    with servers.up(binary, tmp_path_factory.mktemp("up")) as server:
        yield server


@pytest.fixture(scope="session")
def secured(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[servers.Stele]:
    """`stele up` with tokens and TLS, and with the table and the policy of `servers.load_policy_example`."""
    with servers.up(binary, tmp_path_factory.mktemp("secured"), auth=True, tls=True) as server:
        servers.load_policy_example(server)
        yield server


@pytest.fixture(scope="session")
def shared_cluster(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[servers.Cluster]:
    folder = tmp_path_factory.mktemp("cluster")
    with processes.cluster(binary, folder, gateway_options=servers.FREE_PG_PORT) as roles:
        yield servers.Cluster(binary, folder, roles)


@pytest.fixture
def cluster(shared_cluster: servers.Cluster) -> Iterator[servers.Cluster]:
    """Separate processes. Those that the test kills are restarted after it."""
    yield shared_cluster
    shared_cluster.roles.recover()


@pytest.fixture(scope="session")
def postgres() -> Iterator[Postgres]:
    """An empty PostgreSQL."""
    with real_postgres() as server:
        yield server
