"""An hour of the whole job on three tablet servers and two gateways, with kills, expiry, a backup and an erasure."""

import os
import time
from contextlib import ExitStack
from functools import partial

from endurance.clients import Clients
from endurance.page_views import PageViews
from endurance.rollout import Rollout, crash, replace
from endurance.sampler import Sampler
from endurance.soak import SERVER_MEMORY

SECONDS = 60 * float(os.environ.get("STELE_JOB_MINUTES", "60"))
RATE = int(os.environ.get("STELE_JOB_RATE", "1000"))
RETENTION_SECONDS = max(60, int(SECONDS / 6))
KILL_PERIOD_SECONDS = 180
# A shorter run ends before caches have filled and garbage is collected.
MIN_TREND_SECONDS = 3600


def faults(cluster, job, folder):
    """A restart hides a leak, so the first tablet server and gateway are never killed, and a master only at the start."""
    victims = [cluster.servers[1], cluster.gateways[1].process, cluster.servers[2]]
    kills = [partial(crash, victims[n % len(victims)]) for n in range(max(len(victims), int(SECONDS / KILL_PERIOD_SECONDS)))]
    back_up = partial(cluster.gateways[0].cli, "admin", "backup", "create", (folder / "backups").as_uri())
    return [lambda: crash(cluster.masters_with_leader_last()[-1]), kills[0], back_up, kills[1], job.erase_a_visitor, *kills[2:]]


def test_nothing_is_lost_no_total_is_impossible_and_resources_level_off(binary, tmp_path):
    print(f"\nLogs, data and samples.jsonl: {tmp_path}")
    with ExitStack() as stack:
        cluster = Rollout(binary, tmp_path, stack, "object")
        for server in cluster.servers:
            server.set_variables({name: str(value) for name, value in SERVER_MEMORY.items()})
            replace(server, binary)
        job = PageViews(cluster.gateways[0], RATE, RETENTION_SECONDS)
        clients, steps = Clients(cluster.gateways, job.clients), faults(cluster, job, tmp_path)
        survivors = {"master0": cluster.masters[0], "server0": cluster.servers[0], "gateway0": cluster.gateways[0].process}
        sampler, began = Sampler(tmp_path, tmp_path / "master0", survivors, clients, SECONDS), time.monotonic()
        with clients.running(), sampler.running():
            for number, step in enumerate(steps, 1):
                clients.wait_for_turns(2)
                step()
                job.refresh()
                while time.monotonic() < began + SECONDS * number / len(steps):
                    clients.wait_for_turns(1)
        job.verify()
    print(f"Turns of the clients: {dict(clients.turns)}, with {len(clients.outages)} retries")
    assert not [path for path in tmp_path.glob("*.log") if "panicked" in path.read_text()]
    trends = sampler.trends()
    print("The median of each third:", *trends, sep="\n")
    if SECONDS >= MIN_TREND_SECONDS:
        assert not [str(trend) for trend in trends if not trend.levels_off]
