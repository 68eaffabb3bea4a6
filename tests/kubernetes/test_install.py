"""The default single-node install, its restore, installs with a wrong store, and upgrades that the chart refuses."""

import json

import pytest
from release import CHART, fetch, is_ready, merged, sql, wait_for
from traffic import Traffic


def try_upgrade(stele, changes):
    """Renders an upgrade against the running release, and applies nothing."""
    values = json.dumps(merged(stele.values, changes))
    stele.helm("upgrade", "stele", CHART, "--values", "-", "--dry-run=server", stdin=values)


def assert_refused(stele, changes, message):
    with pytest.raises(AssertionError, match=message):
        try_upgrade(stele, changes)


def assert_needs_a_token(stele):
    wait_for("the Service", lambda: fetch(f"{stele.url}/v1/tables"))
    with pytest.raises(OSError, match="401"):
        fetch(f"{stele.url}/v1/tables", headers={"Authorization": ""})


def test_default_values_give_a_stele_that_keeps_its_data(release):
    with release("standalone", {}) as stele:
        assert "select" in stele.deploy().lower(), "the notes show a first query"
        assert_needs_a_token(stele)
        assert "2" in stele.kubectl("exec", "statefulset/stele", "--", "/usr/bin/stele", "sql", "select 1 + 1 as two")
        for _ in range(2):
            stele.helm("test", "stele")
        stele.stele("table", "create", "/dev/stdin", stdin="{name: raw.notes, key: [id: int64]}")
        stele.stele("ingest", "raw.notes", stdin='{"id": 7}')
        stele.kubectl("delete", "pod", *stele.names("standalone"))
        wait_for("the new pod", lambda: any(map(is_ready, stele.pods("standalone"))))
        assert wait_for("a query", lambda: sql(stele.url, "select id from raw.notes")) == [{"id": 7}]
        assert_refused(stele, {"mode": "cluster", "store": {"url": "s3://stele/other"}}, "mode cannot change from standalone to cluster")


def test_a_standalone_with_a_store_is_restored_after_its_volume_is_lost(cluster_release):
    with cluster_release("standalone-restore", {"mode": "standalone", "master": {}, "tabletserver": {}, "gateway": {}}) as stele:
        stele.deploy()
        stele.stele("table", "create", "/dev/stdin", stdin="{name: raw.notes, key: [id: int64]}")
        stele.stele("ingest", "raw.notes", stdin='{"id": 7}')
        stele.kubectl("delete", "pvc", "data-stele-0", "--wait=false")
        stele.kubectl("delete", "pod", "stele-0")
        wait_for("the pod to exit", lambda: "terminated" in json.dumps(stele.pods("standalone")))
        assert "standalone.restore=false" in stele.deploy({"standalone": {"restore": True}}, wait=False)
        stele.kubectl("wait", "--for=condition=complete", "--timeout=2m", "job/stele-restore")
        stele.deploy({"standalone": {"restore": False}})
        assert wait_for("a query", lambda: sql(stele.url, "select id from raw.notes")) == [{"id": 7}]


def test_an_open_cluster_is_secured_step_by_step(cluster_release):
    small = {role: {"replicas": 1, "minReadySeconds": 0} for role in ("master", "tabletserver", "gateway")}
    with cluster_release("secured", small | {"auth": {"enabled": False}, "tls": {"server": {"enabled": False}}}) as stele:
        stele.deploy()
        assert_refused(stele, {"auth": {}}, "set auth.enabled=false to keep it")
        assert_refused(stele, {"auth": {"enabled": True}}, "one step per upgrade")
        with Traffic(stele.url):
            for mode in ("accept", "prefer", "require"):
                stele.deploy({"tls": {"cluster": {"mode": mode}}})
                stele.settle()
            stele.deploy({"auth": {"enabled": True}})
            stele.settle()
        assert_needs_a_token(stele)


def test_upgrades_that_would_break_a_cluster_are_refused(cluster_release):
    # The checks read only the StatefulSets, so no pod needs to start.
    idle = {"nodeSelector": {"absent": "label"}}
    with cluster_release("refused", {"master": idle, "tabletserver": idle | {"persistence": {"enabled": True}}, "gateway": idle}) as stele:
        stele.deploy(wait=False)
        assert_refused(stele, {"mode": "standalone", "master": {}, "tabletserver": {}, "gateway": {}}, "from cluster to standalone")
        assert_refused(stele, {"master": {"replicas": 1}}, "master.replicas cannot go from 3 to 1")
        try_upgrade(stele, {"tabletserver": {"replicas": 2}})

        stele.deploy({"master": {"replicas": 7}, "tabletserver": {"settings": {"log": "disk"}}}, wait=False)
        assert_refused(stele, {"master": {"replicas": 3}}, "master.replicas cannot go from 7 to 3")
        try_upgrade(stele, {"master": {"replicas": 5}, "tabletserver": {"replicas": 4}})
        for log in ("disk", "object"):
            assert_refused(stele, {"tabletserver": {"replicas": 2, "settings": {"log": log}}}, "set tabletserver.drainedTo=2")
        try_upgrade(stele, {"tabletserver": {"replicas": 2, "drainedTo": 2}})

        for restore in (True, False):
            stele.deploy({"master": {"restore": restore}}, wait=False)


@pytest.mark.parametrize(
    ("name", "store", "secret_key", "cause"),
    [
        ("wrong-bucket", {"url": "s3://missing/stele"}, "stele-test", "missing"),
        ("wrong-secret", {}, "not-the-secret", "AWS_SECRET_ACCESS_KEY"),
    ],
)
def test_a_wrong_store_ends_the_pod_with_the_cause(cluster_release, name, store, secret_key, cause):
    small = {role: {"replicas": 1} for role in ("master", "tabletserver", "gateway")}
    with cluster_release(name, small | ({"store": store} if store else {}), secret_key) as stele:
        stele.deploy(wait=False)

        def message(role):
            statuses = [status for pod in stele.pods(role) for status in pod["status"].get("containerStatuses", [])]
            return next((s["lastState"]["terminated"].get("message") for s in statuses if "terminated" in s["lastState"]), None)

        for role in ("master", "tabletserver"):
            said = wait_for(f"the {role} to exit", lambda role=role: message(role))
            assert cause in said and "not-the-secret" not in said, said
