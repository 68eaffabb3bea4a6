"""Rolling upgrades from the release in STELE_TEST_PREVIOUS_BINARY."""

import os

import pytest
import yaml
from conftest import ENDPOINT
from release import ROOT, merged, run, sql, wait_for
from traffic import TABLE, Traffic

PROBES = ("startupProbe", "livenessProbe", "readinessProbe")
TCP_PROBES = {probe: {"tcpSocket": {"port": "http"}, "periodSeconds": 2, "failureThreshold": 90} for probe in PROBES}
PREVIOUS = os.environ.get("STELE_TEST_PREVIOUS_BINARY")
# Release 0.1.0 has no `stele certs`, and no chart.
RELEASE = PREVIOUS and ("0.3.0" if "certs" in run(PREVIOUS, "--help") else "0.1.0")
INIT = {
    "name": "init",
    "image": "localhost/stele:previous",
    "args": ["master", "init", "--data-dir", "/var/lib/stele/data", "--store", "s3://stele/upgrade"],
    "env": [{"name": "AWS_ENDPOINT", "value": ENDPOINT}, {"name": "AWS_ALLOW_HTTP", "value": "true"}],
    "envFrom": [{"secretRef": {"name": "store"}}],
    "volumeMounts": [{"name": "data", "mountPath": "/var/lib/stele"}],
}
COUNTS = f"{{name: app.counts, key: {{partition: [shard]}}, sql: 'select shard, count(*) as n from {TABLE} group by 1'}}"


@pytest.mark.skipif(RELEASE != "0.3.0", reason="STELE_TEST_PREVIOUS_BINARY does not name release 0.3.0")
def test_an_upgrade_with_the_previous_values_file_fails_no_request(cluster_release, tmp_path):
    run("git", "archive", f"--output={tmp_path}/chart.tar", "e5645e7e", "helm/stele", cwd=ROOT)
    run("tar", "--extract", "--file=chart.tar", cwd=tmp_path)
    chart, project = tmp_path / "helm/stele", tmp_path / "project"
    (project / "derived").mkdir(parents=True)
    (project / "derived/counts.yaml").write_text(COUNTS)
    with cluster_release("upgrade", {"image": {"tag": "previous"}}) as stele:
        stele.values = merged(yaml.safe_load((chart / "values.yaml").read_text()), stele.values)
        stele.deploy(chart=chart)
        with Traffic(stele.url) as traffic:
            stele.stele("derived", "apply", "--yes", cwd=project)
            stele.deploy({"image": {"tag": "test"}})
            stele.settle()
        assert not traffic.failures
        expect_upgraded(stele, project)


@pytest.mark.skipif(RELEASE != "0.1.0", reason="STELE_TEST_PREVIOUS_BINARY does not name release 0.1.0")
def test_a_rolling_upgrade_from_the_first_release_loses_nothing(cluster_release, tmp_path):
    """That release needs `master init`, and has no HTTP probes on most roles."""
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
        expect_upgraded(stele, tmp_path)


def expect_upgraded(stele, project):
    assert {pod["spec"]["containers"][0]["image"] for pod in stele.pods()} == {"localhost/stele:test"}
    stele.stele("derived", "status", "--wait", cwd=project)
    assert sql(stele.url, "select sum(n) as n from app.counts") == sql(stele.url, f"select count(*) as n from {TABLE}")
