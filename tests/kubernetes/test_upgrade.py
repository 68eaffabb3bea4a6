"""A rolling upgrade from release 0.1.0 (commit 1374b53), which needs `master init` and has no HTTP probes on most roles."""

import os

import pytest
from conftest import ENDPOINT
from release import run, sql, wait_for
from traffic import TABLE, Traffic

PROBES = ("startupProbe", "livenessProbe", "readinessProbe")
TCP_PROBES = {probe: {"tcpSocket": {"port": "http"}, "periodSeconds": 2, "failureThreshold": 90} for probe in PROBES}
PREVIOUS = os.environ.get("STELE_TEST_PREVIOUS_BINARY")
INIT = {
    "name": "init",
    "image": "localhost/stele:previous",
    "args": ["master", "init", "--data-dir", "/var/lib/stele/data", "--store", "s3://stele/upgrade"],
    "env": [{"name": "AWS_ENDPOINT", "value": ENDPOINT}, {"name": "AWS_ALLOW_HTTP", "value": "true"}],
    "envFrom": [{"secretRef": {"name": "store"}}],
    "volumeMounts": [{"name": "data", "mountPath": "/var/lib/stele"}],
}
COUNTS = f"{{name: app.counts, key: {{partition: [shard]}}, sql: 'select shard, count(*) as n from {TABLE} group by 1'}}"


@pytest.mark.skipif(not PREVIOUS, reason="STELE_TEST_PREVIOUS_BINARY is not set")
def test_a_rolling_upgrade_from_the_previous_release_loses_nothing(cluster_release, tmp_path):
    with cluster_release("upgrade", {"auth": {"enabled": False}, "tls": {"server": {"enabled": False}}}) as stele:
        current = stele.values
        first_master = TCP_PROBES | {"replicas": 1, "initContainers": [INIT]}
        stele.deploy({"image": {"tag": "previous"}, "master": first_master, "tabletserver": TCP_PROBES, "gateway": TCP_PROBES})
        stele.deploy({"master": {"replicas": 3, "initContainers": []}})
        wait_for("three voters", lambda: [master["votes"] for master in stele.masters()] == [True] * 3)
        with Traffic(stele.url) as traffic:
            (tmp_path / "derived").mkdir()
            (tmp_path / "derived/counts.yaml").write_text(COUNTS)
            run(PREVIOUS, "derived", "apply", "--yes", "--url", stele.url, cwd=tmp_path)
            stele.values = current
            stele.deploy()
            stele.settle()
        # The gateways of that release close their port at SIGTERM, so some requests may fail.
        print(*traffic.failures, sep="\n")
        assert {pod["spec"]["containers"][0]["image"] for pod in stele.pods()} == {"localhost/stele:test"}
        stele.stele("derived", "status", "--wait", cwd=tmp_path)
        assert sql(stele.url, "select sum(n) as n from app.counts") == sql(stele.url, f"select count(*) as n from {TABLE}")
