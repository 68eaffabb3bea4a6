"""Backups, restores and their long-running operations."""

from pathlib import Path

import pytest
from admin_support import DEADLINE_SECONDS, Instance, in_hours
from google.api_core import exceptions as errors
from harness.rest import wait_for
from support.servers import Cluster, Stele, load_policy_example, up


@pytest.fixture
def instance(stele: Stele) -> Instance:
    instance = Instance(stele)
    instance.create("t", "f")
    instance.write("t", b"a", b"before")
    return instance


def has_snapshots(stele: Stele, instance: Instance) -> bool:
    return any(
        snapshot["table"] == f"{instance.dataset}.t"
        for snapshot in stele.rest.get("/v1/admin/snapshots")["snapshots"]
    )


def test_a_backup_outlives_its_table_and_restores_in_any_instance(
    stele: Stele, instance: Instance
) -> None:
    backup = instance.back_up("t", "b")
    assert (
        backup.state.name == "READY"
        and backup.size_bytes > 0
        and backup == instance.admin.get_backup(name=backup.name)
    )
    instance.write("t", b"b", b"after")
    with pytest.raises(errors.AlreadyExists):
        instance.restore(backup.name, "t")
    with pytest.raises(errors.AlreadyExists):
        instance.back_up("t", "b")
    instance.admin.delete_table(name=instance.path("t"))
    for target in instance, Instance(stele):
        assert (
            target.restore(backup.name, "t").restore_info.backup_info.backup
            == backup.name
        )
        assert (target.tables(), target.values("t")) == (["t"], [b"before"])
    instance.admin.delete_backup(name=backup.name)
    assert not has_snapshots(stele, instance) and instance.values("t") == [b"before"]
    with pytest.raises(errors.NotFound):
        instance.restore(backup.name, "u")


@pytest.mark.long
def test_a_copy_outlives_its_original_and_expires(
    stele: Stele, instance: Instance
) -> None:
    original = instance.back_up("t", "b").name
    copy = instance.admin.copy_backup(
        parent=instance.cluster,
        backup_id="c",
        source_backup=original,
        expire_time=in_hours(9),
    ).result()
    instance.admin.delete_backup(name=original)
    instance.restore(copy.name, "u")
    assert (copy.source_backup, instance.backups(), instance.values("u")) == (
        original,
        ["c"],
        [b"before"],
    )
    soon = in_hours(4 / 3600)
    updated = instance.admin.update_backup(
        backup={"name": copy.name, "expire_time": soon},
        update_mask={"paths": ["expire_time"]},
    )
    assert updated.expire_time == soon
    wait_for("the expiry", lambda: not has_snapshots(stele, instance))
    assert instance.backups() == []


def test_listings_are_filtered_ordered_and_paged(instance: Instance) -> None:
    for backup, hours in ("one", 9), ("two", 7), ("three", 20):
        instance.back_up("t", backup, hours)
    assert instance.backups() == ["three", "two", "one"]
    assert instance.backups(order_by="state desc, expire_time") == [
        "two",
        "one",
        "three",
    ]
    assert instance.backups(parent=f"{instance.name}/clusters/c") == []
    assert instance.backups(
        filter=f"(source_table:{instance.path('t')}) AND NOT (name:TWO OR name:three) state=READY"
    ) == ["one"]
    assert instance.backups(
        filter=f'expire_time > "{in_hours(10).isoformat()}" AND size_bytes>0'
    ) == ["three"]
    for wrong in (
        "color:red",
        "name",
        "name:a AND",
        "(name:a",
        "name:a)",
        "size_bytes > x",
        "(" * 1000,
    ):
        with pytest.raises(errors.InvalidArgument, match="filter"):
            instance.backups(filter=wrong)


@pytest.mark.parametrize("hours", [-1, 91 * 24])
def test_the_expiry_is_bounded(instance: Instance, hours: int) -> None:
    with pytest.raises(errors.InvalidArgument, match="expire_time"):
        instance.back_up("t", "b", hours)


def test_a_restored_typed_table_keeps_its_columns_and_can_change(
    stele: Stele, instance: Instance
) -> None:
    stele.rest.post(
        "/v1/tables",
        {
            "name": "admin.typed",
            "key": [{"id": "int64"}],
            "columns": {"city": "string"},
        },
    )
    stele.rest.ingest("admin.typed", [{"id": 1, "city": "Oslo", "extra": 2}])
    instance.restore(instance.back_up("admin.typed", "b").name, "copy")
    assert set(instance.modify("copy", {"id": "f", "create": {}}).column_families) == {
        "data",
        "attrs",
        "f",
    }
    assert stele.rest.sql(f"select * from {instance.dataset}.copy") == stele.rest.sql(
        "select * from admin.typed"
    )


@pytest.mark.long
def test_a_restored_table_lacks_erased_subjects(binary: str, tmp_path: Path) -> None:
    with up(binary, tmp_path, auth=True, tls=True) as server:
        load_policy_example(server)
        instance = Instance(server)
        backup = instance.back_up("crm.users", "b")
        server.cli("privacy", "erase", "bob", "--no-wait")
        instance.restore(backup.name, "users")
        assert server.rest.sql(f"select id from {instance.dataset}.users") == [["ann"]]


@pytest.mark.long
def test_a_pending_operation_survives_its_gateway_and_the_leader(
    cluster: Cluster,
) -> None:
    instance = Instance(cluster)
    instance.create("t", "f")
    instance.write("t", b"a", b"before")
    for server in cluster.roles.servers:
        server.kill()
    pending, cancelled = (
        instance.begin_backup("t", "b"),
        instance.begin_backup("t", "c"),
    )
    assert (
        not pending.done()
        and instance.admin.get_backup(name=pending.metadata.name).state.name
        == "CREATING"
    )
    instance.admin.delete_backup(name=cancelled.metadata.name)
    assert isinstance(cancelled.exception(DEADLINE_SECONDS), errors.Aborted)
    cluster.roles.leader().kill()
    cluster.process.kill()
    cluster.roles.recover()
    instance.restore(pending.result(DEADLINE_SECONDS).name, "u")
    assert instance.values("u") == [b"before"]
