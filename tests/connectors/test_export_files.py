"""Exports in plans, commands, lineage and alerts."""

import json
import threading
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from harness import processes
from harness.rest import RestError, wait_for
from kit import postgres_server
from kit.exports import Exported, PostgresTarget, numbered
from kit.sources import Connector, apply, query
from support.servers import Cluster


def test_an_export_is_planned_shown_and_renamed_without_a_rebuild(stele, db, tmp_path):
    name, file = db.name, tmp_path / "derived/t.yaml"
    file.parent.mkdir()
    table, exports = f"name: {name}.t\nkey: {{unique: [id]}}\nsql: select 1 as id, 2 as a, 3 as b\n", "exports:\n"
    exports += f"  - {{connection: '{db.url}', to: t, columns: [b]}}\n"

    def derived(*arguments):
        return stele.cli("derived", *arguments, cwd=tmp_path)

    file.write_text(table)
    derived("apply")
    wait_for("the table", lambda: query(stele.rest, f"select id from {name}.t"))
    file.write_text(table + exports)
    derived("apply", "--env", name)
    assert stele.rest.get("/v1/connectors") == {"connectors": []}
    plan = stele.rest.post("/v1/derived/plan", {"files": {"derived/t.yaml": file.read_text()}})
    assert plan["tables"][0]["change"] in ("metadata", "unchanged") and plan["connectors"][0]["change"] == "added"
    assert f"export/{name}.t.postgres: added" in derived("apply", "--select", "changed")
    assert "streaming" in stele.cli("export", "list", "--wait")
    assert db.sql("table t") == [{"id": 1, "b": 3}]
    assert "nothing to do" in derived("plan") and "streaming" in derived("status")
    assert f"export/{name}.t.postgres:t" in derived("lineage", "--down", f"{name}.t")
    edges = stele.rest.get(f"/v1/derived/{name}.t/lineage?down=true")["edges"]
    assert edges == [{"from": f"{name}.t", "to": f"export/{name}.t.postgres:t"}]
    assert query(stele.rest, "select table_name, state from system.connectors") == [{"table_name": f"{name}.t", "state": "streaming"}]
    assert stele.rest.metric("stele_connector_rows_total") == 1

    stele.rest.call("DELETE", f"/v1/environments/{name}")
    file.write_text(table.replace(".t", ".u") + f"renamed_from: {name}.t\n" + exports)
    assert f"export/{name}.t.postgres: removed" in derived("apply", "--yes")
    Connector(stele, f"{name}.u.postgres", "export").catch_up()


def test_invalid_exports_are_refused_with_their_file(stele, db):
    cases = [
        ([{"columns": ["x"]}], "'x' is not an output column"),
        ([{}, {}], "two exports are called"),
        ([{}, {"name": "b"}], "both write 't'"),
        ([{"name": "a/b"}], "lower-case"),
        ([{"to": "a.b.c"}], "SCHEMA.TABLE"),
        ([{"to": "_stele_exports"}], "reserved"),
        ([{"max_rows_per_second": 0}], "1 or more"),
        ([{"interval": "soon"}], "not a duration"),
        ([{"connection": db.url_as("u:hunter2")}], "contains a password"),
        ([{"connection": db.url.replace("postgres:", "oracle:")}], "scheme 'oracle'"),
        ([{"connection": f"{db.url}?colour=red"}], "no option 'colour'"),
    ]
    for exports, message in cases:
        table = {"name": "wrong.t", "sql": "select 1 as id", "exports": [{"connection": db.url} | export for export in exports]}
        with pytest.raises(RestError, match=f"derived/t.yaml.*{message}") as refusal:
            apply(stele, {"derived/t.yaml": table})
        assert "hunter2" not in str(refusal.value)
    assert "wrong.t" not in stele.rest.text("GET", "/v1/tables")


@pytest.mark.long
def test_an_interval_combines_versions(stele, db, tmp_path):
    export = Exported(stele, tmp_path, PostgresTarget(db), db.name)
    export.put(numbered([0]))
    export.wait_equal()
    export.deploy(interval="1h")
    before = export.settle()["rows"]
    for n in (1, 2):
        export.put(numbered([0], n))
        wait_for("the version", lambda n=n: query(stele.rest, f"select n from {db.name}.output") == [{"n": n}])
    assert export.connector.wait_until("a lag", lambda status: status["lag_ms"] > 3000)["rows"] == before
    export.deploy(interval="1s")
    assert export.settle()["rows"] == before + 1


@pytest.mark.long
def test_expired_rows_leave_the_target(stele, db):
    name = db.name
    source = {"name": f"{name}.raw", "key": [{"at": "timestamp"}], "columns": {"n": "int64"}, "time_column": "at"}
    table = {"name": f"{name}.t", "window": {"every": "5s"}, "time_column": "at", "eager": True, "keep": "30s"}
    table |= {"key": {"unique": ["at"]}, "sql": f"select at, n from {name}.raw", "exports": [{"connection": db.url}]}
    apply(stele, {"sources/raw.yaml": source, "derived/t.yaml": table})
    stele.rest.ingest(f"{name}.raw", [{"at": datetime.now(UTC).isoformat(), "n": 1}])
    wait_for("the row", lambda: PostgresTarget(db).rows("t"))
    wait_for("its expiry", lambda: not db.sql("table t"), 150)


@pytest.fixture
def webhook():
    """Its URL, and the bodies that it has received."""
    bodies = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            bodies.append(json.loads(self.rfile.read(int(self.headers["content-length"]))))
            self.send_response(204)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}", bodies
        server.shutdown()


@pytest.mark.long
def test_a_target_that_is_down_delays_only_its_export_and_raises_an_alert(binary, db, tmp_path, webhook):
    url, events = webhook
    with processes.cluster(binary, tmp_path, 1, gateway_options=[f"--webhook={url}"]) as roles, postgres_server.started() as second:
        export, other = Exported(Cluster(binary, tmp_path, roles), tmp_path, PostgresTarget(db), "t"), second.create_database()
        export.definition["exports"] = [export.settings, {"connection": other.url}]
        export.deploy()
        export.put(numbered([1]))
        export.settle()
        db.server.kill()
        export.put(numbered([2]))
        wait_for("the other export", lambda: len(PostgresTarget(other).rows("output")) == 2)
        wait_for("the alert", lambda: "disconnected" in str(events) and "export/t.output.copy" in str(events))
        assert export.stele.rest.metric("stele_connector_failing") == 1 and export.status()["lag_ms"] >= 10_000
        db.server.start()
        assert export.settle()["snapshots"] == 1
        db.server.kill()
        del export.definition["exports"]
        export.remove()
