"""Projects and SQL objects in one cluster: each side reads the other's tables, and changes only its own."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from typing import Any

import psycopg
import pytest
from harness.rest import RestError
from support import servers
from support.servers import Stele
from wire_tables import Connection, connect, failure

# The columns `b`, `d` and `e` will arrive in `r`.
CAPTURING = [
    "select b, c from p natural join r",
    "select b, c from p NATURAL LEFT JOIN (select * from r) /* é */ q -- note\n natural join (values (0)) v (z)",
    "select b from (p natural full join r) where c = 3",
    "select b from p where exists (select from r where B = 2)",
    "select (select max(c + b) from r) from p join p other using (a, b)",
    "select x from p, lateral (select b as x from r) q",
    "select b, sum(c) over w from p, r window w as (order by b)",
    "select a + 1 as e, count(*) from r group by e",
    "select count(*) from (select distinct r.* from r) q",
    "(select * from r) union all select 7, 8",
]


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


@pytest.mark.parametrize("way", ["apply", "rest", "wildcard"])
def test_new_columns_leave_the_rows_of_views_alone(stele: Stele, db: Connection, way: str) -> None:
    def declare(columns: str, method: str, path: str) -> None:
        spec = {"name": f"{way}.r", "key": [{"a": "int64"}], "columns": dict.fromkeys(columns, "int64"), "undeclared": "none"}
        if way == "rest":
            stele.rest.call(method, path, spec)
        elif way == "apply":
            deploy(stele, {"stele.yaml": "name: grown", "sources/r.yaml": str(spec)})
        else:
            db.execute("create table if not exists base (a int); create or replace view r as select * from base")
            db.execute("alter table base " + ", ".join(f"add if not exists {column} int" for column in columns))

    table = "base" if way == "wildcard" else "r"
    db.execute(f"create schema {way}; set search_path = {way}; select 1 as a, 2 as b into p")
    declare("c", "POST", "/v1/tables")
    db.execute(f"insert into {table} values (1, 3)")
    expected = [sorted(db.execute(query)) for query in CAPTURING]
    for at, query in enumerate(CAPTURING):
        db.execute(f"create view v{at} as {query}")
    db.execute(f"create materialized view m as {CAPTURING[0]}")
    declare("cbde", "PUT", f"/v1/tables/{way}.r")
    assert db.execute(CAPTURING[0]).fetchall() == []
    assert [sorted(db.execute(f"table v{at}")) for at in range(len(CAPTURING))] == expected
    db.execute(f"update {table} set c = 4; refresh materialized view m")
    assert db.execute("table m").fetchall() == [(2, 4)]


def test_apply_and_adopt_succeed_beside_unrelated_ddl(stele: Stele, db: Connection) -> None:
    def churn() -> None:
        with connect(stele.pg) as other:
            while not stop.is_set():
                other.execute("create view churn as select 1 as a; drop view churn")

    stop, folder = Event(), stele.folder / "busy"
    folder.mkdir()
    (folder / "stele.yaml").write_text("name: busy")
    db.execute("create schema busy; select 1 as a into busy.t; create view busy.v as select a from busy.t")
    with ThreadPoolExecutor(1) as pool:
        churning = pool.submit(churn)
        try:
            stele.cli("derived", "adopt", folder, "--select", "busy.*")
            for n in range(3):
                (folder / "derived/busy/v.yaml").write_text(f"{{name: busy.v, kind: view, sql_types: true, sql: select a + {n} as a from busy.t}}")
                stele.cli("derived", "apply", folder, "--yes")
        finally:
            stop.set()
        churning.result()
    assert stele.rest.sql("select a from busy.v") == [[3]]


def test_an_apply_makes_only_the_changes_of_its_plan(stele: Stele, db: Connection) -> None:
    request = {"files": {"stele.yaml": "name: late", "derived/v.yaml": "{name: public.late, kind: view, sql: select 1 as a}"}, "adopt": True}
    planned = request | {"plan": stele.rest.post("/v1/derived/plan", request)}
    db.execute("create view late as select 2 as b")
    with pytest.raises(RestError, match="other changes"):
        stele.rest.post("/v1/derived/apply", planned)
    db.execute("drop view late")
    assert stele.rest.post("/v1/derived/apply", planned)["tables"][0]["status"] == "created"
