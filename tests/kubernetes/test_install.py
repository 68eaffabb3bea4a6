"""The default single-node install, and installs with a wrong store."""

import pytest
from release import is_ready, sql, wait_for


def test_default_values_give_a_stele_that_keeps_its_data(release):
    with release("standalone", {}) as stele:
        assert "select" in stele.deploy().lower(), "the notes show a first query"
        for _ in range(2):
            stele.helm("test", "stele")
        stele.stele("table", "create", "/dev/stdin", stdin="{name: raw.notes, key: [id: int64]}")
        stele.stele("ingest", "raw.notes", stdin='{"id": 7}')
        stele.kubectl("delete", "pod", *stele.names("standalone"))
        wait_for("the new pod", lambda: any(map(is_ready, stele.pods("standalone"))))
        assert wait_for("a query", lambda: sql(stele.url, "select id from raw.notes")) == [{"id": 7}]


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
