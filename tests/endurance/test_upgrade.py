"""A rolling upgrade of separate processes under load, from the binary in STELE_TEST_PREVIOUS_BINARY."""

import json
import os
from contextlib import ExitStack

import pytest
from endurance.page_views import PageViews
from endurance.rollout import Rollout, replace
from endurance.workload import EVENTS, Workload, prepare
from harness.rest import wait_for
from harness.whole_job import DAY_SECONDS, HISTORY_DAYS

PREVIOUS = os.environ.get("STELE_TEST_PREVIOUS_BINARY")
RATE = int(os.environ.get("STELE_JOB_RATE", "100"))
# The kind of WAL, and the order of the roles. A role that is named again returns to the other binary.
PLANS = {
    "documented": ("object", ["masters", "servers", "gateways"]),
    "reversed": ("disk", ["gateways", "servers", "masters"]),
    "replicated": ("replicated", ["masters", "servers", "gateways"]),
    "rolled-back": ("object", ["masters", "servers", "servers", "masters", "servers", "gateways", "masters"]),
}

pytestmark = pytest.mark.skipif(not PREVIOUS, reason="STELE_TEST_PREVIOUS_BINARY is not set; `.ci/long upgrade` builds that binary")


def roll(cluster, workload, role, binary):
    """Each mix of releases serves every client through both gateways, runs derived tables and exports them."""
    for member in cluster.masters_with_leader_last() if role == "masters" else getattr(cluster, role):
        if role == "gateways":
            with workload.avoiding(member):
                replace(member.process, binary)
        else:
            replace(member, binary)
        workload.wait_for_turns(2)
        workload.wait_for_export()


def use_new_features(gateway):
    gateway.cli("sql", "--write", f"create materialized view load.shards as select shard, count(*) as events from {EVENTS} group by 1")
    gateway.cli("admin", "compact", EVENTS)
    gateway.cli("admin", "scrub", EVENTS)
    gateway.cli("admin", "backup", "create", (gateway.folder / "backups").as_uri())


@pytest.mark.parametrize(("log", "roles"), PLANS.values(), ids=PLANS)
def test_a_rolling_upgrade_fails_no_request_and_loses_nothing(binary, upstream, tmp_path, log, roles):
    with upstream.temporary_database() as database, ExitStack() as stack:
        cluster, project = Rollout(PREVIOUS, tmp_path, stack, log), tmp_path / "project"
        gateway = cluster.gateways[0]
        job = PageViews(gateway, RATE)
        workload = Workload(cluster.gateways, database, job.clients)
        for name, content in prepare(database).items():
            (project / name).parent.mkdir(parents=True, exist_ok=True)
            (project / name).write_text(json.dumps(content))
        gateway.cli("derived", "apply", "--yes", cwd=project)
        gateway.cli("source", "list", "--wait")
        with workload.running():
            workload.wait_for_export()
            for step, role in enumerate(roles):
                roll(cluster, workload, role, PREVIOUS if roles[:step].count(role) % 2 else binary)
            job.refresh()
            # The previous release's CLI still works.
            gateway.cli("derived", "status", "--wait")
            gateway.binary = binary
            gateway.cli("derived", "apply", cwd=project)
            use_new_features(gateway)
            workload.wait_for_export()
        workload.verify()
        job.verify()
        job.retain(3 * HISTORY_DAYS * DAY_SECONDS)
        job.verify()
        rows = gateway.rest.sql(f"select count(*) from {EVENTS}")
        wait_for("the new view", lambda: gateway.rest.sql("select sum(events)::bigint from load.shards") == rows)
        print(f"\nturns of the clients: {dict(workload.turns)}")
        assert not workload.outages, "\n".join(workload.outages)
        assert not [path for path in tmp_path.glob("*.log") if "panicked" in path.read_text()]
