"""The chart with the values file of release 0.2.0."""

import shutil
from pathlib import Path

import pytest
import yaml
from test_chart import CHART, CLUSTER, SYNC, of_kind, render

PREVIOUS = Path(__file__).with_name("values-ce691201.yaml")
EXTRAS = {"controller": {"enabled": True}, "sync": SYNC, "auth": {"oidc": {"issuer": "https://a.example", "clientId": "c"}}}


def without_secrets(manifests):
    """Each rendering generates other credentials."""
    return [manifest for manifest in manifests if manifest not in of_kind(manifests, "Secret")]


def test_the_previous_values_file_gives_the_default_release():
    assert without_secrets(render(yaml.safe_load(PREVIOUS.read_text()))) == without_secrets(render({}))


@pytest.mark.parametrize("values", [{}, CLUSTER | EXTRAS], ids=["standalone", "cluster"])
def test_reused_values_give_the_same_release(values, tmp_path):
    """`helm upgrade --reuse-values` puts the previous defaults in place of the chart's."""
    chart = shutil.copytree(CHART, tmp_path / "stele")
    shutil.copy(PREVIOUS, chart / "values.yaml")
    assert without_secrets(render(values, chart=chart)) == without_secrets(render(values))
