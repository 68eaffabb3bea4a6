"""The table admin API: tables, names, families, protection and rights."""

import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any

import grpc
import pytest
from admin_support import Instance
from google.api_core import exceptions as errors
from google.cloud.bigtable_admin_v2 import GcRule
from harness.rest import RestError, wait_for
from support.servers import Cluster, Stele


@pytest.fixture
def instance(stele: Stele) -> Instance:
    return Instance(stele)


def aggregate(function: str) -> dict[str, object]:
    return {
        "value_type": {
            "aggregate_type": {"input_type": {"int64_type": {}}, function: {}}
        }
    }


def test_a_table_without_families_is_created_listed_and_deleted(
    stele: Stele, instance: Instance
) -> None:
    table = instance.create("t")
    assert (table.name, table.granularity.name, dict(table.column_families)) == (
        instance.path("t"),
        "MILLIS",
        {},
    )
    assert (
        instance.get("t") == table
        and instance.tables() == ["t"]
        and Instance(stele).tables() == []
    )
    assert (
        instance.values("t")
        == []
        == stele.rest.sql(f"select * from {instance.dataset}.t")
    )
    with pytest.raises(errors.AlreadyExists):
        instance.create("t")
    instance.admin.delete_table(name=table.name)
    for call in (
        instance.admin.get_table,
        instance.admin.delete_table,
        instance.admin.generate_consistency_token,
    ):
        with pytest.raises(errors.NotFound):
            call(name=table.name)


def test_a_deleted_table_is_undeleted(instance: Instance) -> None:
    table = instance.create("a-b", "f")
    instance.write("a-b", b"k", b"v")
    written = instance.values("a-b")
    with pytest.raises(errors.AlreadyExists):
        instance.admin.undelete_table(name=table.name)
    instance.admin.delete_table(name=table.name)
    with pytest.raises(errors.NotFound):
        instance.admin.undelete_table(name=instance.path("a_b"))
    assert instance.admin.undelete_table(name=table.name).result() == table
    assert instance.values("a-b") == written


def test_similar_ids_are_different_tables(stele: Stele, instance: Instance) -> None:
    ids = ["a-b", "a_b", "a.b", "A-B", "_", "9" * 50]
    other = Instance(stele)
    other.create("a.b", "f")
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda table: instance.create(table, "f"), ids))
    for table in ids:
        instance.write(table, b"k", table.encode())
    assert instance.tables() == sorted(ids) and other.values("a.b") == []
    assert stele.rest.sql(
        f"select count(*) as n from {instance.dataset}._{ids[-1]}"
    ) == [[1]]
    for table in ids:
        assert instance.values(table) == [table.encode()]
        instance.admin.delete_table(name=instance.path(table))
        with pytest.raises(errors.NotFound):
            instance.values(table)


def test_any_family_name_is_a_sql_column(stele: Stele, instance: Instance) -> None:
    families = ["data", "attrs", "none", "row_key", "Cf", "cf", "-a.b", "x" * 64]
    instance.create("t", *families)
    for family in families:
        instance.write("t", b"k", family.encode(), family)
        column = "row_key$" if family == "row_key" else family
        query = f"""select convert_from("{column}"['q'], 'UTF8') as v from {instance.dataset}.t where row_key = 'k'"""
        assert stele.rest.sql(query) == [[family]]
    assert (
        len(stele.rest.sql(f"select * from {instance.dataset}.t")[0])
        == len(families) + 1
    )


def test_a_stele_table_has_its_name_in_every_instance(
    stele: Stele, instance: Instance
) -> None:
    stele.rest.post("/v1/tables", {"name": "admin.native"})
    assert set(
        instance.modify("admin.native", {"id": "f", "create": {}}).column_families
    ) == {"data", "attrs", "f"}
    instance.write("admin.native", b"k", b"v")
    assert Instance(stele).values("admin.native") == [b"v"]
    with pytest.raises(errors.AlreadyExists):
        instance.create("admin.native")
    for table in "admin.native", "system.runs":
        with pytest.raises(errors.FailedPrecondition):
            instance.modify(table, {"id": "data", "drop": True})


def test_initial_splits_may_be_binary_unsorted_and_repeated(instance: Instance) -> None:
    splits = [{"key": key} for key in (b"\xff\x00", b"m", b"\x00", b"m")]
    instance.admin.create_table(
        {"parent": instance.name, "table_id": "t", "initial_splits": splits}
    )
    assert [
        sample.row_key
        for sample in instance.data.sample_row_keys(table_name=instance.path("t"))
    ] == [b"\x00", b"m", b"\xff\x00", b""]


@pytest.mark.parametrize(
    "wrong",
    [
        *({"table_id": table} for table in ("", "-a", "a/b", "é", "x" * 51)),
        {"parent": "projects/p"},
        {"initial_splits": [{"key": b""}]},
        {"table": {"column_families": {"a:b": {}}}},
        {"table": {"column_families": {"f": {"gc_rule": {"max_num_versions": -1}}}}},
        {
            "table": {
                "column_families": {
                    "f": {"gc_rule": {"max_age": timedelta(microseconds=999)}}
                }
            }
        },
        {"table": {"change_stream_config": {"retention_period": timedelta(days=8)}}},
    ],
)
def test_an_invalid_table_is_not_created(
    instance: Instance, wrong: dict[str, object]
) -> None:
    with pytest.raises(errors.InvalidArgument):
        instance.admin.create_table({"parent": instance.name, "table_id": "t", **wrong})
    assert instance.tables() == []


def test_nested_gc_rules_are_returned_and_applied(instance: Instance) -> None:
    old = {
        "intersection": {
            "rules": [
                {"max_age": timedelta(hours=1, microseconds=10)},
                {"max_num_versions": 1},
            ]
        }
    }
    rule = GcRule({"union": {"rules": [{"max_num_versions": 2}, old]}})
    instance.create("t", "f")
    for key, start in (b"new", int(time.time()) * 10**6), (b"old", 0):
        for version in range(3):
            instance.write(
                "t", key, b"%s%d" % (key, version), at=start + version * 1000
            )
    assert len(instance.values("t")) == 6
    assert (
        instance.modify("t", {"id": "f", "update": {"gc_rule": rule}})
        .column_families["f"]
        .gc_rule
        == rule
    )
    assert instance.values("t") == [b"new2", b"new1", b"old2"]
    assert (
        not instance.modify("t", {"id": "f", "update": {}}).column_families["f"].gc_rule
    )


def test_a_failed_modification_changes_nothing(instance: Instance) -> None:
    table = instance.create("t", column_families={"f": {}, "n": aggregate("sum")})
    assert "sum" in table.column_families["n"].value_type.aggregate_type
    cases: list[tuple[Any, Any]] = [
        ({"id": "n", "create": {}}, errors.AlreadyExists),
        ({"id": "f", "update": {}}, errors.NotFound),
        ({"id": "x", "drop": True}, errors.NotFound),
        ({"id": "n"}, errors.InvalidArgument),
        (
            {"id": "n", "update": {}, "update_mask": {"paths": ["value_type"]}},
            errors.InvalidArgument,
        ),
        (
            {"id": "x", "create": aggregate("hllpp_unique_count")},
            errors.MethodNotImplemented,
        ),
    ]
    for wrong, error in cases:
        with pytest.raises(error):
            instance.modify(
                "t", {"id": "f", "drop": True}, {"id": "g", "create": {}}, wrong
            )
        assert instance.get("t") == table


def test_a_dropped_family_loses_its_cells(stele: Stele, instance: Instance) -> None:
    name = f"{instance.dataset}.t"
    instance.create("t", "f")
    instance.write("t", b"a", b"old")
    instance.modify("t", {"id": "f", "drop": True}, {"id": "f", "create": {}})
    instance.write("t", b"b", b"new")
    assert instance.values("t") == [b"new"]
    stele.cli("admin", "flush", name)
    instance.modify("t", {"id": "f", "drop": True})
    assert stele.rest.sql(f"select count(*) as n from {name}") == [[0]]
    instance.modify("t", {"id": "f", "create": {}})
    assert instance.values("t") == []


@pytest.mark.long
def test_concurrent_families_are_writable_at_once_and_a_drop_survives_a_crash(
    cluster: Cluster,
) -> None:
    instance = Instance(cluster)
    instance.create("t")

    def add(family: str) -> None:
        instance.modify("t", {"id": family, "create": {}})
        instance.write("t", family.encode(), family.encode(), family)

    with ThreadPoolExecutor() as pool:
        list(pool.map(add, "abcdefgh"))
    instance.modify("t", {"id": "a", "drop": True})
    for process in [cluster.roles.leader(), *cluster.roles.servers]:
        process.kill()
    cluster.roles.recover()
    instance.modify("t", {"id": "a", "create": {}})
    assert b"".join(instance.values("t")) == b"bcdefgh"


def test_drop_row_range(instance: Instance) -> None:
    name = instance.create("t", "f").name
    for key in b"a", b"a\xff", b"a\xff\x01", b"b", b"\xff\xff":
        instance.write("t", key, key)
    for prefix in b"a\xff", b"\xff":
        instance.admin.drop_row_range({"name": name, "row_key_prefix": prefix})
    for wrong in {}, {"row_key_prefix": b""}:
        with pytest.raises(errors.InvalidArgument):
            instance.admin.drop_row_range({"name": name, **wrong})
    instance.admin.drop_row_range({"name": name, "delete_all_data_from_table": False})
    assert instance.values("t") == [b"a", b"b"]
    instance.admin.drop_row_range({"name": name, "delete_all_data_from_table": True})
    instance.write("t", b"a", b"later", at=0)
    assert instance.values("t") == [b"later"]


def test_deletion_protection_is_shared_with_rest_and_the_cli(
    stele: Stele, instance: Instance
) -> None:
    table, name = (
        instance.create("t", "f", deletion_protection=True),
        f"{instance.dataset}.t",
    )
    with pytest.raises(errors.FailedPrecondition):
        instance.admin.delete_table(name=table.name)
    with pytest.raises(errors.FailedPrecondition):
        instance.modify("t", {"id": "f", "drop": True})
    with pytest.raises(RestError, match="protected"):
        stele.rest.call("DELETE", f"/v1/tables/{name}")
    with pytest.raises(AssertionError, match="protected"):
        stele.cli("table", "delete", name)
    assert not instance.update("t", deletion_protection=False).deletion_protection
    stele.cli("admin", "protect", name)
    assert instance.get("t").deletion_protection


def test_the_change_stream_setting(instance: Instance) -> None:
    instance.create("t")
    period = timedelta(hours=70)
    assert (
        instance.update(
            "t", change_stream_config={"retention_period": period}
        ).change_stream_config.retention_period
        == period
    )
    assert "change_stream_config" not in instance.update("t", change_stream_config=None)


def test_a_consistency_token_belongs_to_its_table(instance: Instance) -> None:
    name = instance.create("t").name
    token = instance.admin.generate_consistency_token(name=name).consistency_token
    assert instance.admin.check_consistency(
        name=name, consistency_token=token
    ).consistent
    with pytest.raises(errors.InvalidArgument):
        instance.admin.check_consistency(
            name=instance.create("other").name, consistency_token=token
        )


def test_other_methods_and_malformed_messages_get_a_status(instance: Instance) -> None:
    for method, code in [
        ("bigtable.admin.v2.BigtableTableAdmin/CreateAuthorizedView", "UNIMPLEMENTED"),
        ("bigtable.admin.v2.BigtableInstanceAdmin/ListInstances", "UNIMPLEMENTED"),
        ("longrunning.Operations/ListOperations", "UNIMPLEMENTED"),
        ("bigtable.admin.v2.BigtableTableAdmin/CreateTable", "INVALID_ARGUMENT"),
    ]:
        with pytest.raises(grpc.RpcError, match=code):
            instance.channel.unary_unary(f"/google.{method}")(b"\x0a\xff")
    assert instance.tables() == []


def test_admin_calls_need_the_rights_of_their_rest_routes(secured: Stele) -> None:
    role = "roles: {bt_owner: {grants: [{on: 'bt_admin_own.*', rights: [read, write, deploy]}]}}"
    secured.apply({"access/bigtable_admin.yaml": role})
    owner = Instance(secured, "own", secured.token("olga", "bt_owner"))
    other = Instance(secured, "own", secured.token("otto", "analyst"))
    name = owner.create("t", "f").name
    owner.modify("t", {"id": "g", "create": {}})
    assert (owner.tables(), other.tables()) == (["t"], [])
    backup = Instance(secured, "own").back_up("crm.users", "users").name
    for denied in (
        lambda: other.create("u"),
        lambda: other.get("t"),
        lambda: other.get("missing"),
        lambda: other.modify("crm.users", {"id": "g", "create": {}}),
        lambda: other.admin.delete_table(name=name),
        lambda: other.admin.undelete_table(name=name),
        lambda: other.admin.drop_row_range({"name": name, "row_key_prefix": b"a"}),
        lambda: owner.update("t", deletion_protection=False),
        lambda: owner.back_up("t", "b"),
        lambda: owner.restore(backup, "copy"),
        lambda: owner.admin.delete_backup(name=backup),
        owner.backups,
    ):
        with pytest.raises(errors.PermissionDenied):
            denied()
    with pytest.raises(errors.Unauthenticated):
        Instance(secured, token="wrong").tables()
    Instance(secured).admin.delete_backup(name=backup)
    wait_for(
        "olga's changes",
        lambda: (
            "olga"
            in str(
                secured.rest.sql("select * from system.changes where kind = 'create'")
            )
        ),
    )
