"""A principal gains no right through DML that it lacks through REST."""

from collections.abc import Iterator
from dataclasses import replace
from itertools import islice

import pytest
from harness.rest import RestError, wait_for
from harness.transfers import events
from support import servers
from support.servers import Stele
from wire_tables import connect, failure

PROJECT = {
    "sources/cards.yaml": """{name: bank.cards, key: [id: int64], strict_insert: true,
        columns: {region: string, card: {type: string, tags: [payment]}}}""",
    "sources/notes.yaml": "{name: bank.notes, key: [id: int64], columns: {note: string}}",
    "access/bank.yaml": """
roles:
  clear: {grants: [{on: "bank.*", rights: [read, write]}], masks: {payment: clear}}
  masked: {grants: [{on: "bank.*", rights: [read, write]}], masks: {payment: {partial: {last: 1}}}}
  regional: {grants: [{on: "bank.*", rights: [read, write]}], masks: {payment: {partial: {last: 1}}}}
  narrow: {grants: [{on: bank.cards, rights: [read], columns: [id]}, {on: bank.cards, rights: [write]}]}
  reader: {grants: [{on: "bank.*", rights: [read]}], masks: {payment: clear}}
  writer: {grants: [{on: "bank.*", rights: [write]}]}
row_policies:
  bank.cards: {regional: "region = 'eu'", clear: "true", masked: "true", narrow: "true", reader: "true"}
""",
}
ROWS = [[1, "eu", "4111"], [2, "us", "5504"]]
REVEALING = [
    "update bank.cards set region = card",
    "delete from bank.cards where card like '4%'",
    "delete from bank.cards where id = 1 returning card",
    "insert into bank.cards as c values (1) on conflict (id) do update set region = c.card",
    "insert into bank.cards (id, region) values (1, 'eu') on conflict (id) do update set region = excluded.region returning card",
    "merge into bank.cards using (select '4111' guess) s on card = guess when matched then delete",
]


@pytest.fixture(scope="module")
def bank(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stele]:
    with servers.up(binary, tmp_path_factory.mktemp("bank"), auth=True) as server:
        server.apply(PROJECT)
        server.rest.ingest("bank.cards", [dict(zip(["id", "region", "card"], row, strict=True)) for row in ROWS])
        yield server


@pytest.mark.parametrize("role", ["masked", "regional", "narrow", "reader", "writer"])
def test_a_write_that_reads_its_table_needs_unrestricted_access(bank: Stele, role: str) -> None:
    token = bank.token(role, role)
    with connect(bank.pg_as(token)) as db:
        for statement in REVEALING:
            assert failure(db, statement) == "42501", statement
            with pytest.raises(RestError, match="returned 403"):
                bank.rest_as(token).post("/v1/sql", {"query": statement, "write": True})
        assert failure(db, 'select * from "$target".bank.cards') == "42P01"
    assert bank.rest.sql("select id, region, card from bank.cards order by id") == ROWS


def test_a_source_has_its_masks_and_row_policies(bank: Stele) -> None:
    with connect(bank.pg_as(bank.token("regional", "regional"))) as db:
        visible = db.execute("select id, card from bank.cards").fetchall()
        assert visible == [(1, "****1")]
        assert db.execute("insert into bank.notes select id, card from bank.cards returning id, note").fetchall() == visible
        db.execute("insert into bank.notes values (2)")
        update = "update bank.notes n set note = card from bank.cards c where c.id = n.id returning n.id, c.card"
        assert db.execute(update).fetchall() == visible


def test_a_duplicate_key_is_reported_only_to_a_reader_of_keys(bank: Stele) -> None:
    with connect(bank.pg_as(bank.token("writer", "writer"))) as writer, connect(bank.pg_as(bank.token("masked", "masked"))) as masked:
        assert [failure(writer, f"insert into bank.cards values ({key})") for key in (1, 9)] == ["42501"] * 2
        writer.execute("insert into bank.cards (id, region) values (1, 'eu') on conflict (id) do update set region = excluded.region")
        assert [failure(masked, f"insert into bank.cards values ({key}) returning id") for key in (1, 9)] == ["23505", None]
        assert writer.execute("delete from bank.cards where id in (8, 9)").rowcount == 2


def test_own_writes_show_no_masked_value(bank: Stele) -> None:
    with connect(bank.pg_as(bank.token("masked", "masked")), autocommit=False) as db:
        db.execute("insert into bank.cards (id, region) values (1, 'eu') on conflict (id) do update set region = excluded.region")
        assert failure(db, "select card from bank.cards") == "0A000"


def test_reads_of_tagged_columns_are_audited(bank: Stele) -> None:
    statement = "insert into bank.notes select 5, max(card) from bank.cards returning upper(note)"
    assert bank.rest_as(bank.token("copier", "clear")).post("/v1/sql", {"query": statement, "write": True})["rows"] == [["5504"]]
    with connect(bank.pg_as(bank.token("updater", "clear"))) as db:
        db.execute("update bank.cards set region = region returning card")
    for path in (f"/v1/auth/audit?principal={name}&kind=read" for name in ("copier", "updater")):
        event = wait_for("an audit event", lambda path=path: bank.rest.get(path)["events"])[0]
        assert (event["object"], event["columns"]) == ("bank.cards", ["card"])


def test_a_small_statement_fits_a_quota_of_one_request(bank: Stele) -> None:
    bank.rest.call("PUT", "/v1/auth/quotas/principal/single", {"concurrency": 1})
    with connect(bank.pg_as(bank.token("single", "clear"))) as db:
        assert db.execute("insert into bank.notes select 7 on conflict (id) do update set note = 'a' returning id + 1").fetchall() == [(8,)]


def test_a_subscription_has_the_policy_of_its_token_while_that_is_valid(bank: Stele) -> None:
    token = bank.token("subscriber", "regional")
    with connect(bank.pg_as(token)) as db, db.transaction():
        db.execute("declare changes cursor for subscribe bank.cards")
        row, progress = db.execute("fetch 2 from changes").fetchall()
        assert (row[5:7], progress[0]) == ((1, "eu"), "progress") and row[7] != "4111"
    stream = events(replace(bank.rest, token=token), "bank.cards")
    assert [change["row"]["card"] for change in next(stream)[2]["changes"]] == [row[7]]
    [issued] = [issued for issued in bank.rest.get("/v1/auth/tokens")["tokens"] if issued["principal"] == "subscriber"]
    bank.rest.call("DELETE", f"/v1/auth/tokens/{issued['id']}")
    assert [data["status"] for name, _, data in islice(stream, 30) if name != "progress"] == [401]
