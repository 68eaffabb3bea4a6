"""From source rows to stored rows: paths, private columns, schema changes, dead letters and erasure."""

import hmac
import json
import os
from contextlib import suppress
from pathlib import Path

import pytest
from harness.rest import wait_for
from kit.sources import deploy, query, secret

TABLE = {"from": "t", "key": [{"id": "int64"}]}


def test_private_values_never_land(stele, db):
    document = json.dumps({"city": "Oslo", "cards": [{"number": "PRIVATE", "kind": "visa"}], "phone": "PRIVATE"})
    db.sql("create table t (id int primary key, email text, ssn text, doc jsonb, n text)")
    db.sql(f"insert into t values (1, 'PRIVATE', 'PRIVATE', '{document}', '1')")
    columns = {
        "email": {"hash": True},
        "phone": {"hash": True, "from": "doc.phone"},
        "city": {"type": "string", "from": "doc.city"},
        "n": "int64",
    }
    table = TABLE | {"columns": columns, "exclude": ["ssn", "doc.cards.number"]}
    source = deploy(stele, db.name, db.url, [table], hash_key=secret(stele, "key", "k"))
    source.catch_up()
    db.sql("insert into t select 2, email, ssn, doc, '1' from t union all select 3, email, ssn, doc, 'x' from t")
    hashed = hmac.new(b"k", b"PRIVATE", "sha256").hexdigest()
    assert source.rows("t", "email, phone, city") == [{"email": hashed, "phone": hashed, "city": "Oslo"}] * 2
    assert "visa" in str(source.rows("t")) and "visa" in str(source.dead_letters())

    db.sql("alter table t rename ssn to tax_id; update t set n = '2'")
    source.wait_for_state("paused", "`exclude` has 'ssn'")
    # The running server renames and deletes files. `os.walk` passes over a folder that has gone.
    for path in (Path(folder, name) for folder, _, names in os.walk(stele.folder / "data") for name in names):
        with suppress(FileNotFoundError):
            assert not (path.is_file() and path.read_bytes().count(b"PRIVATE")), path


@pytest.mark.long
def test_columns_and_tables_come_and_go(stele, db):
    db.sql("create table t (id int primary key, n int); create table u (id int primary key); insert into t values (1, 1), (2, 2)")
    source = deploy(stele, db.name, db.url, [TABLE])
    source.catch_up()
    db.sql("insert into u values (7)")
    other = TABLE | {"from": "u"}
    assert deploy(stele, db.name, db.url, [TABLE, other]).rows("u") == [{"id": 7}]
    assert source.status()["rows"] == 3

    db.sql("update t set n = 5 where id = 2; alter table t add v text default 'old'; update t set v = 'new' where id = 1")
    assert source.rows("t") == db.sql("select * from t order by id")

    db.sql("alter table t alter n type text; update t set n = 'x' where id = 1")
    source.wait_for_table("t", "stopped", "column 'n' has become string")
    table = TABLE | {"columns": {"label": {"type": "string", "from": "n"}}}
    assert deploy(stele, db.name, db.url, [table, other]).rows("t", "label") == [{"label": "5"}, {"label": "x"}]

    db.sql("alter table t drop v; delete from t where id = 1; insert into u values (8)")
    source.wait_for_table("t", "stopped", "column 'v' was dropped")
    deploy(stele, db.name, db.url, [table | {"exclude": ["v"]}, other])
    assert source.rows("t", "id, v is null and n is null as cleared") == [{"id": 2, "cleared": True}]
    assert source.rows("u") == [{"id": 7}, {"id": 8}]


def test_a_bad_row_stops_the_source_or_becomes_a_dead_letter(stele, db):
    db.sql("create table t (id int primary key, n text)")
    tables = [TABLE | {"columns": {"n": "int64"}}]
    source = deploy(stele, db.name, db.url, tables, on_error="stop")
    source.catch_up()
    db.sql("insert into t values (1, '1')")
    db.sql("insert into t values (2, '2'); update t set n = 'one' where id = 1")
    source.wait_for_state("paused", "'n' does not fit the type int64")
    assert query(stele.rest, f"select * from {db.name}.t") == [{"id": 1, "n": 1}]

    assert deploy(stele, db.name, db.url, tables).rows("t") == [{"id": 2, "n": 2}]
    [letter] = source.dead_letters()
    assert letter["table_name"] == f"{db.name}.t" and "one" in str(letter["payload"])


@pytest.mark.long
def test_rows_keep_their_values_when_keys_collide_within_a_transaction(stele, db):
    db.sql("create table t (id int primary key deferrable, v int); alter table t replica identity full")
    db.sql("insert into t select n, n / 3 from generate_series(1, 300) n")
    source = deploy(stele, db.name, db.url, [TABLE])
    source.catch_up()
    for change in ("id + 1", "400 - id"):
        db.sql(f"update t set id = {change}")
        assert source.rows("t") == db.sql("select * from t order by id")


@pytest.mark.long
def test_an_erased_subject_does_not_return(stele, db):
    db.sql("create table t (id int primary key, who text, n text); insert into t values (1, 'ann', '1'), (2, 'bob', '2'), (3, 'ann', 'x')")
    table = TABLE | {"columns": {"who": "string", "n": "int64"}, "subject": {"column": "who", "kind": db.name}}
    source = deploy(stele, db.name, db.url, [table])
    assert len(source.rows("t")) == 2 and len(source.dead_letters()) == 1
    source.request("pause")
    source.wait_for_state("paused")
    erasure = stele.rest.post("/v1/privacy/erasures", {"subjects": ["ann"], "kind": db.name})["id"]
    wait_for("the purge", lambda: stele.rest.get(f"/v1/privacy/erasures/{erasure}")["state"] in ("purging", "done"))
    assert query(stele.rest, f"select id from {db.name}.t") == [{"id": 2}]

    db.sql("update t set n = n || '0'")
    for action in ("resume", "resnapshot"):
        source.request(action)
        assert source.rows("t") == [{"id": 2, "who": "bob", "n": 20}]
        assert source.dead_letters() == []


def test_a_running_source_and_its_letters_follow_a_later_subject_and_tag(stele, db):
    db.sql("create table t (id int primary key, who text, mail text, n text)")
    db.sql("insert into t values (1, 'ann', 'MAIL', '1'), (2, 'ann', 'MAIL', 'x'), (3, 'bob', 'MAIL', 'x')")
    columns = {"who": "string", "mail": "string", "n": "int64"}
    source = deploy(stele, db.name, db.url, [TABLE | {"columns": columns}])
    assert len(source.rows("t")) == 1 and "MAIL" in str(source.dead_letters())

    columns |= {"mail": {"type": "string", "tags": ["contact"]}}
    deploy(stele, db.name, db.url, [TABLE | {"columns": columns, "subject": {"column": "who", "kind": db.name}}])
    stele.rest.post("/v1/privacy/erasures", {"subjects": ["ann"], "kind": db.name})
    wait_for("the rewritten letters", lambda: [letter["subject"] for letter in source.dead_letters()] == ["bob"])
    db.sql("update t set n = '5' where id = 1; insert into t values (4, 'cy', 'MAIL', 'x'), (5, 'ann', 'MAIL', 'x'), (6, 'cy', '', '1')")
    assert source.rows("t", "id") == [{"id": 6}]
    letters = source.dead_letters()
    assert sorted(letter["subject"] for letter in letters) == ["bob", "cy"]
    assert all(letter["payload"] for letter in letters) and "MAIL" not in str(letters)


def test_an_unchanged_file_applies_while_its_source_adds_columns(stele, db):
    db.sql("create table t (id int primary key, n int); insert into t values (1, 2)")
    for _ in range(5000):
        if (source := deploy(stele, db.name, db.url, [TABLE])).status()["state"] == "streaming":
            break
    assert source.rows("t") == [{"id": 1, "n": 2}]


@pytest.mark.parametrize("rule", [{"exclude": ["v"]}, {"columns": {"v": {"hash": True}}}])
def test_a_private_column_does_not_escape_by_giving_its_name_away(stele, db, rule):
    db.sql("create table t (id int primary key, v text); insert into t values (1, 'PRIVATE')")
    source = deploy(stele, db.name, db.url, [TABLE | rule], hash_key=secret(stele, "key", "k"))
    source.catch_up()
    db.sql("alter table t add harmless int default 1")
    wait_for("the added column", lambda: source.rows("t")[0].get("harmless"))
    db.sql("alter table t rename v to v_old; alter table t add v text; update t set harmless = 2")
    source.wait_for_state("paused", "'v_old' may be a renamed private one")
    assert "PRIVATE" not in str(stele.rest.sql(f"select * from {db.name}.t"))


@pytest.mark.parametrize(
    ("scheme", "exclude", "new_columns", "holder"),
    [
        ("postgres", ["doc.ssn"], "add", "doc"),
        ("postgres", ["ssn"], "add", None),
        ("mongodb", ["ssn"], "add", "_rest"),
        ("mongodb", ["ssn", "_rest"], "add", None),
        ("mongodb", ["ssn"], "ignore", None),
    ],
)
def test_a_plan_warns_of_a_private_field_that_a_rename_would_expose(stele, db, scheme, exclude, new_columns, holder):
    url, tables = f"{scheme}://{db.url.partition('://')[2]}", [TABLE | {"exclude": exclude}]
    file = json.dumps({"name": db.name, "connection": url, "new_columns": new_columns, "tables": tables})
    plan = stele.rest.post("/v1/derived/plan", {"files": {"sources/s.yaml": file}})
    assert not plan.get("problems")
    assert [f"'{holder}' stores it in clear" in warning for warning in plan.get("warnings", [])] == ([True] if holder else [])


def test_paths_match_flattened_members(stele, db):
    document = {"u.ssn": "PRIVATE", "u.ssn.old": "PRIVATE", "u.mail": "a@b", "u.ssnx": 1, "u": {"ssn": "PRIVATE"}}
    db.sql(f"create table t (id int primary key, doc json); insert into t values (1, '{json.dumps(document)}')")
    table = TABLE | {"columns": {"mail": {"hash": True, "from": "doc.u.mail"}}, "exclude": ["doc.u.ssn"]}
    rows = deploy(stele, db.name, db.url, [table], hash_key=secret(stele, "key", "k")).rows("t")
    assert rows == [{"id": 1, "mail": hmac.new(b"k", b"a@b", "sha256").hexdigest(), "doc": {"u.ssnx": 1, "u": {}}}]


def test_json_values_convert_exactly_or_not_at_all(stele, db):
    ids = {"oid": {"$oid": "ff" * 12}, "uuid": {"$binary": {"base64": "A" * 22 + "==", "subType": "04"}}}
    documents = [json.dumps(ids | {"n": 1e18}), '{"n": 1.0000000000000000001e18}', '{"n": 1e19}', '{"f": 1e999}']
    db.sql(f"create table t (id int primary key, doc json); insert into t values {', '.join(map(str, enumerate(documents)))}")
    types = {"n": "int64", "f": "float64", "oid": "bytes", "uuid": "bytes"}
    columns = {name: {"type": ty, "from": f"doc.{name}"} for name, ty in types.items()}
    source = deploy(stele, db.name, db.url, [TABLE | {"columns": columns}])
    assert source.rows("t", "n, oid, uuid") == [{"n": 10**18, "oid": "/" * 16, "uuid": "A" * 22 + "=="}]
    assert len(source.dead_letters()) == 3


SWAP = "alter table t rename v to x; alter table t rename w to v; alter table t rename x to w"


@pytest.mark.parametrize(
    ("hashes", "ddl"),
    [
        (True, SWAP),
        pytest.param(False, SWAP, marks=pytest.mark.long),
        (False, "alter table t drop w; alter table t rename v to w; alter table t add v text"),
    ],
)
def test_a_private_column_does_not_escape_by_taking_another_name(stele, db, hashes, ddl):
    def protect(private, public):
        columns = {public: "string"} | ({private: {"hash": True}} if hashes else {})
        table = TABLE | {"columns": columns, "exclude": [] if hashes else [private]}
        return deploy(stele, db.name, db.url, [table], hash_key=secret(stele, "key", "k"))

    db.sql("create table t (id int primary key, w text, v text); insert into t values (1, 'public', 'PRIVATE')")
    source = protect("v", "w")
    source.catch_up()
    db.sql(ddl)
    db.sql("update t set id = 2")
    source.wait_for_state("paused", "'w' has taken the place of the private column 'v'")
    assert query(stele.rest, f"select id, w from {db.name}.t") == [{"id": 1, "w": "public"}]
    assert protect("w", "v").rows("t", "id, v") == db.sql("select id, v from t")
    assert "PRIVATE" not in str(source.rows("t"))


@pytest.mark.long
def test_a_private_column_does_not_escape_by_a_swap_during_the_snapshot(stele, db):
    marker = "5be1c07f93ad"
    # Chunks are cut by the table's size on disk.
    db.sql("create table t (id int primary key, w text, v text) with (fillfactor = 10)")
    db.sql(f"insert into t select n, 'public', '{marker}' from generate_series(1, 200000) n; analyze t")
    source = deploy(stele, db.name, db.url, [TABLE | {"columns": {"w": "string"}, "exclude": ["v"]}], snapshot_parallelism=1)
    assert source.wait_until("a chunk", lambda status: status["rows"])["rows"] < 200_000
    db.sql(SWAP)
    source.wait_for_state("paused", "the private column 'v'")
    assert [path for path in stele.folder.rglob("*") if path.is_file() and marker.encode() in path.read_bytes()] == []


TAKE, GIVE_BACK = "alter table t rename w to x; alter table t rename v to w", "alter table t rename w to v; alter table t rename x to w"


@pytest.mark.long
@pytest.mark.parametrize(
    "rule", [{"exclude": ["v"]}, {"columns": {"v": {"hash": True}}}, {"columns": {"v": {"type": "string", "tags": ["personal"]}}}]
)
def test_a_private_column_does_not_escape_by_a_rename_that_is_undone(stele, db, rule):
    db.sql("create table t (id int primary key, v text, w text); insert into t values (1, 'PRIVATE', 'public')")
    source = deploy(stele, db.name, db.url, [TABLE | rule], hash_key=secret(stele, "key", "k"))
    source.catch_up()
    db.sql(f"{TAKE}; update t set id = 2; {GIVE_BACK}")
    assert source.rows("t", "id, w") == [{"id": 2, "w": "public"}]


@pytest.mark.long
@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("alter table t rename v to x", "alter table t rename x to v"),
        ("alter table t rename w to x", "alter table t rename x to w"),
        (SWAP, SWAP),
        ("alter table t add x text; update t set x = 'new'", "alter table t rename x to y"),
    ],
)
def test_rows_that_were_logged_under_other_column_names_keep_their_values(stele, db, before, after):
    db.sql("create table t (id int primary key, v text, w text); insert into t values (1, 'a', 'b')")
    source = deploy(stele, db.name, db.url, [TABLE])
    source.catch_up()
    db.sql(f"{before}; update t set id = 2; {after}")
    wait_for("equal rows", lambda: source.rows("t") == db.sql("select * from t"))


@pytest.mark.long
def test_an_erased_row_does_not_return_while_its_subject_has_another_name(stele, db):
    db.sql("create table t (id int primary key, who text); insert into t values (1, 'ann'), (2, 'bob')")
    source = deploy(stele, db.name, db.url, [TABLE | {"columns": {"who": "string"}, "subject": {"column": "who", "kind": db.name}}])
    source.catch_up()
    stele.rest.post("/v1/privacy/erasures", {"subjects": ["ann"], "kind": db.name})
    wait_for("the erasure", lambda: len(source.rows("t")) == 1)
    db.sql("alter table t rename who to x; update t set id = id + 2; alter table t rename x to who")
    assert source.rows("t") == [{"id": 4, "who": "bob"}]
