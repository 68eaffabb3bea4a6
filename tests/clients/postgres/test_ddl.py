"""DDL statements give PostgreSQL's rows, command tags and SQLSTATEs, and their constraints hold for every writer."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
import pytest
from harness import processes
from harness.rest import RestError, wait_for
from support.postgres import Postgres
from support.servers import Stele
from wire_tables import Connection, connect, failure

SCRIPTS = {
    "tables": """
        create table t (name varchar(3) not null, id int primary key, n numeric(6,2) default 1 + 0.5, tags text[] default '{a}');
        create table t (a int); create table if not exists t (a int); create table nowhere.t (a int); create table u (a int, a text);
        create table u (a nothing); create table u (a int primary key, b int primary key); create table u (a int, primary key (b));
        create table u (a int default 'x'); create table u (a int default b); create table u (a int null not null); create table u (a int;
        insert into t values ('a', 1); insert into t values ('b', 2, null); insert into t values ('long', 3); insert into t (id) values (4);
        select * from t; select * from t where id = 1; create table "select" ("A b" int, doc jsonb default '{"a": 1}', f bool default true);
        insert into "select" values (1), (1), (null); select * from "select"; create table c (x) as select id, n from t; select * from c;
        create table e as select * from t with no data; create table f as select 1 / (id - 1) as x from t; select * from f;
        create table s (id serial primary key, day date default current_date); insert into s default values; truncate c, s restart identity;
        insert into s default values; select id, day is null from s; select * from c; drop table c, missing; drop table if exists c, missing;
        drop view t; truncate missing; select * from c""",
    "columns": """
        create table t (a int, b text); insert into t values (1, 'x'), (2, null), (null, 'y'), (2, 'zz');
        alter table t add c int not null; alter table t add c int not null default 7, add if not exists a int; select * from t;
        alter table t alter b set not null; alter table t alter b type varchar(1); alter table t alter b type varchar(2);
        alter table t drop b; alter table t add b text; select * from t; alter table t rename a to c; alter table t rename x to y;
        alter table t drop x; alter table t drop if exists x; alter table if exists u drop x; alter table t rename a to id;
        delete from t where id = 2; alter table t add primary key (id); update t set id = 1; alter table t add primary key (id);
        truncate t; alter table t alter c drop not null, alter c set default 9; insert into t (id, c) values (1, null), (2, default);
        alter table only t add constraint k primary key (id); insert into t values (2); alter table t rename id to k; select * from t;
        alter table t alter k drop not null; create index i on t (c); create index i on t (b); create index on t (x); create table i (a int);
        alter table t rename c to d; select k from t where d = 9; alter index i rename to j; drop index i; drop index j""",
    "defaults": """
        create table t (a int); insert into t values (1); alter table t add b int, alter b set default 3;
        alter table t add c int default 1, alter c set default 3; alter table t add d int not null, alter d set default 3;
        insert into t values (2); select * from t""",
    "captures": """
        create table p (a int, b int); create table r (a int, c int, spare int); insert into p values (1, 2); insert into r values (1, 3);
        create materialized view joined as select b, c from p natural join r; create view stacked as select * from p union all select 1, 2;
        create view nested as select b from p where exists (select 1 from r where b = 2); create view product as select b, c from p, r;
        create view grouped as select a + 1 as e, count(*) from p group by e; alter table r rename spare to b; select * from nested;
        alter table r rename b to d; alter table r add b int; alter table p add e int, add c int;
        refresh materialized view joined;
        select * from joined; select * from stacked; select * from nested; select * from product; select * from grouped;
        create view gone as select e from p natural join r; alter table p drop e cascade, add f int; select * from gone""",
    "positions": """
        create table p (a int, b int); create table r (a int, c int); insert into p values (1, 2), (2, 1); insert into r values (1, 9), (2, 3);
        create view whole as select * from p; create view best as select w.*, c from whole w join r using (a) order by 3 desc limit 1;
        create view named (x, y, z) as select p.*, c from p join r using (a); create view listed as select y from p q (x, y);
        alter table p add d int; update p set d = a; select * from best; select * from named; select * from listed""",
    "subqueries": """
        create table p (a int, b int, spare int); create table r (a int, b int, c int); insert into p values (1, 2), (2, 3);
        insert into r values (1, 5, 6); create view v as select b from p where exists (select 1 from r where r.a = p.a);
        create materialized view m as select (select max(c) from r where r.a = p.a) as c from p; alter table r drop b cascade;
        alter table p drop spare; alter table r drop a; alter table r drop c; insert into r values (2, 7); refresh materialized view m;
        select * from v; select * from m; alter table r drop c cascade; select * from v; select * from m""",
    "aliases": """
        create table t (k int primary key, s text); create table s (k int, t text); insert into s values (1, 'a'), (2, 'b');
        insert into t values (1, 'x'); select * from s where exists (select from t where t.k = s.k);
        merge into t using s on t.k = s.k when matched then update set s = s.t || t.s when not matched then insert values (s.k, s.t);
        update t set s = (select s.t || t.s from s where s.k = t.k) returning *; delete from s where t < (select s from t where k = s.k - 1)""",
    "into": """
        select 1 as a, 'x' as b into t; select * into t from t; with c as (select a + 1 as a from t) select * into unlogged table u from c;
        select a, count(*) into w from t group by a union all select a, 5 from u order by 1; select * from w; select 1 as into;
        select x into nothing from t; select 1 into nowhere.t; select 1 into; select a is distinct from 1 as d into d from t; table d;
        analyze; analyse verbose t, u (a); analyze (verbose false, skip_locked) t; analyze missing; analyze t (x); analyze (fast) t;
        begin; insert into t values (2); analyze t; rollback; begin read only; analyze t; commit; select * from t""",
    "views": """
        create table t (id int, kind text, n int, spare int); insert into t values (1, 'a', 1), (2, 'a', 2), (3, '{{ b }}', 4);
        create view v (k) as with t as (select kind, n from t) select * from t where kind <> '{% x %}'; create view v as select 1;
        create materialized view m as (select k, count(*), max(n) from v group by k); create materialized view top as select max(max) from m;
        create view w as select x from t; create view w as select * from missing; create view w as select 1 a, 2 a; drop table v;
        create view x as with c as (select count(*) from t) select *, 1 + 1 from c, (select max(id)::text from t) q;
        select * from x; drop view x;
        create index on m (k); comment on column m.k is 'Kind'; comment on table m is 'x'; comment on view v is $a$it's$a$;
        insert into t values (4, 'c', 8); refresh materialized view m; refresh materialized view top; select * from top;
        alter table t drop n; alter table t rename n to amount; alter table t drop spare; alter table t rename to u;
        alter table u add primary key (id); alter view v rename to w; alter table m rename to sums; insert into u values (5, 'c', 16);
        create or replace view w as select kind as k, amount * 2 as n from u; refresh materialized view sums; select * from sums;
        refresh materialized view top; select * from top; refresh materialized view u; truncate sums; drop view w; drop table u;
        alter table u drop amount cascade; select * from top; select * from u""",
}
REFUSED = [
    "create table refused (a int unique deferrable)",
    "create table refused (a int check (a in (select 1)))",
    "create temp view refused as select 1",
    "create table refused (a int references other)",
    "create table refused (a int, constraint f foreign key (a) references other (a))",
    "create table refused (a float8 default random())",
    "create table refused (a timestamp default now() + interval '1 day')",
    "create table refused (a int) partition by range (a)",
    "create index on refused (a) where a > 0",
    "create materialized view refused as select random() as x",
    "create sequence refused",
]


def answer(connection: Connection, statement: str) -> tuple[object, str]:
    """The outcome to compare, and the message of an error."""
    try:
        cursor = connection.execute(statement)
    except psycopg.Error as error:
        return error.sqlstate, str(error)
    rows = cursor.description and ([column.name for column in cursor.description], sorted(cursor.fetchall(), key=str))
    return (cursor.statusmessage, rows), ""


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_script_behaves_as_in_postgres(db: Connection, postgres: Postgres, name: str) -> None:
    create, drop = f"create schema ddl_{name}", f"drop schema ddl_{name}"
    script = [create, create, f"set search_path = ddl_{name}", *SCRIPTS[name].split(";"), drop, f"{drop} cascade", drop]
    with connect(postgres) as reference:
        answers = [(statement.strip(), answer(db, statement), answer(reference, statement)) for statement in script]
    differences = [f"{statement}\n  {ours}\n  {theirs}" for statement, ours, theirs in answers if ours[0] != theirs[0]]
    assert not differences, "\n".join(differences)


def test_new_columns_rewrite_a_view_once_and_only_if_needed(db: Connection) -> None:
    db.execute("create table grown (a int); create view grown_all as select * from grown")
    db.execute("create view grown_join as select a from grown natural join grown other; alter table grown add b int")
    rewritten = db.execute("select pg_get_viewdef('grown_join'::regclass)").fetchone()
    db.execute("alter table grown add c int; insert into grown values (1)")
    assert db.execute("select pg_get_viewdef('grown_join'::regclass)").fetchone() == rewritten
    assert db.execute("table grown_join").fetchall() == [(1,)]
    assert db.execute("table grown_all").fetchall() == [(1, None, None)]


def test_a_wildcard_in_exists_blocks_no_column_drop(db: Connection) -> None:
    db.execute("select 1 as a, 2 as spare into probed")
    db.execute("create view probing as select a from probed p where exists (select * from probed where a = p.a) and exists (select * from probed)")
    db.execute("alter table probed drop spare")
    assert db.execute("table probing").fetchall() == [(1,)]


def test_refresh_waits_for_all_ancestors(db: Connection) -> None:
    db.execute("create table chain0 (n int)")
    for level in range(4):
        db.execute(f"create materialized view chain{level + 1} as select max(n) + 1 as n from chain{level}")
    for n in range(5):
        db.execute(f"insert into chain0 values ({n}); refresh materialized view chain4")
        assert db.execute("table chain4").fetchall() == [(n + 4,)]


@pytest.mark.long
def test_refresh_waits_for_the_runner_of_another_gateway(binary: str, tmp_path: Path) -> None:
    with processes.cluster(binary, tmp_path, servers=1, master_count=1) as cluster:
        for query in "create table t (n int)", "create materialized view a as table t", "create materialized view b as table a":
            cluster.rest.post("/v1/sql", {"query": query, "write": True})
        with processes.Process([binary, "gateway", "--runs=false", "--masters", cluster.masters[0].address], tmp_path / "idle.log") as idle:
            processes.wait_until_ready(idle)
            for query in "insert into t values (1)", "refresh materialized view b":
                idle.rest.post("/v1/sql", {"query": query, "write": True})
            assert idle.rest.sql("select n from b") == [[1]]


def test_ddl_over_rest_asks_for_the_write_flag(stele: Stele) -> None:
    for statement in "create table nowhere.t (a int)", "select 1 as a into unflagged":
        with pytest.raises(RestError, match="--write"):
            stele.rest.sql(statement)


def test_statements_have_metrics(stele: Stele, db: Connection) -> None:
    outcomes = [("CREATE", "ok"), ("CREATE", "error"), ("INSERT", "ok"), ("UPDATE", "ok"), ("DELETE", "error")]
    names = [f'stele_sql_statements_total{{command="{command}",outcome="{outcome}"}}' for command, outcome in outcomes]
    names += ['stele_sql_statement_duration_seconds_count{command="CREATE"}', "stele_sql_written_rows_total"]
    before = [stele.rest.metric(name) for name in names]
    for statement in ["create table metered (n int)"] * 2 + ["insert into metered values (1), (2)", "delete from metered where x"]:
        failure(db, statement)
    stele.rest.post("/v1/sql", {"query": "update metered set n = 3", "write": True})
    assert [stele.rest.metric(name) - old for name, old in zip(names, before, strict=True)] == [1, 1, 1, 1, 1, 2, 4]


def test_unenforced_constraints_and_unknown_clauses_are_refused(db: Connection) -> None:
    assert {statement: failure(db, statement) for statement in REFUSED} == dict.fromkeys(REFUSED, "0A000")
    assert failure(db, "create table refused (a int) with (parallel_workers = 2)") == "22023"
    assert failure(db, "create materialized view refused with (refres = 'full') as select 1 a") == "22023"
    assert failure(db, "select * from refused") == "42P01"


def test_constraints_hold_for_rest_and_file_loads(stele: Stele, db: Connection) -> None:
    db.execute("create table ruled (id int primary key, name varchar(2) not null, n int default 5)")
    stele.rest.ingest("public.ruled", [{"id": 1, "name": "éé"}, {"id": 2, "name": "b", "n": 1}, {"id": 2, "name": "c"}])
    stele.rest.ingest("public.ruled", [{"id": 2, "name": "d"}])
    for row, message in [({"id": 3, "n": 1}, "not-null"), ({"id": 1, "name": "abc"}, "too long")]:
        with pytest.raises(RestError, match=message):
            stele.rest.ingest("public.ruled", [row])
    for route, body in [
        ("check", {"key": {"id": 1}, "exists": True, "then": {"delete": {"columns": ["name"]}}}),
        ("check", {"key": {"id": 3}, "if": {"n": None}, "then": {"set": {"n": 1}}}),
        ("modify", {"key": {"id": 3}, "increment": {"n": 1}}),
        ("modify", {"key": {"id": 1}, "append": {"name": "x"}}),
    ]:
        with pytest.raises(RestError, match="not-null|too long"):
            stele.rest.post(f"/v1/tables/public.ruled/row/{route}", body)
    stele.rest.post("/v1/tables/public.ruled/row/modify", {"key": {"id": 3}, "append": {"name": "e"}})
    assert stele.rest.sql("select * from ruled order by id") == [[1, "éé", 5], [2, "d", 1], [3, "e", 5]]
    db.execute("create table heap (a int, b text); create table stamped (id uuid primary key default gen_random_uuid(), a int, b text)")
    (stele.folder / "heap.csv").write_text("a,b\n2,x\n2,x\n1,\n")
    for table in "public.heap", "public.stamped":
        stele.cli("ingest", table, "heap.csv")
        stele.rest.ingest(table, [{"a": 0}])
        assert stele.rest.sql(f"select a from {table} order by a") == [[0], [1], [2], [2]]
    assert [row["a"] for row in stele.rest.get("/v1/tables/public.heap/rows")["rows"]] == [2, 2, 1, 0]


def test_a_replacement_computes_only_what_differs_and_a_failed_one_is_taken_back(stele: Stele, db: Connection) -> None:
    replace = "create or replace materialized view halves as select n, {} from numbers".format
    db.execute("create table numbers as select * from (values (0), (2)) v(n)")
    db.execute(replace("n / 2 as half"))
    db.execute("create index on halves (n); comment on column halves.half is 'Half'; create view top_half as select max(half) from halves")
    state = "select version, applied_at from system.tables where table_name = 'public.halves'"
    before = stele.rest.sql(state)
    db.execute(replace("n / 2 as half"))
    assert stele.rest.sql(state) == before
    assert failure(db, replace("2 / n as inverse")) == "22000"
    db.execute("insert into numbers values (8); refresh materialized view halves")
    assert stele.rest.sql("select * from top_half") == [[4]]
    notices: list[str] = []
    db.add_notice_handler(lambda notice: notices.append(str(notice.message_primary)))
    db.execute(replace("n * 2 as twice"))
    assert stele.rest.sql("select max(twice) from halves") == [[16]] and "top_half is invalid" in str(notices)
    assert stele.rest.get("/v1/tables/public.halves")["spec"]["indexes"] == [{"name": "halves_n_idx", "columns": ["n"]}]
    audit = "select who from system.changes where detail = 'CREATE INDEX halves'"
    assert wait_for("the audit record", lambda: stele.rest.sql(audit)) == [["stele"]]


def test_a_windowed_view_takes_the_keys_of_a_definition(stele: Stele, db: Connection) -> None:
    db.execute("create table clicks (at timestamptz not null, n int) with (time_column = at, lateness = '1h')")
    db.execute("insert into clicks values (now() - interval '2 days', 1), (now(), 2)")
    options = "window = '{every: day}', time_column = day, eager, key = '{unique: [day]}'"
    db.execute(f"create materialized view daily with ({options}) as select date_trunc('day', at) as day, sum(n) as n from clicks group by 1")
    assert db.execute("select n from daily order by day").fetchall() == [(1,), (2,)]
    db.execute("alter materialized view daily set (freshness = '1d'); drop table clicks cascade purge")
    assert "daily" not in str(stele.rest.get("/v1/environments")) and "clicks" not in stele.cli("admin", "dropped", "list")


def test_concurrent_statements_are_serializable(stele: Stele) -> None:
    def work(number: int) -> str | None:
        with connect(stele.pg) as connection:
            created = failure(connection, "create table raced as select 1 as n")
            connection.execute(f"alter table raced add c{number} int")
            connection.execute(f"create materialized view raced{number} as select n from raced")
            return created

    with ThreadPoolExecutor(4) as pool:
        assert sorted(pool.map(work, range(4)), key=str) == ["42P07", "42P07", "42P07", None]
    assert stele.rest.sql("select * from raced") == [[1, None, None, None, None]]
    wait_for("the unused copies to go", lambda: "__loading" not in str(stele.rest.get("/v1/tables")))
