"""The periods of the processes that a test starts. tests/timing.json has their values, for the Rust tests too.

A suite's conftest.py imports the fixture `periods`. Benchmarks and scripts do not, and run with the periods of production.
"""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from .forms import LONG
from .server import TIMING

PERIODS: dict[str, str] = json.loads((Path(__file__).parent.parent / "timing.json").read_text())
# The variables of a process whose failover is tested: it keeps the leases of production.
FAILOVER = {TIMING: PERIODS["short_expiries"]}
DEFAULT = FAILOVER if LONG else {TIMING: ",".join(PERIODS.values())}
# The modules that kill or freeze processes of their own, and wait for the takeover.
FAILOVER_MODULES = {
    "test_copied_folders",
    "test_history_ids",
    "test_interrupted_work",
    "test_lost_masters",
    "test_replicated_wal",
    "test_transactions",
    "test_without_masters",
}

os.environ |= DEFAULT


@pytest.fixture(scope="module", autouse=True)
def periods(request: pytest.FixtureRequest) -> Iterator[None]:
    os.environ |= FAILOVER if request.path.stem in FAILOVER_MODULES else DEFAULT
    yield
    os.environ |= DEFAULT
