"""Protection follows the data: through combined roles, undeclared attributes, SQL copies and dead letters."""

import itertools
import re
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from harness.rest import Rest, RestError, wait_for
from support import servers
from support.servers import Stele
from wire_tables import Connection, connect, failure

COLUMNS = "(id bigint primary key, region text, email text, phone text)"
ROWS = "values (1, 'eu', 'eu@x', '555-1'), (2, 'us', 'us@x', '555-2')"
TAGGED = "(column_tags = '{email: [personal]}')"
ROLES = """
roles:
  eu: {grants: [{on: "*", rights: [read, write, deploy]}], masks: {personal: hash}}
  support: {grants: [{on: shop.orders, rights: [read]}], masks: {personal: clear}}
  analyst: {grants: [{on: "*", rights: [read]}], masks: {personal: {partial: {first: 1}}}}
  counter: {grants: [{on: shop.orders, rights: [read], columns: [id]}], masks: {personal: clear}}
  writer: {grants: [{on: "*", rights: [write]}], masks: {personal: clear}}
  builder: {grants: [{on: "*", rights: [read, write, deploy]}], masks: {personal: clear}}
row_policies:
  shop.orders: {eu: "region = 'eu'", support: "region = 'eu'", analyst: "true", counter: "true", writer: "true", builder: "true"}
"""
_numbers = itertools.count()


@pytest.fixture(scope="module")
def stele(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stele]:
    with servers.up(binary, tmp_path_factory.mktemp("protected"), auth=True) as server, connect(server.pg) as admin:
        admin.execute(f"create schema shop; create table shop.orders {COLUMNS} with {TAGGED}; insert into shop.orders {ROWS}")
        server.apply({"access/roles.yaml": ROLES, "derived/plain.yaml": "{name: shop.plain, kind: view, sql: select * from shop.orders}"})
        admin.execute("create materialized view shop.live as select * from shop.plain")
        yield server


def user(stele: Stele, *roles: str) -> Rest:
    return stele.rest_as(stele.token("-".join(roles), *roles))


def new_table(db: Connection, rows: str = "") -> str:
    name = f"shop.t{next(_numbers)}"
    db.execute(f"create table {name} {COLUMNS}")
    if rows:
        db.execute(f"insert into {name} {rows}")
    return name


def ids(rest: Rest, table: str) -> list[int] | None:
    """None if the row policy cannot be applied."""
    try:
        return [row[0] for row in rest.sql(f"select id from {table} order by id")]
    except RestError as error:
        assert "own row policy" in str(error)
        return None


def test_roles_show_the_union_of_their_cells(stele: Stele) -> None:
    def cells(*roles: str) -> set[tuple[Any, ...]]:
        rest = user(stele, *roles)
        result = rest.post("/v1/sql", {"query": "select * from shop.orders"})["rows"]
        by_sql = {(row[0], value) for row in result for value in row if value is not None}
        listed = rest.get("/v1/tables/shop.orders/rows")["rows"]
        assert by_sql == {(row["id"], value) for row in listed for value in row.values() if value is not None}
        return by_sql

    stored = cells("admin")
    alone = {role: cells(role) for role in ("eu", "support", "analyst", "counter")} | {"writer": set()}
    for roles in itertools.chain(*(itertools.combinations(alone, count) for count in (2, 3))):
        union = set().union(*(alone[role] for role in roles))
        assert union & stored <= cells(*roles) <= union, roles


def test_a_mask_that_depends_on_the_row_holds_in_filters_and_against_writes(stele: Stele) -> None:
    both = user(stele, "support", "analyst")
    assert both.sql("select email from shop.orders order by id") == [["eu@x"], ["u****"]]
    assert both.sql("select count(*) from shop.orders where email in ('eu@x', 'us@x')") == [[1]]
    assert [row["email"] for row in both.get("/v1/tables/shop.orders/rows?columns=email")["rows"]] == ["eu@x", "u****"]
    assert "@" not in str(both.sql("select email from shop.live"))
    with pytest.raises(RestError, match="403"):
        user(stele, "eu", "support", "analyst").ingest("shop.orders", [{"id": 2, "region": "eu"}])


@pytest.mark.parametrize("readers", [["support"], ["support", "analyst"], ["counter", "eu"]])
def test_read_roles_do_not_take_away_a_write_grant_on_all_rows(stele: Stele, db: Connection, readers: list[str]) -> None:
    token, rows = stele.token("sender", "writer", *readers), "/v1/tables/shop.orders/rows"
    rest = stele.rest_as(token)
    rest.ingest("shop.orders", [{"id": 10}, {"id": 11}])
    assert rest.post(rows, {"rows": [{"set": {"id": 12}}]})["failed"] == 0
    rest.call("DELETE", f"{rows}?id=10")
    with connect(stele.pg_as(token)) as own:
        own.execute("insert into shop.orders (id) values (13)")
        assert failure(own, "insert into shop.orders (id) values (2)") == "23505"
        assert own.execute("insert into shop.orders (id) values (2) on conflict do nothing").rowcount == 0
        with own.cursor().copy("copy shop.orders (id) from stdin") as copy:
            copy.write_row([14])
    assert db.execute("delete from shop.orders where id > 2").rowcount == 4


def test_a_tag_covers_the_attributes_that_preceded_its_column(stele: Stele, db: Connection) -> None:
    spec = {"name": "shop.events", "key": [{"id": "int64"}]}
    stele.rest.post("/v1/tables", spec)
    stele.rest.ingest("shop.events", [{"id": 1, "email": "a@x", "page": "home"}, {"id": 2, "mail": "b@x"}])
    for name, value in ("mails", "attrs->>'email'"), ("pages", "attrs->>'page'"):
        db.execute(f"create materialized view shop.{name} as select id, {value} as v from shop.events")
        db.execute(f"create table shop.{name}_copy as select id, {value} as v from shop.events")
        db.execute(f"create table shop.{name}_again as select * from shop.{name}")
    names = ["email", "other"]
    declared = {"columns": dict.fromkeys(names, "string"), "notes": {name: {"tags": ["personal"]} for name in names}}
    stele.rest.call("PUT", "/v1/tables/shop.events", spec | declared | {"from": {"other": "mail"}})
    analyst = user(stele, "analyst")
    assert analyst.sql("select attrs->>'page', attrs is null from shop.events order by id") == [["home", False], [None, True]]
    assert analyst.sql("select id from shop.events where attrs->>'email' = 'a@x'") == []
    assert "@" not in str([analyst.sql("select * from shop.events"), analyst.get("/v1/tables/shop.events/rows")])
    for suffix in "", "_copy", "_again":
        assert [analyst.sql(f"select v from shop.{name}{suffix} where id = 1") for name in ("mails", "pages")] == [[["a****"]], [["home"]]]
    assert "a@x" in str(user(stele, "builder").sql("select attrs from shop.events"))


KEYS = "insert into {t} (id) values (1), (2);"
COPY = "insert into {t} table shop.orders;"
MERGE = "merge into {t} t using shop.orders o on t.id = o.id when "
COPIES = {
    "drop table {t}; create table {t} as select * from shop.orders": [1],
    "insert into {t} select * from shop.orders": [1],
    "insert into {t} select * from shop.plain": [1],
    "insert into {t} select * from shop.live": [1],
    "set search_path = shop; with o as (table orders) insert into {t} (phone, id, email) select upper(email), id, region from o": [1],
    "begin; insert into {u} select * from shop.orders; insert into {t} select * from {u}; commit; drop table {u}": [1],
    "insert into {u} table shop.orders; insert into {t} table {u}; delete from {u}; insert into {u} table {t}": [1],
    "create temp table step as select * from shop.orders; insert into {t} select * from step; drop table step": [1],
    "insert into {t} table shop.orders; update {t} set phone = email; alter table {t} drop email": [1],
    "insert into {t} table shop.orders; alter table {t} rename email to mail": [1],
    "drop table {t}; create table {t} as table shop.orders; alter table {t} add primary key (id)": [1],
    "insert into {u} table shop.orders; with gone as (delete from {u} returning *) insert into {t} select * from gone": [1],
    "with new as (insert into {u} table shop.orders returning *) insert into {t} select * from new": [1],
    MERGE + "not matched then insert values (o.id, o.region, o.email)": [1],
    KEYS + MERGE + "matched then update set region = o.region, phone = o.email": [1],
    KEYS + "insert into {t} table shop.orders on conflict (id) do update set region = excluded.region, phone = excluded.email": [1],
    KEYS + "insert into {t} table shop.orders on conflict (id) do update set phone = excluded.email": None,
    KEYS + "update {t} t set email = o.email from shop.orders o where o.id = t.id": None,
    KEYS + "update {t} t set email = (select max(email) from shop.orders o where o.id = t.id)": None,
    "insert into {t} (id, email) values (1, (select max(email) from shop.orders))": None,
    "insert into {t} select id, 'eu', email from shop.orders": None,
    COPY + "insert into {t} select 9, 'eu', null, max(phone) from {t}": None,
    COPY + "update {t} t set phone = o.phone from {t} o where o.id = 2": None,
    COPY + "update {t} set phone = (select max(phone) from {t})": None,
    COPY + "insert into {t} select id + 2, region, email, phone from {t}": [1, 3],
    COPY + "insert into {u} (id) values (1); update {t} t set phone = t.phone || u.id from {u} u": [1],
    COPY + "insert into {t} select id + 2, region, email, phone from shop.orders where id < (select max(id) from {t})": [1, 3],
}


@pytest.mark.parametrize("script", COPIES)
def test_a_copy_has_the_masks_and_the_row_policy_of_its_source(stele: Stele, script: str) -> None:
    with connect(stele.pg_as(stele.token("etl", "builder"))) as db:
        table, notices = new_table(db), []
        db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        for statement in script.format(t=table, u=new_table(db)).split(";"):
            db.execute(statement)
        assert "@" in str(db.execute(f"table {table}").fetchall())
    assert "@" not in str(user(stele, "analyst").sql(f"select * from {table}"))
    assert ids(user(stele, "eu"), table) == COPIES[script]
    assert f"{table} inherits" in str(notices)


def test_a_statement_that_copies_nothing_changes_no_access(stele: Stele, db: Connection) -> None:
    table = new_table(db, ROWS)
    db.execute(f"insert into {table} select * from shop.orders where id > %s", [7])
    db.execute(f"update {table} set phone = phone || '0' where id in (select id from shop.orders)")
    assert failure(db, f"insert into {table} select * from shop.orders") == "23505"
    assert user(stele, "eu").sql(f"select email from {table} order by id") == [["eu@x"], ["us@x"]]


def test_a_clone_has_the_row_policy_of_the_rows_that_are_copied_into_it(stele: Stele, db: Connection) -> None:
    secret = new_table(db, "values (7, 'eu', 'secret@x', null)")
    stele.apply({"access/roles.yaml": ROLES + f"""  {secret}: {{eu: "false"}}"""})
    stele.cli("admin", "clone", "shop.orders", "shop.filled")
    db.execute(f"insert into shop.filled table {secret}")
    db.execute("create table shop.refilled as table shop.filled")
    assert 7 not in (ids(user(stele, "eu"), "shop.filled") or []) + (ids(user(stele, "eu"), "shop.refilled") or [])
    db.execute(f"drop table {secret} purge")
    stele.apply({"access/roles.yaml": ROLES})


def test_readers_stay_protected_when_an_earlier_state_replaces_a_copy(stele: Stele, db: Connection) -> None:
    copy = new_table(db)
    db.execute(f"create materialized view shop.versions with (strategy = '{{scd2: {{key: [id, region], check: [email]}}}}') as table {copy}")
    stele.cli("admin", "snapshot", "create", copy, "--name", "empty")
    db.execute(f"insert into {copy} table shop.orders")
    db.execute("refresh materialized view shop.versions")
    stele.cli("admin", "restore", f"{copy}@empty", copy, "--replace")
    assert user(stele, "analyst").sql("select email from shop.versions order by id") == [["e****"], ["u****"]]
    assert ids(user(stele, "eu"), "shop.versions") == [1]


def test_a_restricted_author_reads_its_own_copies(stele: Stele) -> None:
    with connect(stele.pg_as(stele.token("ann", "eu"))) as db:
        db.execute("create temp table mine as select id, email from shop.orders")
        db.execute("create table shop.total as select count(*) as id from mine join shop.orders using (email)")
        assert db.execute("table shop.total").fetchall() == [(1,)]


def test_later_protection_reaches_copies_and_outlasts_the_source(stele: Stele, db: Connection) -> None:
    source, copy, analyst, eu = new_table(db, ROWS), new_table(db), user(stele, "analyst"), user(stele, "eu")
    db.execute(f"insert into {copy} table {source}")
    stele.cli("admin", "clone", copy, "shop.cloned")
    stele.cli("admin", "backup", copy, stele.folder / "backup")
    db.execute(f"create materialized view shop.reader as table {copy}")
    for change in "rename phone to mobile", "add phone text", "set (column_tags = '{mobile: [personal]}')", "rename to moved":
        db.execute(f"alter table {source} {change}")
    stele.apply({"access/roles.yaml": ROLES + """  shop.moved: {eu: "region = 'eu'", analyst: "true"}"""})
    stele.cli("admin", "restore", stele.folder / "backup", "shop.restored")

    def expect_protected() -> None:
        for table in copy, "shop.cloned", "shop.restored", "shop.reader":
            assert analyst.sql(f"select email, phone from {table} where id = 2") == [["us@x", "5****"]], table
            assert ids(eu, table) == [1], table

    expect_protected()
    stele.rest.call("DELETE", "/v1/tables/shop.moved?purge=true")
    stele.apply({"access/roles.yaml": ROLES})
    expect_protected()


def test_an_admin_can_replace_what_a_copy_inherits(stele: Stele, db: Connection) -> None:
    db.execute("create table shop.counts as select count(email) as id from shop.orders")
    assert ids(user(stele, "eu"), "shop.counts") is None
    db.execute("alter table shop.counts set (column_tags = '{id: []}')")
    stele.apply({"access/roles.yaml": ROLES + """  shop.counts: {eu: "true"}"""})
    db.execute("create table shop.report as table shop.counts")
    assert ids(user(stele, "eu"), "shop.counts") == ids(user(stele, "eu"), "shop.report") == [2]


@pytest.mark.long
def test_a_long_chain_of_dropped_copies_keeps_the_protection(stele: Stele, db: Connection) -> None:
    db.execute("create table shop.link0 as table shop.orders")
    for at in range(35):
        db.execute(f"create table shop.link{at + 1} as table shop.link{at}")
        db.execute(f"drop table shop.link{at}")
    assert ids(user(stele, "eu"), "shop.link35") == [1]


def test_dead_letters_of_a_table_with_hidden_rows_are_hidden(stele: Stele) -> None:
    stele.rest.post("/v1/tables", {"name": "dead_letters.shop", "key": [{"table_name": "string"}, {"id": "int64"}]})
    stele.rest.ingest("dead_letters.shop", [{"table_name": "shop.orders", "id": 1}, {"table_name": "shop.open", "id": 2}])
    assert [ids(user(stele, role), "dead_letters.shop") for role in ("eu", "analyst")] == [[2], [1, 2]]


def settle(stele: Stele) -> None:
    wait_for("the runs", lambda: stele.rest.get("/v1/derived?wait=5s")["settled"])


@pytest.mark.parametrize("change", ["apply", "promotion", "rollback"])
def test_later_protection_reaches_the_rows_of_a_forgotten_definition(stele: Stele, db: Connection, change: str) -> None:
    old, new, file = new_table(db, ROWS), new_table(db), f"derived/{change}.yaml"
    head = f"name: shop.by_{change}\nstrategy: {{scd2: {{key: [id, region], check: all}}}}\nsql: select id, region, email from "
    for source in {"apply": [old, new], "promotion": [old], "rollback": [new, old]}[change]:
        stele.apply({file: head + source})
        settle(stele)
    (stele.folder / "project" / file).write_text(head + new)
    if change == "promotion":
        stele.cli("derived", "apply", "--env=dev", "--drop-frozen", "--yes", cwd=stele.folder / "project")
        settle(stele)
        stele.cli("derived", "promote", "dev", "--yes")
    elif change == "rollback":
        stele.cli("derived", "rollback", "--yes")
    for environment in set(re.findall(r"undo[0-9]+", str(stele.rest.get("/v1/environments")))):
        stele.rest.call("DELETE", f"/v1/environments/{environment}")
    db.execute(f"alter table {old} set {TAGGED}")
    stele.apply({"access/roles.yaml": ROLES + f"""  {old}: {{analyst: "region = 'us'"}}"""})
    assert user(stele, "analyst").sql(f"select email from shop.by_{change}") == [["u****"]]


def test_the_past_of_a_reader_does_not_show_what_its_input_once_read(stele: Stele, db: Connection) -> None:
    old, new = new_table(db, ROWS), new_table(db)
    middle = "name: shop.middle\nkey: {unique: [id]}\nsql: select id, email from "
    stele.apply({"derived/middle.yaml": middle + old, "derived/past.yaml": "{name: shop.past, history: 1h, sql: select * from shop.middle}"})
    settle(stele)
    query = f"select email from shop.past for system_time as of '{datetime.now(UTC).isoformat()}'"
    stele.apply({"derived/middle.yaml": middle + new})
    settle(stele)
    assert "eu@x" in str(user(stele, "analyst").sql(query))
    db.execute(f"alter table {old} set {TAGGED}")
    with pytest.raises(RestError, match="only admins"):
        user(stele, "analyst").sql(query)


def test_copies_take_a_later_subject_and_opt_out(stele: Stele, db: Connection) -> None:
    origin, other, mixed, out, notices = new_table(db, ROWS), new_table(db, ROWS), new_table(db), new_table(db, "values (1)"), []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    for clone in "twin", "busy":
        stele.cli("admin", "clone", origin, f"shop.{clone}")
    db.execute(f"create table shop.direct as select id as who from {origin}; create table shop.computed as select id + 1 as id from {origin}")
    db.execute("create table shop.indirect as select id from shop.twin; create view shop.busy_ids as select id from shop.busy")
    db.execute(f"insert into {mixed} select * from {origin} where id = 1; insert into {mixed} select * from {other} where id = 2")
    db.execute(f"alter table {origin} set (subject = '{{column: id}}')")
    expected = {"shop.direct": "who", "shop.indirect": "id", "shop.computed": None, mixed: None}
    assert {name: stele.rest.get(f"/v1/tables/{name}")["spec"].get("subject", {}).get("column") for name in expected} == expected
    db.execute(f"alter table {origin} set (subject = '{{column: id, opt_out: {out}}}')")
    db.execute(f"create table shop.later as select id from {origin}")
    for copy in "shop.twin", "shop.indirect", "shop.later":
        db.execute(f"create view {copy}_ids as select id from {copy}")
        assert ids(stele.rest, f"{copy}_ids") == [2]
    assert "shop.direct takes this subject" in str(notices) and "shop.busy has readers that ignore this opt-out" in str(notices)


@pytest.mark.parametrize("change", ["namesake", "renamed origin"])
def test_a_later_tag_reaches_the_backups_of_a_purged_table(stele: Stele, db: Connection, tmp_path: Path, change: str) -> None:
    table = origin = new_table(db, ROWS)
    if change == "renamed origin":
        table = f"{origin}_clone"
        stele.cli("admin", "clone", origin, table)
    stele.cli("admin", "snapshot", "create", table, "--name=early")
    stele.cli("admin", "backup", table, tmp_path / "backup")
    if change == "namesake":
        db.execute(f"alter table {table} set {TAGGED}")
    stele.cli("table", "delete", table, "--purge")
    renamed = f"alter table {origin} rename to moved; alter table shop.moved set {TAGGED}"
    db.execute(f"create table {table} {COLUMNS}" if change == "namesake" else renamed)
    for number, source in enumerate([f"{table}@early", str(tmp_path / "backup")]):
        stele.cli("admin", "restore", source, f"{table}_{number}")
        assert user(stele, "analyst").sql(f"select email from {table}_{number} order by id") == [["e****"], ["u****"]]


def test_rows_are_not_listed_by_a_hash_of_masked_values(stele: Stele, db: Connection) -> None:
    db.execute("create materialized view shop.keyless as select email from shop.orders union all select 'none'")
    with pytest.raises(RestError, match="row order .* depends on masked values"):
        user(stele, "analyst").get("/v1/tables/shop.keyless/rows")


def test_no_rollback_brings_back_rows_from_before_an_opt_out(binary: str, tmp_path: Path) -> None:
    source, table = "name: raw.users\nkey: [id: string]\n", "name: app.users\nsql: select id from raw.users\n"
    with servers.up(binary, tmp_path) as server:
        server.apply({"sources/users.yaml": source, "sources/out.yaml": "{name: raw.out, key: [id: string]}", "derived/users.yaml": table})
        for name in "raw.users", "raw.out":
            server.rest.ingest(name, [{"id": "ann"}])
        wait_for("the row", lambda: server.rest.sql("select id from app.users"))
        subject, key = "subject: {column: id, opt_out: raw.out}", "key: {partition: [id], unique: [id]}"
        server.apply({"sources/users.yaml": source + subject, "derived/users.yaml": table + key})
        wait_for("the replacement", lambda: not server.rest.sql("select id from app.users"))
        with pytest.raises(AssertionError, match="from before the opt-out"):
            server.cli("derived", "rollback", "--yes")
        assert not server.rest.sql("select id from app.users")


def test_a_view_without_its_opt_out_is_refused(binary: str, tmp_path: Path) -> None:
    source = "name: raw.users\nkey: [id: string]\n"
    with servers.up(binary, tmp_path) as server:
        view = "{name: app.users, kind: view, sql: select id from raw.users}"
        server.apply({"sources/users.yaml": source, "sources/out.yaml": "{name: raw.out, key: [id: string]}", "derived/users.yaml": view})
        server.apply({"sources/users.yaml": source + "subject: {column: id, opt_out: raw.out}"})
        server.cli("derived", "rollback", "--yes")
        with pytest.raises(RestError, match="without the opt-out"):
            server.rest.sql("select * from app.users")
        assert server.rest.sql("select * from information_schema.tables")


@pytest.mark.long
def test_a_receipt_names_copies_and_late_deletes_store_no_subject(binary: str, tmp_path: Path) -> None:
    subject = "erased-4f9c2e"
    with servers.up(binary, tmp_path) as server, connect(server.pg) as db:
        spec = {"key": [{"who": "string"}, {"n": "int64"}], "columns": {"email": "string"}, "subject": {"column": "who"}}
        server.rest.post("/v1/tables", spec | {"name": "public.people"})
        db.execute(f"insert into people values ('{subject}', 1, 'a@x'), ('bob', 1, 'b@x'), ('eve', 1, 'e@x')")
        db.execute("create table whole as select who from people; create table mails as select email from people")
        db.execute("create materialized view shown as table mails")
        erasure = server.rest.post("/v1/privacy/erasures", {"subjects": [subject]})["id"]
        remains = wait_for("the receipt", lambda: server.rest.get(f"/v1/privacy/erasures/{erasure}").get("remains"), 240)

        def files_with_subject() -> list[Path]:
            return [path for path in tmp_path.rglob("*") if path.is_file() and subject.encode() in path.read_bytes()]

        rows = "/v1/tables/public.people/rows"
        server.rest.call("DELETE", f"{rows}?who={subject}")
        assert server.rest.post(rows, {"rows": [{"key": {"who": subject, "n": 1}, "delete": "row"}]})["failed"] == 0
        db.execute(f"delete from people where who = '{subject}' and n = 1")
        assert files_with_subject() == []
        db.execute(f"begin; delete from people where who in ('{subject}', 'eve') and n = 1; delete from whole; commit")
        assert db.execute("select who from people").fetchall() == [("bob",)]
        assert files_with_subject() == []
        assert [entry["name"] for entry in remains if entry["kind"] in ("copy", "bucket_versions")] == ["public.mails", "public.shown"]
