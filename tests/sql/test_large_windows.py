"""Window functions against DuckDB, over more rows than one batch, with keys that give their order in whole, in part or not at all."""

import os
import subprocess
from pathlib import Path

import duckdb
import psycopg
import pytest
from harness import processes

pytestmark = pytest.mark.skipif("STELE" not in os.environ, reason="needs STELE")

KEYS = {
    "newest_first": {"key": [{"u": "int64"}, {"t": "timestamp desc"}, {"id": "int64"}], "time_column": "t"},
    "split": {"key": [{"u": "int64 desc"}, {"id": "int64"}, {"t": "timestamp"}], "split_at": [[100]]},
    "unrelated": {"key": [{"id": "int64"}, {"u": "int64"}, {"t": "timestamp"}]},
}
COLUMNS = {"v": "int64", "f": "float64", "m": "decimal(9,2)", "s": "string"}
# Times have ties, and user 150 has more rows than a batch.
ROWS = """select case when i % 5 < 2 then 150 else (hash(i) % 300)::bigint end as u,
    timestamp '2024-01-01' + to_hours((hash(i + 1) % 70)::bigint) as t, i as id, nullif((hash(i + 2) % 4)::bigint, 0) as v, v / 4 as f,
    (v / 100)::decimal(9,2) as m, 'a rather long text ' || nullif(hash(i + 3) % 9, 0) as s from range(24000) ids(i)"""
AGGREGATES = ["sum(v)", "count(s)", "count(*)", "sum(f)", "sum(m)", "min(v)", "max(id)", "rank()", "dense_rank()"]
POSITIONS = ["row_number()", "lag(s)", "lead(v)", "sum(v)"]
WINDOWS = {
    "u order by t": AGGREGATES,
    "u, s order by v desc nulls first": AGGREGATES,
    "u order by t, id desc": POSITIONS,
    "u order by s nulls first, id rows unbounded preceding": POSITIONS,
}


@pytest.mark.parametrize("layout", KEYS)
def test_windows_equal_duckdb(tmp_path, layout):
    binary, peer = Path(os.environ["STELE"]).resolve(), duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
    file = tmp_path / "rows.parquet"
    peer.execute(f"create schema q; create table q.events as {ROWS}; copy q.events to '{file}'")
    with (
        processes.up(binary, tmp_path, *processes.FREE_PG_PORT) as server,
        psycopg.connect(f"postgresql://stele@127.0.0.1:{server.pg_port}/stele", autocommit=True) as stele,
    ):
        server.rest.post("/v1/tables", {"name": "q.events", "columns": COLUMNS, **KEYS[layout]})
        subprocess.run([binary, "ingest", "q.events", file, "--url", f"http://{server.address}"], check=True)
        queries = [
            f"select id, {', '.join(f'{call} over (partition by {window})' for call in calls)} from q.events order by id"
            for window, calls in WINDOWS.items()
        ]
        queries += [f"select id from q.events order by u {order}, s nulls last, id" for order in ("asc", "desc")]
        for query in queries:
            pairs = zip(stele.execute(query).fetchall(), peer.sql(query).fetchall(), strict=True)
            assert not [pair for pair in pairs if pair[0] != pair[1]][:3], query
        with pytest.raises(psycopg.errors.NumericValueOutOfRange):
            stele.execute(
                """select max(total::bigint) from (select sum(big) over (partition by u order by id) as total
                from (select u, id, case when u = 120 then 9000000000000000000 else 1 end as big from q.events) e) r"""
            )
