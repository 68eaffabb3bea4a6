"""Reads and restores of a table as of a time in its history."""

from datetime import timedelta
from pathlib import Path
from typing import Any

import psycopg
import pytest
from adbc_driver_flightsql import dbapi
from harness.processes import wait_until_ready
from harness.rest import RestError, wait_for
from recovery_support import refusal
from support import servers
from support.metrics import Metrics
from support.servers import Stele
from undo_support import as_of, create, now, parsed, plans, write

TABLE = "past.users"


@pytest.fixture(scope="module")
def before(stele: Stele) -> str:
    """A time at which `TABLE` had 10 rows of the plan `free`. It now has 8 of `team`."""
    create(stele, TABLE)
    write(stele, TABLE, range(10), "free")
    time = now()
    write(stele, TABLE, range(8), "team")
    stele.rest.call("DELETE", f"/v1/tables/{TABLE}/rows?from=8")
    return time


def test_each_sql_endpoint_reads_the_past(stele: Stele, before: str) -> None:
    query = f"select count(*), min(plan) from {TABLE} for system_time as of "
    literal, moment = f"{query}'{before}'", parsed(before)
    assert stele.rest.sql(literal) == [[10, "free"]]
    assert stele.rest.post("/v1/sql", {"query": f"{query}$1", "params": [before]})["rows"] == [[10, "free"]]
    assert stele.rest.sql(f"{query}now()") == [[8, "team"]]
    assert "free" in stele.cli("sql", literal)
    with psycopg.connect(stele.pg.url, autocommit=True) as pg:
        assert pg.execute(literal).fetchall() == [(10, "free")]
        for time, expected in (moment, (10, "free")), (parsed(now()), (8, "team")):
            assert pg.execute(f"{query}%s", [time], prepare=True).fetchall() == [expected]
        pg.execute("set time zone 'Asia/Tokyo'")
        assert pg.execute(f"{query}'{moment + timedelta(hours=9):%Y-%m-%d %H:%M:%S.%f}'").fetchall() == [(10, "free")]
    with dbapi.connect(f"grpc://{stele.address}", autocommit=True) as flight, flight.cursor() as cursor:
        for text, parameters in (literal, None), (f"{query}$1", [moment]):
            cursor.execute(text, parameters)
            assert cursor.fetchall() == [(10, "free")]


def test_one_query_joins_the_past_and_the_present(stele: Stele, before: str) -> None:
    for old in f"{as_of(TABLE, before)} as old", f"{as_of(TABLE, before)} old", as_of(f"{TABLE} as old", before):
        assert stele.rest.sql(f"select old.id from {old} left join {TABLE} new using (id) where new.plan is null order by 1") == [[8], [9]]
    assert stele.rest.sql(f"select users.plan from {as_of(TABLE, before)} where id = 3") == [["free"]]
    assert stele.rest.sql(f"with t as (select id from {as_of(TABLE, before)}) select count(*) from t where id not in (select id from {TABLE})") == [[2]]
    assert stele.rest.sql(f"explain select * from {as_of(TABLE, before)}")


def test_row_reads_take_a_time(stele: Stele, before: str) -> None:
    assert stele.rest.get(f"/v1/tables/{TABLE}/row?id=9&as_of={before}")["plan"] == "free"
    path = f"/v1/tables/{TABLE}/rows?as_of={before}&limit=6"
    first = stele.rest.get(path)
    second = stele.rest.get(f"{path}&page_token={first['next_page_token']}")
    assert first["rows"] + second["rows"] == [{"id": i, "plan": "free"} for i in range(10)]
    read = {"table": TABLE, "keys": [{"id": 9}]}
    results = stele.rest.post("/v1/rows:batchGet", {"reads": [read | {"as_of": before}, read]})["tables"]
    assert [result["rows"] for result in results] == [[{"id": 9, "plan": "free"}], [None]]


@pytest.mark.parametrize(
    ("table", "message"),
    [
        (as_of(TABLE, "2001-01-01"), "outside the history .* choose a time from .* to "),
        (as_of(TABLE, "2201-01-01"), "outside the history"),
        (as_of(TABLE, "yesterday noon"), "FOR SYSTEM_TIME AS OF"),
        (f"{TABLE} for system_time as of null", "the time is null"),
        (f"{TABLE} for system_time as of (select max(now()) from {TABLE})", "cannot read a table"),
        ("system.changes for system_time as of now()", "no history"),
        ("information_schema.tables for system_time as of now()", "no history"),
    ],
)
@pytest.mark.usefixtures("before")
def test_a_bad_time_is_an_error(stele: Stele, table: str, message: str) -> None:
    with pytest.raises(RestError, match=message) as failure:
        stele.rest.sql(f"select * from {table}")
    assert failure.value.status in (400, 409)


def test_a_history_has_a_bounded_length(stele: Stele) -> None:
    with pytest.raises(RestError, match="1s to 90d"):
        create(stele, "past.long", history="91d")
    create(stele, "past.short", history="1s")
    time = now()

    def has_left() -> bool:
        try:
            plans(stele, "past.short", time)
        except RestError as error:
            return "outside the history" in str(error)
        return False

    wait_for("the time to leave the history", has_left)


def test_a_table_is_restored_to_a_time(stele: Stele, before: str) -> None:
    stele.cli("admin", "restore", TABLE, "past.restored", "--at", before)
    write(stele, "past.restored", range(1), "pro")
    stele.cli("admin", "compact", "past.restored")
    assert plans(stele, "past.restored") == {"pro": 1, "free": 9} and plans(stele, TABLE) == {"team": 8}
    assert "choose a time from" in refusal(stele.binary, "admin", "restore", TABLE, "past.x", "--at=2001-01-01T00:00:00Z", variables=stele.env)


def test_a_metrics_table_is_read_and_replaced_as_of_a_time(stele: Stele) -> None:
    name, at = "past.samples", int(parsed(now()).timestamp() - 7200) // 3600 * 3_600_000
    stele.rest.post("/v1/tables", {"name": name, "metrics": {"retention": {"raw": "30d", "hourly": "1y"}}, "history": "1h"})
    metrics = Metrics.of(stele, name)
    metrics.write([({"__name__": "load"}, [(at, 1.0)])])
    time = now()
    metrics.write([({"__name__": "load"}, [(at, 5.0), (at + 1000, 7.0)])])
    stele.cli("admin", "compact", name)
    assert stele.rest.sql(f"select value from {as_of(name, time)}") == [[1.0]]
    wait_for("the roll-up", lambda: stele.rest.sql(f"select max from {name}_hourly") == [[7.0]])
    stele.cli("admin", "restore", name, name, "--at", time, "--replace")
    assert stele.rest.sql(f"select value from {name}") == [[1.0]]
    wait_for("the roll-up to follow", lambda: stele.rest.sql(f"select max from {name}_hourly") == [[1.0]])


@pytest.mark.long
def test_a_history_survives_splits_merges_compactions_and_restarts(binary: str, tmp_path: Path) -> None:
    states: dict[str, Any] = {}

    def change() -> None:
        write(stele, TABLE, range(len(states), 20, 2), f"plan{len(states)}")
        states[now()] = plans(stele, TABLE)
        assert {time: plans(stele, TABLE, time) for time in states} == states

    def tablets() -> list[str]:
        return [str(tablet["id"]) for tablet in stele.rest.tablets(TABLE)]

    with servers.up(binary, tmp_path) as stele:
        create(stele, TABLE)
        change()
        stele.cli("admin", "split", *tablets(), "--at", "[10]")
        change()
        stele.process.kill()
        stele.process.start()
        wait_until_ready(stele.process)
        change()
        stele.cli("admin", "merge", *tablets())
        change()
        stele.cli("admin", "compact", TABLE)
        change()
        for number, (time, expected) in enumerate(states.items()):
            stele.cli("admin", "restore", TABLE, f"past.at{number}", "--at", time)
            assert plans(stele, f"past.at{number}") == expected


def test_a_project_sets_and_rolls_back_histories_of_sources_and_derived_tables(binary: str, tmp_path: Path) -> None:
    source = "name: raw.users\nkey: [id: int64]\ncolumns: {plan: string}\n"
    copy = "name: app.copy\nkey: {unique: [id]}\nsql: select id, plan from raw.users\n"
    view = "{name: app.view, kind: view, sql: select plan from raw.users}"
    with servers.up(binary, tmp_path) as stele:
        stele.apply({"sources/users.yaml": source, "derived/copy.yaml": copy, "derived/view.yaml": view})
        with pytest.raises(RestError, match="keeps no history"):
            plans(stele, "raw.users", now())
        stele.apply({"sources/users.yaml": f"{source}history: 1h", "derived/copy.yaml": f"{copy}history: 1h"})
        write(stele, "raw.users", range(3), "free")
        stele.cli("derived", "status", "--wait")
        stele.cli("derived", "pause", "app.copy")
        write(stele, "raw.users", range(3), "team")
        paused = now()
        stele.cli("derived", "resume", "app.copy")
        write(stele, "raw.users", range(3), "pro")
        stele.cli("derived", "status", "--wait")
        assert [plans(stele, name, paused) for name in ("raw.users", "app.view", "app.copy")] == [{"team": 3}, {"team": 3}, {"free": 3}]

        project = tmp_path / "project"
        (project / "sources/users.yaml").write_text(source)
        assert "the history gets shorter" in refusal(binary, "derived", "plan", project, variables=stele.env, code=2)
        stele.apply({})
        stele.cli("derived", "rollback", "--yes", cwd=project)
        assert plans(stele, "raw.users", paused) == {"team": 3}

        (project / "derived/old.yaml").write_text(f"name: app.old\nsql: select count(*) as n from {as_of('raw.users', paused)}")
        assert "not for definitions" in refusal(binary, "derived", "validate", project, variables=stele.env)


def test_the_past_is_read_under_the_present_policy(secured: Stele) -> None:
    source = "{name: past.cards, key: [id: int64], history: 1h, columns: {region: string, card: %s}}"
    secured.apply({"sources/past_cards.yaml": source % "string"})
    secured.rest.ingest("past.cards", [{"id": 1, "region": "eu", "card": "4111"}, {"id": 2, "region": "us", "card": "5500"}])
    time = now()
    secured.rest.ingest("past.cards", [{"id": 1, "region": "us"}, {"id": 2, "region": "eu"}])
    policy = """
roles: {historian: {grants: [{on: past.cards, rights: [read]}], masks: {payment: {partial: {last: 2}}}}}
row_policies: {past.cards: {historian: "region = 'eu'"}}
"""
    secured.apply({"sources/past_cards.yaml": source % "{type: string, tags: [payment]}", "access/past.yaml": policy})
    query, historian = f"select id, card from {as_of('past.cards', time)}", secured.rest_as(secured.token("hana", "historian"))
    [[key, card]] = historian.sql(query)
    assert key == 1 and card != "4111" and card.endswith("11")
    assert historian.get(f"/v1/tables/past.cards/rows?as_of={time}")["rows"] == [{"id": 1, "region": "eu", "card": card}]
    with pytest.raises(RestError) as failure:
        secured.rest_as(secured.token("otto", "analyst")).sql(query)
    assert failure.value.status in (403, 404)


def test_a_replacement_can_block_writes_until_it_ends(stele: Stele) -> None:
    name = "past.blocked"
    stele.rest.post("/v1/tables", {"name": name, "key": [{"id": "int64"}], "history": "1h"})
    stele.rest.ingest(name, [{"id": 1}])
    time = now()
    with pytest.raises(AssertionError, match="unchanged"):
        stele.cli("admin", "restore", f"{name}@missing", name, "--replace", "--block-writes")
    stele.rest.ingest(name, [{"id": 2}])
    stele.cli("admin", "restore", name, name, "--at", time, "--replace", "--block-writes")
    stele.rest.ingest(name, [{"id": 3}])
    assert stele.rest.sql(f"select id from {name} order by id") == [[1], [3]]
    stele.cli("admin", "undrop", name, "--as", f"{name}_former")
    with pytest.raises(RestError, match="read-only"):
        stele.rest.ingest(f"{name}_former", [{"id": 4}])
