"""A principal gains no right through DDL, and masks outlast column drops and renames."""

from collections.abc import Iterator

import pytest
from harness.rest import wait_for
from support import servers
from support.servers import Stele
from wire_tables import Connection, connect, failure

TABLES = """
create schema bank; create schema lab; create schema vault;
create table bank.cards (id int primary key, card text) with (column_tags = '{card: [payment]}'); insert into bank.cards values (1, '4111');
create table bank.staff (id int primary key, region text, pay int); create table bank.plain (id int);
create view vault.hidden as select id from bank.plain
"""
POLICY = """
roles:
  reader: {grants: [{on: "bank.*", rights: [read]}]}
  masked: {grants: [{on: "bank.*", rights: [read, write, deploy]}, {on: "lab.*", rights: [read, write, deploy]}]}
  clear: {grants: [{on: "bank.*", rights: [read, deploy]}, {on: "lab.*", rights: [read, deploy]}], masks: {payment: clear}}
  narrow: {grants: [{on: bank.staff, rights: [read], columns: [id]}]}
  guest: {grants: [{on: "lab.*", rights: [read]}]}
row_policies:
  bank.staff: {masked: "region = 'eu'", clear: "true"}
"""
DENIED = {
    "reader": """create schema mine; create table bank.x (a int); create view bank.x as select 1 a; drop table bank.plain; truncate bank.plain;
        alter table bank.plain add x int; comment on table bank.plain is 'x'; create index on bank.plain (id); drop schema bank cascade;
        drop view if exists vault.hidden; drop view if exists vault.missing; refresh materialized view vault.missing;
        select 1 as a into bank.x; analyze vault.hidden; analyze vault.missing""",
    "masked": """create materialized view lab.x as select card from bank.cards; create view lab.x as select id from bank.staff;
        create materialized view lab.x as select id from bank.cards where card like '4%'; alter table bank.cards rename card to c;
        alter table bank.cards alter card type varchar(3); alter table bank.cards set schema lab; drop table bank.cards; truncate bank.staff;
        create view lab.x as select * from vault.hidden; create table lab.x as select * from vault.hidden; drop table bank.plain cascade""",
    "clear": """alter table bank.cards drop card; alter table bank.cards set (column_tags = '{card: []}'); truncate bank.cards;
        create materialized view lab.x with (untag = '{column: card, reason: none}') as select card from bank.cards;
        create table lab.x as select 1 a; alter table bank.cards add x int default 1; alter table bank.staff rename to everyone""",
}


@pytest.fixture(scope="module")
def stele(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stele]:
    with servers.up(binary, tmp_path_factory.mktemp("rights"), auth=True) as server, connect(server.pg) as admin:
        admin.execute(TABLES)
        server.apply({"access/roles.yaml": POLICY})
        yield server


@pytest.mark.parametrize("role", DENIED)
def test_statements_beyond_a_role_are_denied_and_audited(stele: Stele, role: str) -> None:
    specs = [table["spec"] for table in stele.rest.get("/v1/tables")["tables"]]
    with connect(stele.pg_as(stele.token(role, role))) as connection:
        outcomes = {statement.strip(): failure(connection, statement) for statement in DENIED[role].split(";")}
    assert outcomes == dict.fromkeys(outcomes, "42501")
    assert [table["spec"] for table in stele.rest.get("/v1/tables")["tables"]] == specs
    wait_for("the audit log", lambda: stele.rest.sql(f"select 1 from system.audit where principal = '{role}' and action ~ 'ALTER TABLE'"))


def test_a_deployer_works_with_the_values_that_it_sees(stele: Stele) -> None:
    with connect(stele.pg_as(stele.token("maker", "masked"))) as connection:
        connection.execute("create materialized view lab.ids as select id from bank.cards; create table lab.copy as table bank.cards")
        connection.execute("create view lab.v as select * from lab.ids; alter table lab.ids rename to keys; create table lab.t (a int)")
        connection.execute("alter table lab.t add primary key (a); alter table lab.t rename to u; drop table lab.u")
    assert stele.rest.sql("select * from lab.copy join lab.v using (id)") == [[1, None]]


def test_no_rename_escapes_the_policy(db: Connection) -> None:
    for change in "rename region to area", "drop region", "rename id to number":
        assert failure(db, f"alter table bank.staff {change}") == "2BP01"
    assert failure(db, "alter table bank.staff rename to everyone") == failure(db, "alter table bank.cards set schema lab") == "42501"


def test_masks_outlast_renames_and_drops(stele: Stele, db: Connection) -> None:
    reader = stele.rest_as(stele.token("viewer", "reader"))

    def expect_masked(*tables: str) -> None:
        for table in tables:
            rows = reader.sql(f"select * from bank.{table}")
            assert len(rows) == 1 and "5504" not in str(rows), table

    db.execute("create table bank.late (id int primary key, card text); insert into bank.late values (1, '5504')")
    db.execute("create materialized view bank.shown as select id, card from bank.late")
    for clone in "bank.clone", "bank.moved":
        stele.cli("admin", "clone", "bank.late", clone)
    db.execute("alter table bank.moved rename card to other; alter table bank.late rename card to number")
    db.execute("alter table bank.late set (column_tags = '{number: [payment]}'); alter table bank.late rename number to pan")
    db.execute("create table bank.copy as select upper(pan) from bank.late; alter table bank.late rename to later")
    db.execute("refresh materialized view bank.shown")
    expect_masked("later", "shown", "clone", "moved", "copy")
    db.execute("alter table bank.later drop pan cascade; alter table bank.later add pan text; alter table bank.later add card text")
    expect_masked("later", "clone", "moved")
    assert "5504" not in str(reader.get("/v1/tables/bank.later/rows"))
    stele.cli("admin", "replace", "bank.later", "bank.clone")
    assert stele.rest.sql("select * from bank.later") == [[1, None, None]]
    db.execute("drop table bank.later")
    expect_masked("moved")
