"""A pytest plugin for the short and the long form of a suite. A suite loads it with `-p harness.forms`."""

import os

import pytest

LONG = os.environ.get("STELE_TEST_LONG") == "1"


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "long: runs only with STELE_TEST_LONG=1, as in .ci/long")
    config.addinivalue_line("markers", "short: always runs, although its module or a parameter is marked long")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not LONG:
        long = [item for item in items if item.get_closest_marker("long") and not item.get_closest_marker("short")]
        config.hook.pytest_deselected(items=long)
        items[:] = [item for item in items if item not in long]
