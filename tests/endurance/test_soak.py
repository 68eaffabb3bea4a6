"""A cluster runs many features at once. Its invariants hold, and its resource use levels off."""

import os
from collections import Counter

import pytest
from endurance.soak import Soak
from endurance.trends import Trend
from history.runner import Execution, Settings

SECONDS = 60 * float(os.environ.get("STELE_SOAK_MINUTES", "120"))
SEED = int(os.environ.get("STELE_TEST_SEED", "1"))


@pytest.mark.parametrize(
    ("shape", "levels_off"),
    [(lambda t: min(t, 250), True), (lambda t: 200 + t % 100, True), (lambda t: 9000 if t > 880 else 200, True), (lambda t: 200 + t / 5, False)],
    ids=["warm-up", "sawtooth", "spike", "leak"],
)
def test_only_lasting_growth_is_a_trend(shape, levels_off):
    assert Trend.of("server", "memory MiB", [(t, shape(t)) for t in range(900)], 900).levels_off == levels_off


def test_invariants_hold_and_resources_level_off(binary, upstream, tmp_path):
    soak, folder = Soak(SECONDS, SEED), tmp_path / "soak"
    print(f"\nLogs, data and samples.jsonl: {folder}")
    result = Execution(Settings(binary, upstream, soak.families, patience=90), folder).run(soak.steps(), limit=10**9)
    print(f"Steps: {dict(Counter(step.family for step in result.steps))}")
    assert not result.failed, f"failed in or after {result.failed}:\n{result.error}"
    print(f"Turns of the clients: {dict(soak.workload.turns)}, with {len(soak.workload.outages)} retries")
    trends = soak.sampler.trends()
    print("The median of each third:", *trends, sep="\n")
    # In a shorter run, caches and logs are still filling.
    if SECONDS >= 30 * 60:
        assert not [str(trend) for trend in trends if not trend.levels_off]
