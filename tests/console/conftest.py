"""Fixtures of the console's browser tests. See docs/testing.md."""

import itertools
import os
from contextlib import ExitStack
from pathlib import Path

import pytest
import scenario
from harness import processes
from harness.browser import ASSETS, Console, chromium, find_chromium
from harness.data import create_table
from harness.proxy import proxy
from harness.rest import wait_for
from harness.timing import periods

__all__ = ["periods"]

TABLE_NUMBERS = itertools.count()


def pytest_collection_modifyitems(items):
    # The faults leave dead servers in the lists, and the last of them removes a master.
    items.sort(key=lambda item: item.path.name == "test_faults.py")
    if not find_chromium():
        for item in items:
            item.add_marker(pytest.mark.skip(reason="chromium is not on the PATH"))


@pytest.fixture(scope="session")
def binary():
    path = Path(os.environ.get("STELE_TEST_BINARY", ""))
    if not path.is_file():
        pytest.exit(f"STELE_TEST_BINARY is '{os.environ.get('STELE_TEST_BINARY', '')}': set it to the path of a stele binary", 2)
    return str(path.resolve())


@pytest.fixture(scope="session")
def browser():
    with chromium() as launched:
        yield launched


@pytest.fixture(scope="session")
def cluster(binary, tmp_path_factory):
    with processes.cluster(binary, tmp_path_factory.mktemp("cluster")) as started:
        scenario.deploy(started.rest)
        scenario.heat_up(started.rest)
        yield started


@pytest.fixture
def rest(cluster):
    return cluster.rest


@pytest.fixture
def visit(browser):
    """Opens a tab on a process, through a proxy of its own. The test fails if the tab records a problem."""
    with ExitStack() as stack:

        def new_tab(process, **size):
            base = stack.enter_context(proxy(process.address, ASSETS if os.environ.get("STELE_TEST_SOURCE_ASSETS") == "1" else None))
            tab = Console(browser, base, **size)
            stack.callback(tab.close)
            return tab

        yield new_tab


@pytest.fixture
def console(cluster, visit):
    return visit(cluster.gateway)


@pytest.fixture
def table(cluster):
    """A new raw table with two tablets and four rows, which every master knows."""
    name = f"raw.t{next(TABLE_NUMBERS)}"
    create_table(cluster.rest, name, split_at=[[100]])
    cluster.rest.ingest(name, ({"user_id": user, "n": 0, "v": "x"} for user in (1, 50, 100, 150)))
    cluster.rest.wait_for_tablets()
    wait_for("the table on all masters", lambda: all(master.rest.get(f"/v1/tables/{name}") for master in cluster.masters))
    return name
