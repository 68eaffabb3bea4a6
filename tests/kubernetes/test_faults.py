"""Upgrades, failures and scaling under steady writes and reads. The tests share one release."""

import json
import time

import pytest
from conftest import REPLICATED_WAL
from release import fetch, run, wait_for
from traffic import Traffic

ROLES = ("master", "tabletserver", "gateway")


@pytest.fixture(scope="module")
def stele(cluster_release):
    with cluster_release("faults", {}) as created:
        created.deploy()
        yield created


def uids(stele):
    return {pod["metadata"]["uid"] for role in ROLES for pod in stele.pods(role)}


def voters(stele):
    masters = stele.masters()
    return sorted(master["address"].split(".")[0] for master in masters) if all(m["votes"] for m in masters) else None


def live_servers(stele):
    return [server for server in stele.get("/v1/admin/servers")["servers"] if server["live"]]


def kill(stele, name):
    container = stele.kubectl("get", "pod", name, "--output", "jsonpath={.status.containerStatuses[0].containerID}")
    run("ctr", "--namespace", "k8s.io", "tasks", "kill", "--signal", "KILL", container.removeprefix("containerd://"))
    stele.kubectl("delete", "pod", name)
    stele.settle()


def test_a_rolling_upgrade_fails_no_request(stele):
    before = uids(stele)
    with Traffic(stele.url) as traffic:
        stele.deploy({"logging": {"filter": "info,openraft=error"}})
        stele.settle()
    assert not before & uids(stele), "every pod was replaced"
    assert traffic.failures == []


@pytest.mark.parametrize("role", ROLES)
def test_deleting_a_pod_fails_no_request(stele, role):
    with Traffic(stele.url) as traffic:
        stele.kubectl("delete", "pod", stele.leader() if role == "master" else stele.names(role)[0])
        stele.settle()
    assert traffic.failures == []


@pytest.mark.parametrize("role", ROLES)
def test_killing_a_pod_loses_nothing(stele, role):
    with Traffic(stele.url):
        kill(stele, stele.leader() if role == "master" else stele.names(role)[0])


def test_a_replicated_wal_survives_a_rollout_and_a_kill(cluster_release):
    with cluster_release("replicated", {"tabletserver": REPLICATED_WAL}) as stele:
        stele.deploy()
        with Traffic(stele.url) as traffic:
            stele.deploy({"logging": {"filter": "info,openraft=error"}})
            stele.settle()
            assert traffic.failures == []
            kill(stele, stele.names("tabletserver")[-1])


def test_a_master_with_a_wiped_volume_rejoins(stele):
    before = {master["node"] for master in stele.masters()}
    with Traffic(stele.url):
        name = stele.leader()
        claim = stele.kubectl("get", "pod", name, "--output", "jsonpath={.spec.volumes[*].persistentVolumeClaim.claimName}")
        stele.kubectl("delete", "pvc", claim, "--wait=false")
        stele.kubectl("delete", "pod", name)
        stele.settle()
        wait_for("three voters", lambda: voters(stele) == [f"stele-master-{n}" for n in range(3)])
    assert len({master["node"] for master in stele.masters()} - before) == 1


@pytest.mark.parametrize("role", ["master", "tabletserver"])
def test_a_partitioned_pod_loses_nothing(stele, role):
    """The pod is cut off from all other pods, but still reaches the object store."""
    with Traffic(stele.url) as traffic:
        busiest = max(live_servers(stele), key=lambda server: server["tablets"])["address"].split(".")[0]
        name = stele.leader() if role == "master" else busiest
        rules = [("FORWARD", side, stele.pod_ip(name), "-j", "DROP") for side in ("-s", "-d")]
        for rule in rules:
            run("iptables", "-I", *rule)
        try:
            # Longer than a lease, so that the progress below is the work of the other pods.
            time.sleep(10)
            traffic.wait_for_progress()
        finally:
            for rule in rules:
                run("iptables", "-D", *rule)
        stele.settle()


def test_tablet_servers_scale_from_3_to_5_to_2(stele):
    with Traffic(stele.url) as traffic:
        for replicas in (5, 2):
            stele.deploy({"tabletserver": {"replicas": replicas}})
            stele.settle()
            wait_for(f"{replicas} live servers", lambda replicas=replicas: len(live_servers(stele)) == replicas)
            if replicas == 5:
                wait_for("tablets on a new server", lambda: sum(server["tablets"] > 0 for server in live_servers(stele)) > 3)
    assert traffic.failures == []


def test_masters_scale_from_3_to_5_to_3(stele):
    with Traffic(stele.url):
        for replicas in (5, 3):
            stele.deploy({"master": {"replicas": replicas}})
            stele.settle()
            expected = [f"stele-master-{n}" for n in range(replicas)]
            wait_for(f"{replicas} voters", lambda expected=expected: voters(stele) == expected)


def test_all_pods_restart_at_once(stele):
    with Traffic(stele.url):
        stele.kubectl("delete", "pods", "--all")
        stele.settle()
    assert fetch(f"{stele.url}/readyz")


def test_masters_are_restored_after_all_volumes_are_lost(stele):
    with Traffic(stele.url):
        stele.kubectl("delete", "pvc", "--all", "--wait=false")
        stele.kubectl("delete", "pod", *stele.names("master"))
        wait_for("the masters to ask for a restore", lambda: "master restore" in json.dumps(stele.pods("master")))
        stele.deploy({"master": {"restore": True}}, wait=False)
        stele.kubectl("wait", "--for=condition=complete", "--timeout=5m", "job/stele-restore")
        stele.deploy({"master": {"restore": False}})
        stele.settle()
