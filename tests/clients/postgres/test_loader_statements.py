"""What loaders and migrations send: constraints, temporary tables, identities, changes of keys, and writes inside WITH."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from harness.rest import RestError, wait_for
from psycopg import errors
from scripts import compare
from wire_tables import connect

SCRIPTS = {
    "staging": """
        create table t (a int); insert into t values (1);
        begin; delete from t; create temp table s (a int); insert into s values (2); drop table s; rollback; table t;
        begin; create temp table s (a int unique); insert into s values (2); drop table s; commit;
        begin; create temp table s (a int); truncate s; insert into s values (3); insert into t table s; drop table s; commit; table t""",
    "rewrites": """
        create table t (id serial, v int, c text unique); insert into t (c) values ('a '), ('b'); delete from t where id > 1;
        alter table t alter c type char(4); insert into t (c) values ('c') returning id; insert into t (id, c) values (9, 'a');
        select setval('t_id_seq', 5000); alter table t add primary key (id); insert into t (c) values ('d') returning id;
        alter table t add y int default 0 check (y > 0); table t; select case c when 'a ' then 1 end, nullif(c, 'a ') is null from t""",
    "zones": """
        set timezone = 'UTC'; create table t (z timestamptz check (z between '2024-01-01' and '2025-01-01'), w timestamp);
        set timezone = 'Asia/Tokyo'; insert into t values ('2024-01-01 01:00'); insert into t values ('2025-01-01 01:00', '2024-01-01 10:00+03');
        select z from t where w = '2024-01-01 10:00+03'; alter table t add seen timestamp default now();
        select abs(extract(epoch from now()::timestamp - seen)) < 1000 from t""",
    "new_columns": """
        create table t (id int); insert into t values (1); alter table t add if not exists a int default 0 check (a > 0); table t;
        alter table t add b int check (b is not null); table t; alter table t add if not exists id int check (id > 5); insert into t values (2)""",
    "constrained_columns": """
        create table t (id int primary key, n int); insert into t values (1, 1), (2, 5); alter table t add a int default 3 check (a > n);
        alter table t add a int default 3 unique; alter table t add a serial check (a < 2); alter table t add a int[] default '{1}' check (a[1] > 1);
        alter table t alter n set not null, add a int default 0 check (a > 0); insert into t values (3); table t;
        alter table t add a int default 9 check (a > n), add u uuid default gen_random_uuid() unique, add s serial unique, add e text unique;
        update t set a = 1; update t set s = 1; select id, a, s > 0, u is null, e from t""",
    "lengths": """
        create table t (id varchar(2) primary key, v varchar(3), s text, n int); insert into t values ('a   ', 'ab    ', 'abcdef', 12345);
        insert into t values ('b', 'ab  c'); update t set v = v || '  '; delete from t where id = 'a    '; table t;
        alter table t alter s type varchar(3); alter table t alter s type varchar(3) using s::varchar(3);
        alter table t alter n type varchar(2) using n::varchar(2); alter table t alter s type varchar(9) using s::varchar(9), add b int; table t""",
    "zoned_checks": """
        set timezone = 'Asia/Tokyo'; create table t (z timestamptz check (coalesce(z, now()) not in ('2024-01-01', '2024-01-02')));
        set timezone = 'UTC'; create table l (like t including all); insert into t values ('2024-01-01'); insert into t values ('2023-12-31 15:00');
        insert into l values ('2023-12-31 15:00'); alter table t add check (z + interval '1 hour' > '2024-01-01');
        set timezone = 'America/New_York'; insert into t values ('2023-12-31 20:00'); insert into t values ('2023-12-31 17:00')""",
    "checks": """
        create table t (id int primary key, n int check (n >= 0), m int, constraint ordered check (n < m)); create table u (a int check (b > 0));
        insert into t values (1, 1, 2), (2, null, null); insert into t values (3, 0, 1), (4, -1, 1); update t set m = m - 1 where id = 1;
        insert into t (id, m) values (1, 0) on conflict (id) do update set m = excluded.m; alter table t add check (m > 5);
        alter table t rename n to "N"; update t set "N" = -1; alter table t drop constraint t_n_check; update t set "N" = -1;
        alter table t drop constraint t_n_check; alter table t add k int default 1 not null check (k > 0); update t set k = 0;
        alter table t drop m; table t; select conname::text, pg_get_constraintdef(oid) from pg_constraint where conrelid = 't'::regclass""",
    "unique": """
        create table t (id int primary key, mail text unique, a int, b float8, unique (a, b)); create materialized view m as select count(*) from t;
        insert into t values (1, 'a', 1, 0), (2, null, 1, null), (3, null, 1, null); insert into t values (4, 'a');
        insert into t values (4, 'x'), (5, 'x'); update t set b = '-0' where id = 2; update t set mail = 'a' where id = 1;
        begin; insert into t values (4, 'a'); rollback;
        begin; delete from t where id = 1; insert into t values (4, 'a'); savepoint s; insert into t values (5, 'it''s'); rollback to s;
        insert into t values (6, 'it''s'); commit; insert into t values (7, 'a'), (8, 'n'), (9, 'n'), (2, 'p'), (10, 'p') on conflict do nothing;
        insert into t values (11, 'a', 5), (12, 'q', 6) on conflict (mail) do update set a = excluded.a returning id, a;
        insert into t values (2, 'z') on conflict (mail) do nothing; insert into t values (20, 'y'), (21, 'y') on conflict (mail) do update set a = 1;
        create unique index i on t (a); update t set a = id; create unique index i on t (a); update t set a = 2 where id = 3;
        drop index t_mail_key; drop index i; update t set a = 2 where id = 3; table t; refresh materialized view m; table m;
        select conname::text, pg_get_constraintdef(oid) from pg_constraint where conrelid = 't'::regclass;
        begin; truncate t; insert into t values (1, 'a'); commit; create table l (k varchar unique not null, n int);
        insert into l select g from generate_series(1, 1500) g; insert into l select g from generate_series(1500, 3000) g; insert into l values ('7');
        insert into l values ('7', 1), ('new', 1) on conflict (k) do update set n = 2; select * from l where n > 0""",
    "unique_views": """
        create table t (a int, b text); insert into t values (1, 'x'), (2, 'x'), (3, null);
        create materialized view m as select count(*) as n, b from t group by b; create unique index i on m (b); insert into t values (4, 'y');
        refresh materialized view concurrently m; table m; select * from m where b = 'y'; drop index i; create unique index on m (n); table m""",
    "identities": """
        create table "Scores" (id bigint generated always as identity (start with 10) primary key, n int); create table scores (id serial);
        insert into "Scores" (n) values (1); insert into "Scores" values (default, 2); insert into "Scores" values (1, 3); update "Scores" set id = 5;
        insert into "Scores" overriding system value values (50, 3); select setval(pg_get_serial_sequence('"Scores"', 'id'), max(id)) from "Scores";
        create materialized view m as select sum(id) from "Scores"; insert into "Scores" (n) values (4); table "Scores"; refresh materialized view m;
        table m; select pg_catalog.setval('scores_id_seq', 7, false); insert into scores default values returning id; select setval('no_id_seq', 1)""",
    "keys": """
        create table t (id int primary key, v text default 'd', u int unique); insert into t values (1, null, 1), (2, 'b', 2), (3, 'c', 3);
        create materialized view m as select sum(id) from t; update t set id = 10 where id = 1 returning *; update t set id = 3 where id = 2;
        update t set id = id - 1; update t set id = 7; begin; update t set id = 5 where id = 1; table t; rollback;
        merge into t using (select 2 as k) s on id = k when matched then update set id = 20; table t; refresh materialized view m; table m""",
    "nested": """
        create table t (id int primary key, n numeric); create table old (like t); insert into t values (1, 1.5), (2, 2), (3, 3);
        with gone as (delete from t where id = 1 returning *) insert into old select * from gone returning *;
        with k as (select 2 as id), u (x) as (update t set n = 9 where id in (select id from k) returning n) select x, (select sum(n) from t) from u;
        with a as (insert into old values (7)), b as (delete from t where id = 99 returning id) select count(*) from b;
        with gone as (delete from t returning id) select 1 / (id - 2) from gone; table t; table old""",
    "temporary": """
        create table t (a int); insert into t values (1); create temp table t as select a + 1 as a from t; table t; table pg_temp.t;
        create table kept (a int); select current_schema()::text, count(*) from pg_tables where tablename = 'kept' and schemaname = current_schema();
        insert into pg_temp.t values (3); alter table t add primary key (a); table t; drop table t; table t; create temp table public.x (a int);
        begin; create temporary table d (a int) on commit drop; insert into d values (1); insert into kept table d; commit; table d; table kept;
        begin; select 1 as a into temp r; rollback; table r; create temp table e (a int) on commit delete rows;
        begin; insert into e values (1); table e; commit; table e; discard temp; table e""",
}


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_script_behaves_as_in_postgres(db, postgres, name):
    compare(db, postgres, f"loader_{name}", SCRIPTS[name])


def test_concurrent_writers_keep_a_column_unique(db, stele):
    def write(writer):
        with connect(stele.pg) as own:
            for n in range(10):
                with suppress(errors.UniqueViolation), own.transaction():
                    own.execute("insert into contended values (%s, %s, 0)", [writer * 100 + n, f"m{n}"])
                own.execute("insert into contended values (%s, 'all', 1) on conflict (mail) do update set n = contended.n + 1", [writer * 100 + 50 + n])

    db.execute("create table contended (id bigint primary key, mail text unique, n int) with (split_at = '[[100], [200]]')")
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(write, range(3)))
    assert db.execute("select count(*), count(distinct mail), sum(n) from contended").fetchone() == (11, 11, 30)


def test_a_constraint_holds_for_copy_and_refuses_rest(db, stele):
    db.execute("create table guarded (id bigint primary key, n int unique check (n > 0), note text); insert into guarded values (1, 1)")
    for n, error in [(1, errors.UniqueViolation), (0, errors.CheckViolation)]:
        with pytest.raises(error), db.cursor().copy("copy guarded (id, n) from stdin") as copy:
            copy.write_row([2, n])
    for row in [{"id": 2, "n": 1}, {"id": 1, "n": 0}]:
        with pytest.raises(RestError, match="only SQL can check"):
            stele.rest.ingest("public.guarded", [row])
    stele.rest.ingest("public.guarded", [{"id": 1, "note": "free"}])
    assert db.execute("table guarded").fetchall() == [(1, 1, "free")]


def test_a_filled_column_with_a_constraint_refuses_rest(db, stele):
    db.execute("create table filled (id bigint primary key); insert into filled values (1)")
    db.execute("alter table filled add n int default 1 check (n > 0)")
    with pytest.raises(RestError, match="only SQL can check"):
        stele.rest.ingest("public.filled", [{"id": 1, "n": 0}])
    assert stele.rest.get("/v1/tables/public.filled")["spec"]["constraints"] == {"n": {"default": "1"}}


def test_a_rewrite_reports_the_values_beyond_each_new_type(db):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute("create table retyped (a bigint, b text, c int, d bigint); insert into retyped values (40000, '40000', 40000, 1)")
    db.execute("alter table retyped alter a type smallint, alter b type smallint using b::bigint, alter c type int using c * c * c, alter d type int")
    assert [notice.split()[1] for notice in notices if "beyond its new type" in notice] == ["a", "b", "c"]


def test_a_foreign_key_needs_consent(db):
    db.execute("create table child (a int references parent not enforced, b int)")
    add = "alter table child add constraint f foreign key (b) references parent (id) deferrable initially deferred"
    with pytest.raises(errors.FeatureNotSupported, match="NOT ENFORCED"):
        db.execute(add)
    db.execute(f"set stele.foreign_keys = not_enforced; {add}; alter table child drop constraint f")


def test_a_temporary_table_belongs_to_its_session(db, stele):
    def is_stored():
        return ".scratch" in stele.rest.text("GET", "/v1/tables")

    with connect(stele.pg) as owner:
        owner.execute("create temp table scratch as select 1 as a")
        listed = "select count(*) from information_schema.columns where table_name = 'scratch'"
        assert [session.execute(listed).fetchone() for session in (owner, db)] == [(1,), (0,)]
        with pytest.raises(errors.FeatureNotSupported):
            owner.execute("create view lasting as select * from scratch")
        with pytest.raises(errors.UndefinedTable):
            db.execute("table scratch")
        assert is_stored()
    wait_for("the drop", lambda: not is_stored())
