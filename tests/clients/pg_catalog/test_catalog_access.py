"""The catalogs show only what the caller may see, and follow changes of tables and grants."""

import psycopg
import pytest
from harness.rest import wait_for
from support.docs import run_examples
from support.servers import Stele

POLICY = "roles: {clerk: {grants: [{on: payroll.staff, rights: [read], columns: [%s]}]}}"
PROJECT = {
    "sources/payroll.yaml": "{name: payroll.staff, key: [id: string], columns: {team: string, covert_pay: int64}}",
    "sources/payroll_plans.yaml": "{name: payroll.covert_plans, key: [id: int64], columns: {plan: string}}",
    "sources/covert.yaml": "{name: covert.agents, key: [id: int64], columns: {name: string}}",
    "access/payroll.yaml": POLICY % "id, team",
}


@pytest.fixture
def token(secured: Stele) -> str:
    secured.apply(PROJECT)
    return secured.token("cleo", "clerk")


def rows(url: str, sql: str) -> list[tuple[object, ...]]:
    with psycopg.connect(url) as connection:
        return connection.execute(sql.encode()).fetchall()


def all_catalog_rows(url: str) -> str:
    with psycopg.connect(url) as connection:
        names = connection.execute("select oid::regclass::text from pg_class where oid < 16384").fetchall()
        return str([connection.execute(f"select * from {name}".encode()).fetchall() for (name,) in names])


def test_no_catalog_names_a_hidden_object(secured: Stele, token: str) -> None:
    assert rows(secured.pg.url, "select 1 from pg_attribute where attname = 'covert_pay'")
    visible = all_catalog_rows(secured.pg_as(token).url)
    assert "team" in visible
    assert "covert" not in visible


def test_functions_treat_a_hidden_table_as_missing(secured: Stele, token: str) -> None:
    url = secured.pg_as(token).url
    [(oid,)] = rows(secured.pg.url, "select 'covert.agents'::regclass::oid")
    assert rows(url, f"select {oid}::regclass::text, to_regclass('covert.agents'), to_regnamespace('covert')") == [(str(oid), None, None)]
    assert rows(url, "select has_table_privilege('payroll.staff', p) from unnest(array['select', 'insert']) p") == [(True,), (False,)]
    with pytest.raises(psycopg.errors.UndefinedTable):
        rows(url, "select 'covert.agents'::regclass")


def test_a_prepared_query_follows_a_revoked_grant(secured: Stele, token: str) -> None:
    with psycopg.connect(secured.pg_as(token).url, autocommit=True) as connection:
        sql = b"select attname from pg_attribute where attrelid = 'payroll.staff'::regclass order by attnum"
        assert connection.execute(sql, prepare=True).fetchall() == [("id",), ("team",)]
        assert [column.name for column in connection.execute("select * from payroll.staff").description or []] == ["id", "team"]
        secured.apply({"access/payroll.yaml": POLICY % "id"})
        wait_for("the column to disappear", lambda: connection.execute(sql, prepare=True).fetchall() == [("id",)])


def test_current_user_is_the_principal_in_every_query(secured: Stele, token: str) -> None:
    secured.rest.ingest("payroll.staff", [{"id": "cleo", "team": "red"}, {"id": "dan", "team": "blue"}])
    url, sql = (secured.pg_as(token, user="someone_else").url, "select current_user, team from payroll.staff where id = current_user")
    assert rows(url, "select current_user") == [("cleo",)]
    assert rows(url, sql) == [("cleo", "red")]
    assert secured.rest_as(token).sql(sql) == [["cleo", "red"]]


def test_oids_survive_a_restart(shop: Stele) -> None:
    sql = "select relname, oid, relnamespace from pg_class where relnamespace = 'shop'::regnamespace order by 1"
    before = rows(shop.pg.url, sql)
    shop.process.kill()
    shop.process.start()
    wait_for("an answer to SQL", lambda: shop.rest.sql("select count(*) from shop.orders"))
    assert rows(shop.pg.url, sql) == before


def test_the_docs_example(shop: Stele) -> None:
    assert "orders_pkey" in run_examples(shop, "guides/postgres-clients.md", "Check what a tool will see")
