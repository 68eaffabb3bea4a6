"""Projects and SQL objects in one cluster: each side reads the other's tables, and changes only its own."""

from collections.abc import Iterator
from typing import Any

import psycopg
import pytest
from harness.rest import RestError
from support import servers
from support.servers import Stele
from wire_tables import Connection, failure


@pytest.fixture(scope="module")
def stele(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stele]:
    """A server of its own, because the tests prune."""
    with servers.up(binary, tmp_path_factory.mktemp("origins")) as server:
        yield server


def deploy(stele: Stele, files: dict[str, str], verb: str = "apply", **options: bool) -> Any:
    return stele.rest.post(f"/v1/derived/{verb}", {"files": files, **options})


def test_each_origin_changes_only_its_own_objects(stele: Stele, db: Connection) -> None:
    db.execute("create table rates as select 10 as rate; create materialized view best as select max(rate) as rate from rates")
    files = {
        "sources/orders.yaml": "{name: shop.orders, key: [id: int64], columns: {n: int64}}",
        "derived/big.yaml": "{name: shop.big, kind: view, sql: 'select id from shop.orders where n > {{ 1 + 1 }}'}",
        "derived/paid.yaml": "{name: shop.paid, sql: 'select id, n * rate as paid from shop.orders, public.best'}",
    }
    deploy(stele, files)
    deploy(stele, {"stele.yaml": "name: other", "derived/ids.yaml": "{name: other.ids, sql: select id from shop.paid}"}, prune=True)
    db.execute("insert into shop.orders values (1, 2), (2, 3)")
    db.execute("create materialized view total as select sum(paid) from shop.paid join shop.big using (id)")
    assert stele.rest.sql("select * from total") == [[30]]
    for statement, file in [("drop view shop.big", "derived/big"), ("alter table shop.orders add x int", "sources/orders"), ("drop table rates cascade", "derived/paid")]:
        with pytest.raises(psycopg.Error, match=f"{file}.yaml"):
            db.execute(statement)
    assert failure(db, "create or replace materialized view best as select 1 as one") == "2BP01"
    assert not deploy(stele, files, "plan", prune=True)["changes"]
    for path, text, problem in [
        ("derived/paid.yaml", "{name: shop.paid, sql: select id from shop.orders}", "public.total reads the column 'paid'"),
        ("derived/big.yaml", "{name: shop.small, sql: select 1 as a}", "public.total reads shop.big"),
        ("derived/x.yaml", "{name: public.total, sql: select 1 as a}", "belongs to SQL"),
        ("derived/x.yaml", "{name: other.ids, sql: select 1 as a}", "belongs to the project 'other'"),
    ]:
        assert problem in str(deploy(stele, files | {path: text}, "plan", prune=True)["problems"])
        with pytest.raises(RestError, match=problem):
            deploy(stele, files | {path: text}, prune=True)
    deploy(stele, files | {"derived/big.yaml": "{name: shop.big, kind: view, sql: select id from shop.orders}"}, prune=True)
    db.execute("refresh materialized view total")
    assert stele.rest.sql("select * from total") == [[50]]


def test_adoption_rebuilds_nothing(stele: Stele, db: Connection) -> None:
    db.execute("""create schema own; set search_path = own;
        create table people (mail varchar(40) not null default 'none', id serial primary key) with (column_tags = '{mail: [personal]}');
        create table log (id int, at timestamptz default now()); insert into people values ('a'); insert into log values (1), (1);
        create view marked as select id, mail || '{{ x }}' as mail from people;
        create materialized view seen as select mail, count(*) from marked join log using (id) group by 1;
        create index on seen (mail); comment on materialized view seen is 'Visits: by mail'""")
    state = "select table_name, fingerprint, version from system.tables where table_name like 'own.%' order by 1"
    before, folder = stele.rest.sql(state), stele.folder / "adopted"
    folder.mkdir()
    (folder / "stele.yaml").write_text("name: own")
    for selection in "own.seen", "own.*":
        stele.cli("derived", "adopt", folder, "--select", selection)
        stele.cli("derived", "validate", folder)
        stele.cli("derived", "plan", folder, "--prune")
    db.execute("refresh materialized view seen")
    assert stele.rest.sql(state) == before and stele.rest.sql("select * from own.seen") == [["a{{ x }}", 2]]
    assert [failure(db, f"drop {name} cascade") for name in ("table log", "view marked", "schema own")] == ["42501"] * 3
    assert failure(db, "insert into people values ('b', 1)") == "23505"


def test_project_files_drop_and_rename_columns(stele: Stele) -> None:
    def project(columns: str, read: str) -> dict[str, str]:
        source, reader = f"{{name: cols.t, key: [id: int64], columns: {columns}}}", f"{{name: cols.r, sql: select {read} as x from cols.t}}"
        return {"stele.yaml": "name: cols", "sources/t.yaml": source, "derived/r.yaml": reader}

    deploy(stele, project("{a: int64, b: int64}", "a"))
    stele.rest.ingest("cols.t", [{"id": 1, "a": 2, "b": 3}, {"id": 2, "b": 4}])
    changed = "{c: {type: int64, renamed_from: a}}, dropped_columns: [b]"
    for columns, problem in [("{a: int64}", "dropped_columns"), (changed, "reads the column 'a'"), ("{a: {type: int64, not_null: true}, b: int64}", "null values")]:
        with pytest.raises(RestError, match=problem):
            deploy(stele, project(columns, "a"))
    deploy(stele, project(changed, "c"))
    assert not deploy(stele, project(changed, "c"), "plan")["changes"]
    deploy(stele, project("{c: int64, b: {type: int64, default: 9}}", "c"))
    stele.rest.ingest("cols.t", [{"id": 3}])
    assert stele.rest.sql("select id, c, b from cols.t order by id") == [[1, 2, None], [2, None, None], [3, None, 9]]
    assert [row.get("b") for row in stele.rest.get("/v1/tables/cols.t/rows")["rows"]] == [None, None, 9]
