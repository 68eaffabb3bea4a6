"""Tables that are used both through the Bigtable API and through REST, SQL or source files."""

from datetime import timedelta
from pathlib import Path

import pytest
from admin_support import Instance
from change_support import FAMILIES, ONE_DAY, FeedReplica, read_stream, stored_cells
from data_support import int64
from google.api_core.exceptions import FailedPrecondition, PermissionDenied
from harness.rest import RestError
from support.servers import Stele


def test_an_id_that_names_two_tables_is_refused(secured: Stele) -> None:
    instance, table = Instance(secured, "twice"), "shared.later"
    instance.create(table, "f")
    instance.write(table, b"k", b"first")
    secured.rest.post("/v1/tables", {"name": table, "families": {"f": {}}})
    for call in (
        lambda: instance.write(table, b"k", b"secret"),
        lambda: instance.values(table),
        lambda: instance.get(table),
        lambda: instance.begin_backup(table, "b"),
        lambda: instance.admin.delete_table(name=instance.path(table)),
        lambda: next(read_stream(instance, table)),
    ):
        with pytest.raises(FailedPrecondition, match="ambiguous.*bt_admin_twice.shared_later"):
            call()
    with pytest.raises(PermissionDenied):
        Instance(secured, "twice", secured.token("shared-analyst", "analyst")).values(table)
    Instance(secured).write(table, b"k", b"second")
    assert instance.tables() == [table]
    assert instance.values("bt_admin_twice.shared_later") == [b"first"]
    instance.admin.delete_table(name=instance.path("bt_admin_twice.shared_later"))
    assert instance.values(table) == [b"second"]


def test_binary_qualifiers_have_distinct_json_names(stele: Stele) -> None:
    names = {b"\xff": r"\xff", b"\xfe": r"\xfe", rb"\xff": r"\x5c786666", rb"\x41": r"\x41", rb"\xf": r"\xf", "é".encode(): "é"}
    instance, rest = Instance(stele), stele.rest
    table = f"{instance.dataset}.t"
    instance.create("t", "f")
    for qualifier in names:
        instance.write("t", b"k", b"v", qualifier=qualifier)
    row = {"row_key": "k", "f": dict.fromkeys(names.values(), "v")}
    assert rest.get(f"/v1/tables/{table}/rows")["rows"] == [row]
    assert FeedReplica(rest, table).finish_pass() == [("upsert", row)]
    assert set(rest.sql(f"select f from {table}")[0][0]) == set(names.values())
    assert rest.get(f"/v1/tables/{table}/row?row_key=k&columns=f:%5Cxfe")["f"] == {r"\xfe": "v"}
    rest.ingest(table, [{**row, "row_key": "copy"}])
    assert {qualifier for key, _, qualifier, _ in stored_cells(instance, "t") if key == b"copy"} == set(names)


def test_binary_attribute_names_stay_distinct(stele: Stele) -> None:
    instance, table = Instance(stele), "shared.attributes"
    stele.rest.post("/v1/tables", {"name": table, "key": [{"id": "string"}]})
    for qualifier in b"\xfe", b"\xff":
        instance.write(table, b"k\0\1", b"1", "attrs", qualifier)
    row = {"id": "k", r"\xfe": 1, r"\xff": 1}
    assert stele.rest.get(f"/v1/tables/{table}/rows")["rows"] == [row]
    assert FeedReplica(stele.rest, table).finish_pass() == [("upsert", row)]


def test_a_hidden_version_returns_when_the_newer_one_is_deleted(stele: Stele) -> None:
    instance = Instance(stele)
    instance.create("t", column_families={"f": {"gc_rule": {"max_num_versions": 1}}})
    instance.write("t", b"k", b"old", at=1000)
    instance.write("t", b"k", b"new", at=2000)
    assert instance.values("t") == [b"new"]
    newer = {"family_name": "f", "column_qualifier": b"q", "time_range": {"start_timestamp_micros": 2000}}
    instance.data.mutate_row(table_name=instance.path("t"), row_key=b"k", mutations=[{"delete_from_column": newer}])
    assert instance.values("t") == [b"old"]


@pytest.mark.parametrize("relaxed", [{}, {"max_age": timedelta(days=50_000)}])
def test_only_a_relaxed_age_limit_ends_a_feed(stele: Stele, relaxed: object) -> None:
    instance = Instance(stele)
    instance.create("t", column_families={"f": {"gc_rule": {"max_num_versions": 1}}})
    feed = FeedReplica(stele.rest, f"{instance.dataset}.t")
    feed.finish_pass()
    for rule in {"max_num_versions": 2}, {"max_age": timedelta(minutes=1)}:
        instance.modify("t", {"id": "f", "update": {"gc_rule": rule}})
        assert feed.finish_pass() == []
    instance.write("t", b"k", b"expired", at=1000)
    assert feed.finish_pass() == []
    instance.modify("t", {"id": "f", "update": {"gc_rule": relaxed}})
    with pytest.raises(RestError, match="410.*GC rule was relaxed"):
        feed.read_page()
    assert len(FeedReplica(stele.rest, f"{instance.dataset}.t").finish_pass()) == 1


def test_rest_treats_aggregate_cells_as_integers(stele: Stele) -> None:
    instance, rest = Instance(stele), stele.rest
    table = f"{instance.dataset}.t"
    instance.create("t", column_families=FAMILIES)
    for wrong in "bad", "8 bytes!", 1.5, 2**63, {"base64": "AA=="}:
        with pytest.raises(RestError, match="sum:q"):
            rest.ingest(table, [{"row_key": "k", "sum": {"q": wrong}}])
    row = {"row_key": "k", "sum": {"q": -7}}
    rest.ingest(table, [row])
    assert instance.values("t") == [int64(-7)]
    assert rest.get(f"/v1/tables/{table}/rows")["rows"] == [row]
    rest.post(f"/v1/tables/{table}/row/check", {"key": {"row_key": "k"}, "if": {"sum:q": -7}, "then": {"delete": "row"}})
    assert instance.values("t") == []
    with pytest.raises(RestError, match="is an aggregate"):
        rest.post("/v1/tables", {"name": "shared.sums", "key": [{"id": "int64"}], "families": {"attrs": {"value_type": "sum"}}})


def test_a_spec_that_discards_stream_history_gets_a_warning(stele: Stele, tmp_path: Path) -> None:
    rest, table = stele.rest, "shared.streamed"
    spec = {"name": table, "key": [{"id": "int64"}]}
    rest.post("/v1/tables", spec)
    Instance(stele).update(table, change_stream_config=ONE_DAY)

    def warnings(retention: str) -> str:
        return "".join(rest.call("PUT", f"/v1/tables/{table}", {**spec, "change_stream": {"retention": retention}}).get("warnings", []))

    assert warnings("24h") == warnings("2d") == ""
    assert "history older than 1h is lost" in warnings("1h")
    for folder in "sources", "derived":
        (tmp_path / folder).mkdir()
    (tmp_path / "derived/ids.yaml").write_text(f"name: shared.ids\nkey: {{unique: [id]}}\nsql: select id from {table}")
    (tmp_path / "sources/streamed.yaml").write_text(f"name: {table}\nkey: [id: int64]")
    assert "disables the change stream" in stele.cli("derived", "apply", "--yes", cwd=tmp_path)
