"""Rolling upgrades from the release in STELE_TEST_PREVIOUS_BINARY."""

import os

import pytest
import yaml
from release import ROOT, merged, run, sql
from traffic import TABLE, Traffic

PREVIOUS = os.environ.get("STELE_TEST_PREVIOUS_BINARY")
COUNTS = f"{{name: app.counts, key: {{partition: [shard]}}, sql: 'select shard, count(*) as n from {TABLE} group by 1'}}"


@pytest.mark.skipif(not PREVIOUS, reason="STELE_TEST_PREVIOUS_BINARY does not name release 0.4.0")
def test_an_upgrade_with_the_previous_values_file_fails_no_request(cluster_release, tmp_path):
    run("git", "archive", f"--output={tmp_path}/chart.tar", "2366fcd4", "helm/stele", cwd=ROOT)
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


def expect_upgraded(stele, project):
    assert {pod["spec"]["containers"][0]["image"] for pod in stele.pods()} == {"localhost/stele:test"}
    stele.stele("derived", "status", "--wait", cwd=project)
    assert sql(stele.url, "select sum(n) as n from app.counts") == sql(stele.url, f"select count(*) as n from {TABLE}")
