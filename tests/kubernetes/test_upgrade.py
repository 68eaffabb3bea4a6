"""A rolling upgrade from release 0.1.0 (commit 1374b53), which has no `bootstrap` setting and few probes."""

import os

import pytest
from release import IMAGE
from traffic import Traffic

PROBES = ("startupProbe", "livenessProbe", "readinessProbe")


@pytest.mark.skipif(not os.environ.get("STELE_TEST_PREVIOUS_BINARY"), reason="STELE_TEST_PREVIOUS_BINARY is not set")
def test_a_rolling_upgrade_from_the_previous_release_loses_nothing(cluster_release):
    with cluster_release("upgrade", {}) as stele:
        current = stele.values
        tcp = {probe: {"tcpSocket": {"port": "http"}, "periodSeconds": 2, "failureThreshold": 90} for probe in PROBES}
        # This release creates the cluster, since the previous one needs `master init` for that.
        stele.deploy({"master": {"replicas": 3}})
        stele.deploy({"image": {"tag": "previous"}, "master": tcp, "tabletserver": tcp, "gateway": tcp})
        with Traffic(stele.url):
            stele.values = current
            stele.deploy({"image": IMAGE})
            stele.settle()
