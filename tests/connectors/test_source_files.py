"""Source files: discovery, plan and apply, secrets, rights, and the commands that operate a source."""

import json

import pytest
from harness.rest import RestError, wait_for
from kit.sources import Connector, apply, deploy, query, secret, secrets_option
from support import servers

TABLE = {"from": "t", "key": [{"id": "int64"}]}
CREATE = "create table t (id int primary key, v text); insert into t values (1, 'a')"


def test_discover_apply_operate_and_remove(stele, db, tmp_path):
    name = db.name
    db.sql(f"{CREATE}; create table keyless (v int); create role {name} login superuser password 'hunter2'")
    stele.cli("source", "discover", db.url_as(f"{name}:hunter2"), cwd=tmp_path)
    file = tmp_path / f"sources/{name}.yaml"
    assert "hunter2" not in file.read_text() and "keyless" not in file.read_text()
    file.write_text(file.read_text().replace(f"{{env: STELE_SECRET_{name.upper()}}}", json.dumps(secret(stele, name, "hunter2\n"))))
    assert "1 table" in stele.cli("source", "check", file, secrets_option(stele.folder))
    assert f"source/{name}: added" in stele.cli("derived", "apply", cwd=tmp_path)
    assert "streaming" in stele.cli("source", "list", "--wait")
    stele.cli("derived", "fmt", "--check", cwd=tmp_path)
    assert "nothing to do" in stele.cli("derived", "plan", cwd=tmp_path)

    source = Connector(stele, name)
    assert "streaming" in stele.cli("derived", "status")
    assert f"source/{name}:public.t" in stele.cli("derived", "lineage", f"{name}.t", cwd=tmp_path)
    assert stele.rest.get(f"/v1/derived/{name}.t/lineage")["edges"] == [{"from": f"source/{name}:public.t", "to": f"{name}.t"}]
    assert query(stele.rest, "select table_name, state from system.connectors") == [{"table_name": f"{name}.t", "state": "streaming"}]
    assert stele.rest.metric("stele_connector_rows_total") == 1
    with pytest.raises(RestError, match="only the source"):
        stele.rest.ingest(f"{name}.t", [{"id": 2}])
    with pytest.raises(RestError, match="remove the table from that source"):
        stele.rest.call("DELETE", f"/v1/tables/{name}.t")

    stele.cli("source", "pause", name)
    source.wait_for_state("paused")
    db.sql("update t set v = 'b'")
    stele.cli("source", "resume", name)
    assert source.rows("t") == [{"id": 1, "v": "b"}]
    stele.cli("source", "resnapshot", name)
    assert source.catch_up()["snapshots"] == 2

    stele.cli("source", "remove", name)
    wait_for("the removal", lambda: not stele.rest.get("/v1/connectors")["connectors"])
    assert db.sql("select from pg_replication_slots where database = current_database()") == []
    stele.rest.ingest(f"{name}.t", [{"id": 2}])
    assert "hunter2" not in stele.process.output()


def test_discovery_keeps_all_parts_of_a_dotted_name(stele, db, tmp_path):
    db.sql('create schema o; create table o."a.b" (id int primary key); insert into o."a.b" values (1)')
    stele.cli("source", "discover", db.url, "--tables=a.b", cwd=tmp_path)
    stele.cli("derived", "apply", cwd=tmp_path)
    assert Connector(stele, db.name).rows("a_b") == [{"id": 1}]


def test_apply_refuses_a_table_whose_updates_would_fail(stele, db, tmp_path):
    db.sql(CREATE)
    stele.cli("source", "discover", db.url, cwd=tmp_path)
    db.sql("alter table t replica identity nothing")
    with pytest.raises(AssertionError, match="REPLICA IDENTITY FULL.*nothing was applied"):
        stele.cli("derived", "apply", cwd=tmp_path)
    assert f"{db.name}.t" not in stele.rest.text("GET", "/v1/tables")
    db.sql("update t set v = 'b'")


def test_show_reports_the_syntax_error_of_a_source_file(stele, tmp_path):
    (tmp_path / "sources").mkdir()
    (tmp_path / "sources/broken.yaml").write_text("name: broken\nconnection:\n\turl: postgres://127.0.0.1/d\n")
    with pytest.raises(AssertionError, match=r"sources/broken\.yaml:3"):
        stele.cli("derived", "show", "broken.payments", cwd=tmp_path)


@pytest.mark.parametrize(
    ("connection", "table", "message"),
    [
        ("postgres://u:hunter2@127.0.0.1/d", {}, "contains a password"),
        ({"url": "postgres://127.0.0.1/d", "password": "hunter2"}, {}, "cannot hold a secret"),
        ("oracle://127.0.0.1/d", {}, "scheme 'oracle'"),
        ("postgres://127.0.0.1/d?colour=red", {}, "no option 'colour'"),
        ("postgres://127.0.0.1/d", {"key": []}, "key is empty"),
        ("postgres://127.0.0.1/d", {"exclude": ["id"]}, "both declared and excluded"),
        ("postgres://127.0.0.1/d", {"columns": {"v": {"hash": True}}}, "hash_key"),
        ("postgres://127.0.0.1/d", {"columns": {"id": {"on_error": "set_null"}}}, "must keep its exact value"),
        ("postgres://127.0.0.1/d", {"columns": {"v": {"type": "int64", "on_error": None}}}, "on_error"),
        ("postgres://127.0.0.1/d", {"columns": {"v": {"type": "string", "round": True}}}, "`round` needs"),
        ("postgres://127.0.0.1/d", {"columns": {"v": {"type": "int64", "epoch_unit": "ms"}}}, "`epoch_unit` needs"),
    ],
)
def test_an_invalid_file_is_refused_whole(stele, connection, table, message):
    with pytest.raises(RestError, match=message) as refusal:
        deploy(stele, "wrong", connection, [TABLE | table], runner="pod")
    assert "hunter2" not in str(refusal.value) and "sources/wrong.yaml" in str(refusal.value)
    assert "wrong.t" not in stele.rest.text("GET", "/v1/tables")


def test_a_connection_reads_only_the_allowed_secrets(stele, db):
    cases = [({"env": "OTHER"}, "only the variables"), ({"file": "../up.log"}, "only files in"), ({"env": "STELE_SECRET_X"}, "is not set")]
    for password, message in cases:
        deploy(stele, db.name, {"url": db.url, "password": password}, [TABLE]).wait_for_state("failing", message)


def test_only_admins_deploy_connections_and_see_their_details(binary, db, tmp_path):
    db.sql(CREATE)
    with servers.up(binary, tmp_path, auth=True) as stele:
        roles = {"dev": {"grants": [{"on": "*", "rights": ["read", "deploy"]}]}, "other": {"grants": [{"on": "x.*", "rights": ["read"]}]}}
        apply(stele, {"access/roles.yaml": {"roles": roles}})
        dev, other = (stele.rest_as(stele.token(role, role)) for role in roles)
        files = {"sources/s.yaml": json.dumps({"name": db.name, "connection": db.url, "tables": [TABLE]})}
        with pytest.raises(RestError, match="403"):
            dev.post("/v1/derived/apply", {"files": files})
        apply(stele, files)
        source = Connector(stele, db.name)
        source.catch_up()
        dev.post("/v1/derived/apply", {"files": files})
        assert query(dev, "select state, url is null as hidden from system.connectors") == [{"state": "streaming", "hidden": True}]
        assert other.get("/v1/connectors") == {"connectors": []}
        with pytest.raises(RestError, match="403"):
            dev.post(f"{source.path}/pause")
