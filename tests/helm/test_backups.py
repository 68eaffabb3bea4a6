"""Renders the chart's values for backups and for the restore of a cluster."""

import pytest
from test_chart import CLUSTER, env, find, main, of_kind, pods, render, template

LOCATION = "s3://backups/stele"


def test_only_the_masters_get_the_schedule_and_the_key():
    found = pods(render(CLUSTER | {"backup": {"location": LOCATION, "pointInTime": False, "bytesPerSecond": 0, "keySecret": "key"}}))
    settings = {component: {k: v for k, v in env(pod).items() if k.startswith("STELE_BACKUP_")} for component, pod in found.items()}
    assert settings.pop("master") == {
        "STELE_BACKUP_LOCATION": LOCATION,
        "STELE_BACKUP_EVERY": "1h",
        "STELE_BACKUP_KEEP": "30d",
        "STELE_BACKUP_BYTES_PER_SECOND": "0",
        "STELE_BACKUP_POINT_IN_TIME": "false",
        "STELE_BACKUP_KEY_FILE": "/etc/stele/backup/backup-key",
    }
    assert not any(settings.values())
    assert [name for name, pod in found.items() if any(volume["name"] == "backup-key" for volume in pod["spec"]["volumes"])] == ["master"]


def test_continuous_backup_is_a_setting_of_the_masters():
    assert env(pods(render(CLUSTER | {"backup": {"location": LOCATION, "continuous": True}}))["master"])["STELE_BACKUP_CONTINUOUS"] == "true"


def test_a_standalone_pod_on_its_volume_gets_credentials_for_backups():
    store = {"azureAccount": "a", "endpoint": "https://blobs.example.com"}
    variables = env(pods(render({"store": store, "backup": {"location": "az://backups/stele"}}))["standalone"])
    assert "STELE_STORE" not in variables and variables["AZURE_STORAGE_ENDPOINT"] == store["endpoint"]


@pytest.mark.parametrize(("values", "first", "store"), [(CLUSTER, "stele-master", "s3://bucket/prefix"), ({}, "stele", "/var/lib/stele/data/bucket")])
def test_a_restore_fills_a_new_claim_while_no_server_runs(values, first, store):
    manifests = render(values | {"backup": {"keySecret": "key", "restore": {"from": LOCATION, "at": "2026-01-31T12:00:00Z"}}})
    assert {workload["spec"]["replicas"] for workload in of_kind(manifests, "StatefulSet")} == {0}
    restore, claim = pods(manifests)["restore"], find(manifests, "PersistentVolumeClaim", f"data-{first}-0")
    assert main(restore)["args"] == ["master", "restore", "--at=2026-01-31T12:00:00Z", f"--from={LOCATION}"]
    assert env(restore)["STELE_STORE"] == store and "STELE_BACKUP_KEY_FILE" in env(restore)
    assert claim["spec"] == find(manifests, "StatefulSet", first)["spec"]["volumeClaimTemplates"][0]["spec"]
    assert claim["metadata"]["annotations"] == {"helm.sh/resource-policy": "keep"}


@pytest.mark.parametrize(
    ("settings", "named"),
    [
        ("backup.location=s3://bucket/prefix/backups", "overlaps store.url"),
        ("backup.restore.from=s3://bucket", "overlaps store.url"),
        ("backup.restore.at=2026-01-31T12:00:00Z", "backup.restore.from"),
        (f"backup.restore.from={LOCATION},backup.restore.at=now,backup.restore.id=a", "exclude each other"),
        ("backup.every=hourly", "every"),
    ],
)
def test_wrong_values_are_refused(settings, named):
    done = template(CLUSTER, "--set", settings)
    assert done.returncode != 0 and named in done.stderr, done.stderr
