"""Erasures where a write or DDL has changed what identifies a subject: overwritten columns, removed declarations and defaults."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.rest import RestError, wait_for
from support import servers
from support.servers import Stele
from wire_tables import Connection

COLUMNS = "(id bigint primary key, who text, email text)"
SUBJECT = "(subject = '{column: who}')"
MERGE = "merge into {t} t using people p on t.id = p.id when matched then update set "
# Each changes a copy of `people`, and says whether erasures can miss its rows afterwards.
CHANGES = {
    "update {t} set who = 'nobody' where id = 1": True,
    "update {t} set who = md5(who)": True,
    "update {t} set who = null": True,
    "update {t} set who = email": True,
    "update {t} t set who = o.who from others o where o.id = t.id": True,
    "insert into {t} values (1, 'nobody') on conflict (id) do update set who = excluded.who": True,
    MERGE + "who = 'nobody' when not matched then insert values (p.id, p.who, p.email)": True,
    MERGE + "who = p.who, email = p.email": False,
    "insert into {t} table people on conflict (id) do update set who = excluded.who, email = excluded.email": False,
    "update {t} set email = upper(email), id = id + 10": False,
    "update {t} set who = 'nobody' where id = 9": False,
}


@pytest.fixture
def stele(binary: str, tmp_path: Path) -> Iterator[Stele]:
    with servers.up(binary, tmp_path) as server:
        yield server


def create(db: Connection, *tables: str) -> None:
    for table in tables:
        db.execute(f"create table {table} {COLUMNS} with {SUBJECT}; insert into {table} values (1, 'zoe', 'z@x'), (2, 'bob', 'b@x')")


def change_copies(db: Connection) -> set[str]:
    """Returns the copies that erasures can miss."""
    create(db, "people", "others")
    for number, script in enumerate(CHANGES):
        db.execute(f"create table c{number} {COLUMNS} with {SUBJECT}; insert into c{number} table people")
        db.execute(script.format(t=f"c{number}"))
    return {f"c{number}" for number, is_missed in enumerate(CHANGES.values()) if is_missed}


def test_a_statement_that_overwrites_a_copied_subject_warns(stele: Stele, db: Connection) -> None:
    notices: list[str] = []
    db.add_notice_handler(lambda notice: notices.append(str(notice.message_primary)))
    missed = change_copies(db)
    assert {notice.partition("public.")[2].split()[0] for notice in notices if "subject is overwritten" in notice} == missed


@pytest.mark.long
def test_a_receipt_names_copies_that_have_lost_their_subjects(stele: Stele, db: Connection) -> None:
    missed = change_copies(db)
    db.execute("create table indirect as table c1")
    stele.rest.post("/v1/tables", {"name": "public.blind", "key": [{"id": "int64"}], "columns": {"who": "string", "email": "string"}})
    db.execute(f"insert into blind (id, who, email) table people; alter table blind set {SUBJECT}")
    db.execute("insert into blind (id, who) values (1, 'nobody')")

    db.execute("create table late (id bigint primary key, owner text, email text); insert into late values (1, 'zoe', 'z@x')")
    db.execute("create table hashed as table late; create table whole as table late; create table mails as select email from late")
    db.execute("update hashed set owner = md5(owner)")
    db.execute("alter table late rename owner to who; alter table hashed rename owner to digest")
    db.execute(f"alter table late set {SUBJECT}")
    db.execute("alter table late reset (subject)")

    erasure = stele.rest.post("/v1/privacy/erasures", {"subjects": ["zoe"]})["id"]
    remains = wait_for("the receipt", lambda: stele.rest.get(f"/v1/privacy/erasures/{erasure}").get("remains"), 240)
    listed = {entry["name"].removeprefix("public.") for entry in remains if entry["kind"] == "copy"}
    assert listed == missed | {"indirect", "blind", "hashed", "mails"}
    for table in {f"c{number}" for number in range(len(CHANGES))} - missed | {"whole"}:
        assert "z@x" not in str(db.execute(f"table {table}").fetchall()).lower(), table


def change_copies_by_rows(stele: Stele, db: Connection) -> set[str]:
    """Writes copies of `people` without UPDATE, and returns those that erasures can miss."""
    key, who = {"key": {"id": 1}}, {"who": "nobody"}
    writes = {
        "by_rows": ("rows", {"rows": [key | {"set": who}]}),
        "by_ingest": ("ingest", {"id": 1} | who),
        "by_modify": ("row/modify", key | {"append": who}),
        "by_check": ("row/check", key | {"if": {"who": "zoe"}, "then": {"set": who}}),
        "kept_whole": ("ingest", {"id": 1, "email": "n@x"} | who),
        "kept_replaced": ("rows?mode=replace", {"rows": [key | {"set": who}]}),
        "kept_subject": ("rows", {"rows": [key | {"set": {"email": "Z@X"}}]}),
    }
    create(db, "people")
    for table, (route, request) in writes.items():
        db.execute(f"create table {table} {COLUMNS} with {SUBJECT}; insert into {table} table people")
        stele.rest.post(f"/v1/tables/public.{table}/{route}", request)

    stele.rest.post("/v1/tables", {"name": "public.by_copy", "key": [{"id": "int64"}], "columns": {"who": "string", "email": "string"}})
    db.execute(f"insert into by_copy (id, who, email) table people; alter table by_copy set {SUBJECT}")
    with db.cursor().copy("copy by_copy (id, who) from stdin") as copy:
        copy.write("1\tnobody\n2\tnobody\n")

    db.execute(f"create table by_type {COLUMNS} with {SUBJECT}; insert into by_type table people")
    for action in "reset (subject)", "alter who type text using md5(who)", f"set {SUBJECT}":
        db.execute(f"alter table by_type {action}")
    return {table for table in writes if table.startswith("by_")} | {"by_copy", "by_type"}


def test_a_copy_from_or_a_conversion_of_a_copied_subject_warns(stele: Stele, db: Connection) -> None:
    notices: list[str] = []
    db.add_notice_handler(lambda notice: notices.append(str(notice.message_primary)))
    change_copies_by_rows(stele, db)
    assert {notice.partition("public.")[2].split()[0] for notice in notices if "subject is overwritten" in notice} == {"by_copy", "by_type"}


@pytest.mark.long
def test_a_receipt_names_copies_whose_subjects_other_writers_have_changed(stele: Stele, db: Connection) -> None:
    missed = change_copies_by_rows(stele, db)
    db.execute(f"create table keyed (who text primary key, email text) with {SUBJECT}; insert into keyed select who, email from people")
    erasure = stele.rest.post("/v1/privacy/erasures", {"subjects": ["zoe"]})["id"]
    remains = wait_for("the receipt", lambda: stele.rest.get(f"/v1/privacy/erasures/{erasure}").get("remains"), 240)

    # The receipt also names the dropped tables of earlier tests.
    def listed(kind: str) -> set[str]:
        return {entry["name"].removeprefix("public.") for entry in remains if entry["kind"] == kind and entry["name"].startswith("public.")}

    assert listed("copy") == missed
    # No record proves that these were never overwritten. A key cannot be.
    unproved = listed("changed_subjects")
    assert unproved == {"kept_whole", "kept_replaced", "kept_subject"}
    for table in unproved | {"keyed"}:
        assert "z@x" not in str(db.execute(f"table {table}").fetchall()).lower(), table


def test_an_erased_default_refuses_only_the_writes_that_can_store_it(stele: Stele, db: Connection) -> None:
    db.execute(f"create table notes (id bigint primary key, who text default 'zoe', body text) with {SUBJECT}")
    stele.rest.post("/v1/privacy/erasures", {"subjects": ["zoe"]})
    key, body = {"key": {"id": 1}}, {"body": "a"}
    writes = [
        ("rows", {"rows": [key | {"set": body}]}),
        ("ingest", {"id": 1} | body),
        ("row/modify", key | {"append": body}),
        ("row/check", key | {"exists": False, "then": {"set": body}}),
    ]
    for route, request in writes:
        try:
            reply = stele.rest.post(f"/v1/tables/public.notes/{route}", request)
        except RestError as error:
            reply = error
        assert "default of the subject column" in str(reply), route

    db.execute("insert into notes values (2, 'bob', 'a'), (3, null, 'a')")
    db.execute("update notes set body = body || 'b'")
    db.execute("update notes set body = 'c' where id = 3")
    db.execute("insert into notes values (2, 'bob') on conflict (id) do update set body = notes.body || 'c'")
    stele.rest.post("/v1/tables/public.notes/row/check", {"key": {"id": 3}, "if": {"body": "c"}, "then": {"set": {"body": "d"}}})
    assert db.execute("table notes order by id").fetchall() == [(2, "bob", "abc"), (3, None, "d")]
