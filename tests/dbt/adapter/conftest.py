"""One `stele up` for all tests. dbt's fixture `project` gives each class its own dataset."""

import os
from collections.abc import Iterator

import pytest
from harness import processes
from harness.timing import periods

__all__ = ["periods"]

for variable in [name for name in os.environ if name.startswith(("PG", "DBT_"))]:
    del os.environ[variable]
os.environ |= {"DO_NOT_TRACK": "1", "DBT_SEND_ANONYMOUS_USAGE_STATS": "false"}


@pytest.fixture(scope="session")
def stele(tmp_path_factory: pytest.TempPathFactory) -> Iterator[processes.Process]:
    with processes.up(os.environ["STELE_TEST_BINARY"], tmp_path_factory.mktemp("up"), *processes.FREE_PG_PORT) as process:
        yield process


@pytest.fixture(scope="class")
def dbt_profile_target(stele: processes.Process) -> dict[str, object]:
    return {"type": "stele", "host": "127.0.0.1", "port": stele.pg_port, "user": "stele", "threads": 4}


@pytest.fixture(scope="class")
def logs_dir(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """dbt's own fixture writes into the repository."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("DBT_LOG_PATH", str(tmp_path_factory.mktemp("logs")))
        yield os.environ["DBT_LOG_PATH"]
