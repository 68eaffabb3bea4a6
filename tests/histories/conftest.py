"""The options of the test, and the pool that runs its histories. A history mostly waits, so several run at once."""

import os
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness.timing import periods
from history.families import FAMILIES
from history.trial import Bench, Trial
from kit import postgres_server
from support import LONG

__all__ = ["periods"]

# Clients must reach only the servers that the test starts.
for variable in list(os.environ):
    if variable.lower() == "grpc_proxy" or variable.startswith("PG"):
        del os.environ[variable]
os.environ["no_proxy"] = ",".join(filter(None, [os.environ.get("no_proxy") or os.environ.get("NO_PROXY"), "localhost", "127.0.0.1"]))

SEEDS, STEPS = ("1-200", 200) if LONG else ("1-2", 20)
RECORDED = sorted((Path(__file__).parent / "recorded").glob("*.jsonl" if LONG else "late-subject.jsonl"))
STEP_COUNTS = pytest.StashKey[Counter]()


def pytest_addoption(parser):
    group = parser.getgroup("histories")
    group.addoption("--seeds", help=f"such as 7 or 1-20,31 (default: {SEEDS})")
    group.addoption("--steps", type=int, default=STEPS, help="the length of each history")
    group.addoption("--families", help=f"take steps only from these families or operations, separated by commas: {', '.join(FAMILIES)}")
    group.addoption("--replay", action="append", type=Path, default=[], help="run the history in this file")
    group.addoption("--jobs", type=int, default=os.cpu_count(), help="the number of histories that run at once")
    group.addoption("--patience", type=float, default=300, help="seconds to wait for asynchronous work")
    group.addoption("--shrink", type=float, default=900 if LONG else 120, help="seconds to spend on shortening the first failure")


def trials(config):
    option = config.getoption
    families = option("families").split(",") if option("families") else list(FAMILIES)
    known = [name for family in FAMILIES.values() for name in [family.name, *family.operations]]
    if unknown := set(families) - set(known):
        raise pytest.UsageError(f"unknown families or operations {sorted(unknown)}; choose from {', '.join(known)}")
    is_default = not option("seeds") and not option("replay")
    files = RECORDED if is_default else option("replay")
    ranges = [part.partition("-") for part in (SEEDS if is_default else option("seeds") or "").split(",") if part]
    seeds = [seed for first, _, last in ranges for seed in range(int(first), int(last or first) + 1)]
    return [*map(Trial.recorded, files), *(Trial.seeded(seed, option("steps"), families) for seed in seeds)]


def pytest_generate_tests(metafunc):
    if "trial" in metafunc.fixturenames:
        metafunc.parametrize("trial", trials(metafunc.config), ids=lambda trial: trial.name)


@pytest.fixture(scope="session")
def upstream():
    with postgres_server.started() as server:
        yield server


@pytest.fixture(scope="session")
def bench(request, upstream, tmp_path_factory):
    """Starts the selected histories."""
    option = request.config.getoption
    bench = Bench(os.environ["STELE_TEST_BINARY"], upstream, tmp_path_factory.mktemp("histories"), option("patience"), option("shrink"))
    request.config.stash[STEP_COUNTS] = bench.counts
    with ThreadPoolExecutor(option("jobs")) as pool:
        selected = [item.callspec.params["trial"] for item in request.session.items if "trial" in item.fixturenames]
        yield bench, {trial.name: pool.submit(bench.run, trial) for trial in selected}
        bench.is_cancelled = True
        pool.shutdown(cancel_futures=True)


def pytest_terminal_summary(terminalreporter, config):
    if counts := config.stash.get(STEP_COUNTS, None):
        by_family = Counter(name.partition(".")[0] for name in counts.elements())
        terminalreporter.write_line(f"{counts.total()} steps of {len(counts)} kinds: {dict(by_family.most_common())}")
