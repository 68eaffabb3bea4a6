"""What the commands on derived tables report: errors in definitions, warnings, verification and status."""

import json
import subprocess
import time
from datetime import UTC, datetime

import pytest
from harness import derived
from harness.rest import wait_for
from harness.server import environment
from support import servers

SOURCES = [{"name": f"raw.{name}", "key": [{"id": "int64"}], "columns": {"n": "int64", "at": "timestamp"}} for name in ("a", "b")]
COPY = {"name": "app.copy", "sql": "select id, n from raw.a"}


@pytest.fixture
def server(binary, tmp_path):
    with servers.up(binary, tmp_path, "--workers=1") as started:
        yield started


def command(server, *words):
    env = environment() | server.env
    return subprocess.run([server.binary, "derived", *words], env=env, capture_output=True, text=True, timeout=120, check=False)


def validate(server, folder, **keys):
    for name, text in derived.files([{"name": "lint.t", "sql": "select id from raw.a"} | keys], SOURCES).items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    done = command(server, "validate", folder)
    return done.stdout + done.stderr


def status(server, name):
    return next(table for table in server.rest.get("/v1/derived")["tables"] if table["table"] == name)


def test_errors_say_what_to_write(stele, tmp_path):
    assert "expected one of auto, incremental, full" in validate(stele, tmp_path, refresh=True)
    cast = validate(stele, tmp_path, refresh="incremental", sql="select attrs::text as a from raw.a")
    assert "to_json(attrs)" in cast and "Unsupported" not in cast
    for key, advice in [("refresh", "auto, incremental"), ("retries", "expected"), ("freshness", "write 90s"), ("time_column", "")]:
        output = validate(stele, tmp_path, **{key: "é" * 50_000})
        assert "bytes left out" in output and advice in output and len(output) < 2_000, key


def test_only_a_written_row_number_is_warned_of(stele, tmp_path):
    for operator in ("except all", "intersect all"):
        output = validate(stele, tmp_path, sql=f"select n from raw.a {operator} select n from raw.b")
        assert "valid" in output and "row_number" not in output
    assert "row_number" in validate(stele, tmp_path, sql="select row_number() over (order by n) as n from raw.a except all select 1")


def test_a_plan_that_adds_keep_mentions_no_new_columns(server):
    days = {"name": "app.days", "window": {"every": "day"}, "time_column": "at", "start": f"{datetime.now(UTC):%Y-%m-%d}"}
    days["sql"] = "select id, at from raw.a"
    derived.apply(server.rest, [days], SOURCES)
    plan = json.dumps(server.rest.post("/v1/derived/plan", {"files": derived.files([days | {"keep": "30d"}], SOURCES)}))
    assert "its rows may change" in plan and "new columns" not in plan


def test_verify_goes_on_after_a_table_that_cannot_be_recomputed(server):
    history = {"name": "app.all_versions", "strategy": {"scd2": {"key": ["id"], "check": "all"}}, "sql": COPY["sql"]}
    derived.apply(server.rest, [history, COPY], SOURCES)
    server.rest.ingest("raw.a", [{"id": 1, "n": 1}])
    server.cli("derived", "status", "--wait")
    done = command(server, "verify", "--recompute", "--json")
    assert done.returncode == 0 and "app.all_versions" in done.stderr and "app.copy" not in done.stderr
    assert [(table["table"], table["state"]) for table in json.loads(done.stdout)] == [("app.all_versions", "sound"), ("app.copy", "sound")]
    assert command(server, "verify", "--recompute", "app.all_versions").returncode == 1


def test_a_failing_table_holds_up_its_view_and_does_not_jump_the_queue(server):
    failing = {"name": "app.bad", "retries": 0, "sql": "select id, 1 / n as x from raw.a union all select id, 1 / n from raw.b"}
    derived.apply(server.rest, [failing, {"name": "app.view", "kind": "view", "sql": "select id from app.bad"}], SOURCES)
    derived.settle(server.rest)
    derived.apply(server.rest, [COPY], SOURCES)
    derived.settle(server.rest)

    server.rest.ingest("raw.b", [{"id": 1, "n": 0}])
    first = wait_for("the failure", lambda: status(server, "app.bad")["failures"])[0]
    wait_for("the held view", lambda: status(server, "app.view")["held_by"] == ["app.bad"])
    assert status(server, "app.view")["state"] == "waiting"

    # After the retry delay, one write makes both tables due. The copy has waited longer.
    time.sleep(1.1)
    server.rest.ingest("raw.a", [{"id": 1, "n": 1}])
    [second] = wait_for("the second failure", lambda: [f for f in status(server, "app.bad")["failures"] if f["at"] != first["at"]])
    copied = status(server, "app.copy")["last_run"]
    assert copied["rows_changed"] == 1 and datetime.fromisoformat(copied["ended_at"]) < datetime.fromisoformat(second["at"])

    server.rest.ingest("raw.b", [{"id": 1, "n": 1}])
    wait_for("the fresh view", lambda: status(server, "app.view")["state"] == "fresh")
