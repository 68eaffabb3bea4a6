"""Queries against DuckDB, on a live table that is large enough for statistics, runtime filters and parallel scans."""

import math
import os
import re
import subprocess
from collections import defaultdict
from pathlib import Path

import duckdb
import psycopg
import pytest
from harness import processes
from harness.rest import wait_for
from incremental.mirror import bag, difference

pytestmark = pytest.mark.long

SEED = int(os.environ.get("STELE_SQL_SEED", "1"))
KEYS = {
    "sliced": {"key": [{"u": "int64"}, {"t": "timestamp desc"}, {"id": "int64"}], "time_column": "t"},
    "plain": {"key": [{"id": "int64 desc"}, {"u": "int64"}, {"t": "timestamp"}]},
}
COLUMNS = {"d": "int64", "rising": "int64", "f": "float64", "wild": "float64", "m": "decimal(9,2)", "kind": "string", "s": "string"}
CHANGES = [
    "update q.facts set f = -f, d = null, rising = 7, s = 'page/77' where id % 97 = 0",
    "delete from q.facts where id % 89 = 0 or f > 1240",
    "insert into q.facts (u, t, id, d, f, kind) select u, t, id + 500000, d, f * 2, 'new' from q.facts where id % 101 = 0",
    "update q.dims set a = a + 1 where d % 3 = 0",
]
QUERIES = [
    "select count(*), min(f), max(f), sum(f), avg(f), count(f), min(t)::timestamp, max(t)::timestamp, max(id) from q.facts",
    "select min(f), max(f), min(wild), max(wild) from q.facts",
    "select kind, sum(f), avg(f), min(f), sum(m), avg(d), sum(f) filter (where d < 9) from q.facts group by 1",
    "select u, sum(f), max(f), count(*) from q.facts group by 1",
    "select kind, d, sum(f * (1 - f)), sum(m * (1 - m)), count(distinct u) from q.facts where d < 20 group by 1, 2",
    "select s, count(*), min(d) from q.facts group by 1",
    "select t::date, count(distinct u) from q.facts group by 1",
    "select id / 7 * 0, sum(f), avg(f) from q.facts where f is null group by 1",
    "select id, u, kind, s from q.facts where id in (-5, 4242, 500101) or id = 97",
    "select id, f from q.facts where id between 7000 and 7100 and u <> 3",
    "select id, kind from q.facts where d = 17 and f > 100 and kind <> 'a'",
    "select count(*) from q.facts where d between 10 and 400 and m >= 0.5 and m < 70 and f between -3 and 900",
    "select count(*) from q.facts where d in (-1, 3, 5, 70, 499) and rising > 20 and rising <= 900",
    "select kind, count(*) from q.facts where d < rising group by 1",
    "select kind, count(*) from q.facts where s like '%/77%' group by 1",
    "select count(*) from q.facts where s not like '%7p%' and s not like 'p%1_3'",
    "select id from q.facts where (kind = 'a' and d = 1) or (kind in ('b', 'new') and d = 2 and f > 0)",
    "select count(*) from q.facts where (kind = 'a' and d = 1) or (kind is null and d = 2) or f = 0",
    "select a, sum(f), avg(f), min(f), count(*) from q.facts join q.dims using (d) where a < 3 group by 1",
    "select a, sum(m), count(m), avg(m) from q.facts left join q.dims using (d) group by 1",
    "select x.d, count(id), count(*), sum(f), max(m) from q.dims x left join q.facts y on x.d = y.d and kind = 'a' group by 1",
    "select id, s from q.facts y join q.dims x on y.rising = x.d where x.d in (7, 300, 301)",
    "select id from q.facts y join q.dims x on y.d = x.d join q.dims z on y.u = z.d where x.a = 1 and z.a = 2",
    "select count(*), sum(f) from q.facts where id in (select d * 3 from q.dims where a = 4)",
    "select count(*) from q.facts where f > (select avg(f) from q.facts where kind = 'new' or d = 1)",
    "with s as (select u, sum(m) as m from q.facts group by 1) select u from s where m = (select max(m) from s)",
    "select kind, a, sum(m), count(*), max(f), grouping(a) from q.facts join q.dims using (d) group by rollup (kind, a)",
    "select id, lag(id) over (partition by u order by t desc, id) from q.facts where d < 40",
    "select id from (select id, row_number() over (partition by u order by t desc, id) as n from q.facts) r where n = 1",
    "select id, f from q.facts order by f desc nulls last, id limit 9",
]


def draw(salt, values):
    return f"(hash(i || '{salt}{SEED}') % {values})::bigint"


def nullable(salt, value):
    return f"case when {draw(f'null {salt}', 20)} > 0 then {value} end as {salt}"


# Sums of `f` are exact in any order, and those of `wild` are not.
FACTS = f"""select {draw("u", 3000)} - 100 as u, timestamp '2024-01-01' + to_minutes(i) as t, i - 10 as id, i // 100 as rising,
    {nullable("d", draw("d", 500))}, {nullable("f", f"({draw('f', 6000)} - 1000) / 4")},
    {nullable("wild", f"({draw('w', 999)} - 499) * pow(10, {draw('e', 40)} - 20)")},
    {nullable("m", f"({draw('m', 9999)} / 100)::decimal(9,2)")}, {nullable("kind", f"['a', 'b', 'c', ''][1 + {draw('k', 4)}]")},
    {nullable("s", f"'page/' || {draw('s', 9000)}")} from range(130000) ids(i)"""
DIMS = f"select i as d, {draw('a', 12)} as a from range(5, 600) ids(i)"


def problems(stele, peer):
    for query in QUERIES:
        expected = bag(peer.sql(query).fetchall())
        # The second execution reuses the physical plan of the first.
        for found in [bag(stele.execute(query).fetchall()) for _ in range(2)]:
            if found != expected:
                yield f"{query}\n    {difference(expected, found)}"
    values = defaultdict(list)
    for kind, value in peer.sql("select kind, wild from q.facts where wild is not null").fetchall():
        values[kind].append(value)
    # Tablets add up the first, and the query the second.
    for summed in ("wild", "wild + 0 * id"):
        query = f"select kind, sum({summed}) from q.facts where wild is not null group by 1"
        if dict(stele.execute(query).fetchall()) != {kind: math.fsum(own) for kind, own in values.items()}:
            yield f"{query}\n    is not rounded once"


@pytest.mark.parametrize("layout", KEYS)
def test_a_large_live_table_equals_duckdb(tmp_path, layout):
    binary, peer = Path(os.environ["STELE"]).resolve(), duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
    peer.execute("create schema q")
    with (
        processes.up(binary, tmp_path, *processes.FREE_PG_PORT) as server,
        psycopg.connect(f"postgresql://stele@127.0.0.1:{server.pg_port}/stele", autocommit=True) as stele,
    ):

        def command(*arguments):
            subprocess.run([binary, *arguments, "--url", f"http://{server.address}"], check=True)

        def check(state):
            found = list(problems(stele, peer))
            assert not found, "\n".join([state, *found])

        server.rest.post("/v1/tables", {"name": "q.facts", "columns": COLUMNS, **KEYS[layout]})
        server.rest.post("/v1/tables", {"name": "q.dims", "key": [{"d": "int64"}], "columns": {"a": "int64"}})
        for name, rows in {"facts": FACTS, "dims": DIMS}.items():
            peer.execute(f"create table q.{name} as {rows}; copy q.{name} to '{tmp_path}/{name}.parquet'")
            command("ingest", f"q.{name}", tmp_path / f"{name}.parquet")
        check("loaded")
        assert "partial sum(wild)" in str(stele.execute("explain select sum(wild) from q.facts").fetchall())
        for change in CHANGES:
            stele.execute(change)
            peer.execute(change)
        check("changed")
        for step in ("flush", "compact"):
            command("admin", step, "q.facts")
            check(f"after the {step}")

def test_dense_join_keys_are_scanned_in_one_range_and_sparse_ones_looked_up(tmp_path):
    binary, file, users, rows_per_user = Path(os.environ["STELE"]).resolve(), tmp_path / "facts.csv", 6000, 100
    file.write_text("u,n,v\n" + "".join(f"{u},{n},{u}\n" for u in range(users) for n in range(rows_per_user)))
    with (
        processes.up(binary, tmp_path, *processes.FREE_PG_PORT) as server,
        psycopg.connect(f"postgresql://stele@127.0.0.1:{server.pg_port}/stele", autocommit=True) as stele,
    ):
        subprocess.run([binary, "ingest", "q.facts", file, "--create", "--key", "u,n", "--url", f"http://{server.address}"], check=True)

        def check(name, keys, is_one_range):
            server.rest.post("/v1/tables", {"name": name, "key": [{"u": "int64"}]})
            server.rest.ingest(name, ({"u": u} for u in keys))
            query = f"select u, n, v from q.facts join {name} using (u)"

            def has_expected_scan():
                plan = "\n".join(row[-1] for row in stele.execute(f"explain analyze {query}"))
                number, unit = re.search(r"table=q\.facts.*rows_examined=([\d.]+)( K)?", plan).groups()
                return (float(number) * (1000 if unit else 1) > 2 * len(keys) * rows_per_user) == is_one_range

            # The first plans may lack the table's sample.
            wait_for(f"the scan for {name}", has_expected_scan)
            assert sorted(stele.execute(query)) == [(u, n, u) for u in keys for n in range(rows_per_user)]

        check("q.dense", range(1000, 5001, 10), is_one_range=True)
        check("q.sparse", range(1000, 5001, 1000), is_one_range=False)
