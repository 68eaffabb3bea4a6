"""A column has the type that was declared or computed, whatever stores it."""

import os
import random
import re

import psycopg
import pytest
from harness.rest import RestError
from scripts import compare
from support import LONG

TYPED = """
    create table t (id int primary key, s smallint, b bigint, r real, n numeric, d numeric(6,2), c char(3), v varchar(5), j json, jb jsonb,
      w timestamp, w0 timestamp(0), z timestamptz, h time);
    insert into t values (1, 3, 1, 0.1, 1.5, 2.5, 'a ', 'a ', '{"b":1,  "a":2}', '{"b":1,  "a":2}', '2026-03-07 22:00-03', '2026-01-01 10:00:00.6',
      '2026-03-07 22:00', '8:30'), (2, 4, 2, 2.5, 100, 1, 'a', 'b', 'null', '{"a": 2, "b": 1}', '2026-07-01', null, '2026-07-01 01:00+00', '23:59:01.50'),
      (4, null, null, null, null, null, null, null, null, 'null', null, null, null, null)"""
SCRIPTS = {
    "columns": f"""{TYPED}; table t; select * from t where id = 1; update t set s = s + 1 where id = 1 returning *;
        select attname::text, format_type(atttypid, atttypmod) from pg_attribute where attrelid = 't'::regclass and attnum > 0;
        select sum(id) / count(*), sum(s), max(s), sum(n), max(h), min(w), count(jb), count(distinct jb), count(distinct c) from t;
        select 'EUR ' || n, concat(c, n, '|'), c || '|', length(c), w::text, z::text, r::text, n * 3, round(n, 2), to_jsonb(n) from t;
        select id from t where c = 'a  ' and c = v; select id from t where c like 'a'; select id from t where h > '9:00' and r > 1;
        select id from t where jb -> 'a' > '1'::jsonb; select id, v, count(*) from t group by id order by b;
        begin; insert into t (id, s, r, h, w) values (5, 2, 0.3, '1:00', '2026-01-01'); select sum(id) / 5, max(r), min(h), min(w) from t; rollback;
        insert into t (id, n, h) values (1, 7.25, '2:00') on conflict (id) do update set v = excluded.n, h = excluded.h returning v, h + '1h'::interval;
        create table copied as select * from t; table copied; create table alike (like t including all); insert into alike table t; table alike;
        create materialized view m as select * from t; update t set h = '7:00', r = 1.1; refresh materialized view m; table m;
        create view plain as select * from m; table plain""",
    "zones": f"""set timezone = 'America/New_York'; {TYPED}; table t;
        select w::date, z::date, w at time zone 'UTC' at time zone 'Asia/Tokyo', z - w, coalesce(w, '2026-01-01'), date_trunc('day', w) from t;
        select id from t where w = '2026-03-07 22:00'; select id from t where w = z; select w, unnest(array[b]) from t;
        select id from t where exists (select from t u where u.w = t.w); select x from t, lateral (select t.w::date as x) l;
        select (select max(u.w) from t u where u.w <= t.w) from t; select w from t union select z from t;
        with recursive r as (select w from t where id = 1 union all select t.w from r join t on t.w > r.w) select * from r;
        select (array_agg(w order by id))[1]::text from t; select generate_series(w, w + interval '1 day', interval '12 hours')::text from t;
        create materialized view days as select z::date as day, count(*), max(w) as w from t where z > now() - interval '90 years' group by 1;
        insert into t (id, z, w) values (5, '2026-03-07 23:00', now() - now() + timestamptz '2026-03-09 12:00+00');
        refresh materialized view days; set timezone = 'Asia/Tokyo'; table days; alter table t alter w0 type timestamptz; table t;
        create table e (a timestamp default now(), b timestamp default (now() at time zone 'utc'), c timestamp default '2026-01-01');
        insert into e default values; select a - b, c from e""",
    "literals": f"""set timezone = 'America/New_York'; {TYPED};
        create view v as select id, z >= '2026-03-07 23:00' as a, w < '2026-03-07 23:00' as b, '2026-03-07 23:00' as c, z::date as d,
          timestamptz '2026-01-01' as e, z < date '2026-03-08' as f from t where z in (select z from t where z between '2026-03-07' and '2026-07-01');
        create view g as select z > '2026-03-08' as late, count(*) from t group by z > '2026-03-08';
        set timezone = 'UTC'; create view u as select id from t where z = '2026-03-08 03:00'; set timezone = 'Asia/Tokyo'; table v; table g; table u;
        select id, c in (select v from t), v in (select c from t), 'a  ' in (select c from t), c <> all (select v from t where id < 4) from t;
        select id from t where c in (select v from t u where u.id = t.id); select id from t where c = (select v::text from t where id = 1)""",
    "strict": """
        set stele.strict_types = on; create table t (w timestamp(0) primary key, s smallint, i int, r real);
        insert into t values ('2026-01-01 10:00:00.2', 32767, 1, 1); insert into t values ('2026-01-01 10:00:00.3');
        insert into t values ('2026-01-02', 1, 5000000000); update t set r = 1e300::float8; update t set s = s + 1; table t;
        create table c as select i from t; insert into c values (5000000000)""",
    "keys": """
        set stele.strict_types = on;
        create table k (h time(0), c char(2), w timestamp, n int, primary key (h, c, w)); insert into k values ('8:00:00.2', 'a', '2026-01-01', 1);
        insert into k values ('08:00', 'a ', '2026-01-01', 2); update k set n = 3; select * from k where h = '8:00' and c = 'a ';
        delete from k where h = '8:00:00.2' and c = 'a' and w = '2026-01-01'; delete from k where h = '8:00' and c = 'a' and w = '2026-01-01'""",
    "results": """
        create table r as select 0::numeric as a, 0.5 as b, 1.50 as c, 2::numeric(4,1) as d; table r; update r set a = 19.49, b = 0.25, d = 0.25;
        table r; create table big as select 123456789012345678901234567890.5 as n; table big;
        select unnest(c::int[]), unnest(c) from (select '{01,02}'::text[] as c) q; select * from unnest('{0}'::bigint[], '{0}'::bigint[]);
        create table f (id bigint, x float8); insert into f values (1, -0.2), (2, 0.3); select id from f order by round(x), id desc limit 1;
        select distinct on (round(x)) id from f order by round(x), id desc""",
    "changes": """
        create table t (id serial primary key, v text unique, n int, p numeric(5,2)); insert into t (v, n, p) values ('5', 1, 1), ('05', 2, 2);
        alter table t alter v type bigint using v::bigint; update t set v = 'x' where id = 2; alter table t alter v type bigint using v::bigint;
        alter table t alter v type bigint using nullif(v, 'x')::bigint; alter table t alter n type bigint using n::bigint;
        alter table t alter p type numeric(8,4), alter id type bigint; insert into t (v) values (6); insert into t (v) values (5); table t""",
    "defaults": """
        set timezone = 'Asia/Tokyo'; create table t (id int primary key, w timestamp default '2020-01-01 10:00', c text default 'a  ',
          z timestamptz default '2020-01-01 22:00', n numeric(5,2) default 1.55, h time default '10:00:00.678'); insert into t (id) values (1);
        alter table t alter w type timestamptz, alter z type date, alter n type int, alter c type char(4), alter h type time(0);
        insert into t (id) values (2); table t""",
    "reals": """
        create table t (id int primary key, r real, n numeric, s text, d float8); insert into t (id, r) values (1, 1.1);
        update t set n = r, s = r, d = r; insert into t select 2, r, r, r, r from t; table t;
        create table f (id int primary key, u float8 unique, c float8 check (c <= 0.1), far float8);
        insert into f values (1, 0.1, 0.1, 1e300::float8), (2, 0.10000000001, 0, 0);
        alter table f alter u type real; alter table f alter c type real; alter table f alter far type real; table f""",
    "restarts": """
        create table t (id int generated by default as identity (start 100), v int); insert into t (v) values (1), (2);
        begin; truncate t restart identity; insert into t (v) values (3) returning id; select setval('t_id_seq', 500);
        insert into t (v) values (4) returning id; select setval('t_id_seq', 900); commit; insert into t (v) values (5); table t""",
}
# Each value, and what a reader computes from it.
VALUES = {
    "sum(id)": "x / 2",
    "sum(b)": "(x / 2)::float8",
    "max(s)": "x::bigint / 2",
    "sum(n)": "x::text",
    "sum(d)": "x::text",
    "min(r)": "x::text",
    "min(c)": "x = 'a  '",
    "min(h)": "x + interval '1 hour'",
    "min(w)": "x at time zone 'Europe/Berlin'",
    "min(z)": "x::date",
    "min(z::date)": "x + 1",
    "min(z::time)": "x::text",
    "min(z::text)": "length(x)",
    "min(z at time zone 'Europe/Berlin')": "x at time zone 'UTC'",
    "min(date_trunc('day', z))": "x::text",
    "min(z + interval '1 day')": "extract(hour from x)::int",
    "max(w::timestamptz)": "x::timestamp",
}
ZONES = ["UTC", "America/New_York", "Asia/Kolkata", "Australia/Lord_Howe"]
FIRST_SEED = int(os.environ.get("STELE_SQL_SEED", "0"))


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_script_has_the_types_and_texts_of_postgres(db, postgres, name):
    compare(db, postgres, f"typed_{name}", SCRIPTS[name])


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + (40 if LONG else 3)))
def test_storing_a_subquery_changes_nothing(db, postgres, seed):
    draw = random.Random(seed)
    values = dict(enumerate(draw.sample(sorted(VALUES), 10)))
    query = f"select {', '.join(f'{value} as c{at}' for at, value in values.items())} from t {draw.choice(['', 'group by c', 'group by z::date'])}"
    readers = ", ".join(re.sub(r"\bx\b", f"c{at}", VALUES[value]) for at, value in values.items())
    script = f"""set timezone = '{draw.choice(ZONES)}'; {TYPED}; create materialized view m as {query}; create view v as {query};
        update t set b = b + 2, z = z + interval '5 hours' where id = 2; refresh materialized view m; create table c as {query};
        set timezone = '{draw.choice(ZONES)}'"""
    compare(db, postgres, f"stored_{seed}", script + "".join(f"; select *, {readers} from {name}" for name in ["m", "v", "c", f"({query}) q"]))


def test_a_value_beyond_its_declared_width_is_stored_with_a_warning(db):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute("create table narrow (n integer); insert into narrow values (5000000000)")
    assert "ALTER its TYPE to bigint" in notices[0]
    assert db.execute("table narrow").fetchall() == [(5000000000,)]
    with pytest.raises(psycopg.errors.NumericValueOutOfRange):
        db.execute("table narrow", binary=True)
    db.execute("create materialized view narrow_half as select (sum(n) + 1) / 2 as n from narrow; alter table narrow alter n type bigint")
    assert db.execute("table narrow", binary=True).fetchall() == [(5000000000,)]
    assert db.execute("table narrow_half").fetchall() == [(2500000000.5,)]


def test_a_narrower_type_reports_the_values_beyond_it(db):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute("create table wide (n bigint); insert into wide values (40000)")
    db.execute("alter table wide alter n type integer")
    assert not notices
    db.execute("alter table wide alter n type smallint")
    assert "beyond its new type" in notices.pop()
    db.execute("alter table wide alter n type bigint; alter table wide set (strict_types)")
    with pytest.raises(psycopg.errors.NumericValueOutOfRange):
        db.execute("alter table wide alter n type smallint")


def test_a_replaced_table_keeps_its_sequence_and_its_constraints(db, stele):
    db.execute("create table reset (id serial primary key, n int); insert into reset (n) values (-1)")
    stele.cli("admin", "clone", "public.reset", "public.earlier")
    db.execute("delete from reset; select setval('reset_id_seq', 5000)")
    db.execute("alter table reset add constraint positive check (n > 0)")
    with pytest.raises(RestError, match="violates constraint .*positive"):
        stele.rest.post("/v1/admin/tables/public.reset/replace", {"with": "public.earlier"})
    db.execute("update earlier set n = 1")
    stele.rest.post("/v1/admin/tables/public.reset/replace", {"with": "public.earlier"})
    assert db.execute("insert into reset (n) values (1) returning id").fetchone() == (5001,)


def test_a_deviation_is_reported_for_each_kind_of_statement(db):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    for start in ["", "", "create view shifted as ", "create table shifts as ", "insert into shifts "]:
        db.execute(f"{start}select 1 << 31 as n")
        assert any("integer-shift" in notice for notice in notices), start
        notices.clear()


def test_rest_cannot_store_a_wrong_time(db, stele):
    db.execute("create table opening (id bigint primary key, opens time)")
    with pytest.raises(RestError, match="is of type time"):
        stele.rest.ingest("public.opening", [{"id": 1, "opens": "noon"}])
    assert db.execute("table opening").fetchall() == []


def test_rest_keeps_the_meaning_of_a_type(db, stele):
    db.execute("create table coded (id char(2) primary key, code char(3), n smallint) with (strict_types)")
    stele.rest.ingest("public.coded", [{"id": "a", "code": "b    "}])
    for row, message in [({"id": "a "}, "trailing spaces"), ({"id": "b", "n": 40000}, "out of range")]:
        with pytest.raises(RestError, match=message):
            stele.rest.ingest("public.coded", [row])
    assert db.execute("select code = 'b', length(code) from coded").fetchall() == [(True, 1)]


def test_keys_that_differ_below_their_precision_stay_distinct(db):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute("create table ticks (at timestamp(0) primary key); insert into ticks values ('2026-01-01 0:00:00.1'), ('2026-01-01 0:00:00.2')")
    assert "strict_types" in notices[0]
    assert db.execute("delete from ticks where at = '2026-01-01 0:00:00.1'").rowcount == 1


def test_keys_that_differ_in_their_padding_stay_distinct(db, stele):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute("create table padded (id char(3) primary key); insert into padded values ('a'), ('a ')")
    stele.rest.ingest("public.padded", [{"id": "a  "}])
    db.execute("alter table padded alter id type char(4)")
    assert db.execute("select id from padded order by id").fetchall() == [("a",), ("a ",), ("a  ",)]
    db.execute("create table keyed_later (id char(3)); alter table keyed_later add primary key (id)")
    stele.rest.ingest("public.keyed_later", [{"id": "a "}])
    assert sum("strict_types" in notice for notice in notices) == 3


@pytest.mark.parametrize(
    ("sql", "message"),
    [
        ("select (sum(n) / 3)::text from noticed", "[decimal-text]"),
        ("select regexp_replace('ab', s, '') from noticed", "[regex-alternation]"),
        ("select to_char(now(), s) from noticed", "[c-format]"),
        ("select json_agg(t) from noticed t", "[json-spacing]"),
        ("select n as a, n as b from noticed group by grouping sets ((a), (b))", "[grouping-alias]"),
        ("select count(w) from noticed left join (noticed a full join noticed b using (n, s)) w on false", "[join-row]"),
        ("select current_date - current_date", "[integer-type]"),
        ("select t from noticed t", "[row-type]"),
        ("delete from noticed t where t is null", "_row_id"),
        ("create temp table r (id real primary key)", "double precision"),
    ],
)
def test_a_deviation_reaches_the_client(db, sql, message):
    db.execute("create table if not exists noticed (n bigint, s text)")
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute("delete from noticed where noticed.n in (select n from noticed)")
    assert not notices
    db.execute(sql)
    assert message in " ".join(notices)


def test_duckdb_reads_the_arrays_that_it_has_copied(db):
    db.execute("create table lists (a smallint[], b int[], c real[])")
    types, row = ["int2[]", "int4[]", "float4[]"], ([1, None], [2], [0.5])
    with db.cursor().copy("copy lists from stdin (format binary)") as copy:
        copy.set_types(types)
        copy.write_row(row)
    with db.cursor().copy("copy (select * from lists WHERE ctid BETWEEN '(0,0)'::tid AND '(4294967295,0)'::tid) to stdout (format binary)") as copy:
        copy.set_types(types)
        assert list(copy.rows()) == [row]
    assert [column.type_code for column in db.execute("table lists").description] == [1005, 1007, 1021]


def test_the_column_comments_of_one_message_are_one_change(db):
    db.execute("create table noted (a int, b int); create view noted_view as table noted")
    for name in "noted", "noted_view":
        shown = f"select col_description('{name}'::regclass, 1), col_description('{name}'::regclass, 2)"
        with pytest.raises(psycopg.errors.UndefinedColumn):
            db.execute(f"comment on column {name}.a is 'x'; comment on column {name}.c is 'y'")
        assert db.execute(shown).fetchall() == [(None, None)]
        cursor = db.execute(f"comment on column {name}.a is $$;$$ -- a\n;; comment on column {name}.b is 'y'; {shown}")
        assert [(cursor.statusmessage, cursor.nextset()) for _ in "ab"] == [("COMMENT", True)] * 2
        assert cursor.fetchall() == [(";", "y")]


def test_a_timestamp_parameter_ignores_its_offset(db):
    db.execute("create table visits (at timestamp primary key, n int); insert into visits values ('2026-01-01 10:00', 0)")
    for zone in ZONES[:2]:
        db.execute(f"set timezone = '{zone}'")
        for sql in ["select * from visits where at = %s", "select n + 1 from visits where at <= %s", "update visits set n = n + 1 where at = %s"]:
            assert db.execute(sql, ["2026-01-01 10:00+03"]).rowcount == 1, sql


def test_a_deviation_that_depends_on_the_rows_has_a_notice(db):
    notices = []
    db.execute("create table odd (id int primary key, a int[], w timestamp, j json, b bytea, f float8)")
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    cases = {
        "select array_agg(w) from odd": "timestamp-array",
        "select j -> 0 from odd": "json-scalar",
        "select string_agg(b, ',') from odd": "bytes-text",
        "select array[j::jsonb] = array[j::jsonb] from odd": "list-comparison",
        "with recursive r(l) as (select array[j] from odd union all select l from r where false) select * from r": "lost-type",
        "update odd set (f, w) = (select random(), now())": "volatile",
    }
    for sql, rule in cases.items():
        notices.clear()
        db.execute(sql)
        assert rule in "".join(notices), sql


def test_a_write_that_postgresql_rejects_has_a_notice(db, stele):
    stele.rest.post("/v1/tables", {"name": "public.upserted", "key": [{"id": "int64"}], "columns": {"n": "int64"}})
    db.execute("create table lenient (id int primary key, n int, s text, j jsonb, u uuid); insert into lenient values (1, 1, '2')")
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    overwrite = "insert into upserted (id, n) values {} on conflict (id) do update set n = excluded.n".format
    cases = {
        "update lenient set (n, s) = (select 1, '2', 3)": "surplus-columns",
        "update lenient set (n, s) = (select 1, '2')": None,
        "insert into upserted (id, n) values (1, 1)": "insert-upsert",
        "insert into upserted (id, n) values (1, 2)": None,
        overwrite("(1, 1), (1, 2)"): "repeated-key",
        overwrite("(1, 1), (2, 2)"): None,
        "insert into lenient (id, n) select 2, s from lenient": "assignment-type",
        "insert into lenient (id, n) select 3, true where false": "assignment-type",
        "insert into lenient (id, n) values (4, lower('1'))": "assignment-type",
        "update lenient set j = s": "assignment-type",
        "insert into lenient (id, n) values (7, '1'::text)": "assignment-type",
        "update lenient set n = '1'::varchar where id = 7": "assignment-type",
        "update lenient set n = '1', s = '1'::text where id = 7": None,
        "insert into lenient values (5, '1', 'a', '{}', gen_random_uuid())": None,
        "insert into lenient select 6, '1' as n, null, '{}'::jsonb, gen_random_uuid()": None,
        "insert into lenient (select id + 10, n, s, j, u from lenient)": None,
        "update lenient set j = jsonb_build_object('n', n), u = u": None,
        "update lenient set n = row_number() over ()": "write-window",
    }
    for sql, rule in cases.items():
        notices.clear()
        db.execute(sql)
        assert re.findall(r"\[([a-z-]+)\]", " ".join(notices)) == ([rule] if rule else []), sql


@pytest.mark.parametrize("write", ["insert into {} values (1, $1)", "insert into {} select 1, $1", "update {} set n = $1"])
def test_a_text_parameter_for_another_type_has_one_notice(db, write):
    table, notices = f"declared_text_{len(write)}", []
    db.execute(f"create table {table} (id int, n int)")
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute(f"prepare untyped as {write.format(table)}; prepare typed (varchar) as {write.format(table)}")
    for name, count in [("untyped", 0), ("typed", 1), ("typed", 1)]:
        db.execute(f"execute {name} ('1')")
        assert str(notices).count("[assignment-type]") == count, name


def test_a_parameter_of_like_or_chr_is_judged_by_its_value(db):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    like, character = "select 'a' like 'a' || %s", "select length(chr(%s))"
    for sql, value, rules in [(like, "%", []), (like, "\\", ["like-escape"]), (character, 65, []), (character, 0, ["null-character"])]:
        notices.clear()
        db.execute(sql, [value])
        assert re.findall(r"\[([a-z-]+)\]", " ".join(notices)) == rules, (sql, value)


def test_jsonb_from_another_writer_has_normalized_text(db, stele):
    db.execute("create table ingested (id int primary key, j jsonb)")
    stele.rest.ingest("public.ingested", [{"id": 1, "j": {"o": {"aa": 1, "b": [1, 2]}}}])
    db.execute("create materialized view ingested_parts as select id, j -> 'o' as o from ingested")
    part = '{"b": [1, 2], "aa": 1}'
    assert db.execute("select j ->> 'o', (j -> 'o')::text, j::text from ingested").fetchall() == [(part, part, f'{{"o": {part}}}')]
    assert db.execute("select (select t.j ->> 'o') from ingested t").fetchall() == [(part,)]
    assert db.execute("select o::text from ingested_parts").fetchall() == [(part,)]


def test_an_upsert_beyond_the_write_buffer_has_a_notice(db):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute("create table spilled (id bigint primary key, s text)")
    db.execute("insert into spilled select x, repeat('a', 10000) from generate_series(1, 6000) x on conflict (id) do update set s = excluded.s")
    assert "[repeated-key]" in str(notices)


def test_ddl_names_the_materialized_view_that_it_rebuilds(db):
    notices = []
    db.execute("create table rebuilt_from (n int); create view rebuilt_via as select n from rebuilt_from")
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute("create materialized view rebuilt as select n from rebuilt_via; comment on table rebuilt_from is 'x'")
    assert "rebuilds" not in str(notices)
    db.execute("create or replace view rebuilt_via as select n from rebuilt_from where n > 0")
    assert "rebuilds the materialized view public.rebuilt" in str(notices)
