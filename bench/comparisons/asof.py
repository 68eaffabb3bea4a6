"""`ASOF JOIN` of trades with the quotes of their symbols."""

from tpch.dataset import literal

from . import server, timing
from .peers import DuckDb
from .run import Run
from .timing import DUCKDB, STELE

ROWS_AT_SCALE_1 = {"trades": 10_000_000, "quotes": 1_000_000}
SYMBOLS, SPAN_MICROS, MAX_RATIO = 1000, 30 * 86_400_000_000, 3
SELECT = "select count(*), count(q.amount), sum(t.amount * q.amount) from market.trades t"
QUERIES = {
    "latest quote": f"{SELECT} asof join market.quotes q on t.symbol = q.symbol and t.ts >= q.ts",
    "next quote, left join": f"{SELECT} asof left join market.quotes q on t.symbol = q.symbol and t.ts < q.ts",
    "previous trade": f"{SELECT} asof join market.trades q on t.symbol = q.symbol and t.ts > q.ts",
    "without a key": f"{SELECT} asof join market.quotes q on t.ts >= q.ts",
}


def asof(run: Run) -> None:
    duckdb, title = DuckDb("market"), f"ASOF JOIN of {int(ROWS_AT_SCALE_1['trades'] * run.scale)} trades"
    with server.up(run, title) as stele:
        for name, full_size in ROWS_AT_SCALE_1.items():
            rows, table = int(full_size * run.scale), f"market.{name}"
            # The times of a table are distinct, so each trade has one right answer.
            duckdb.query(f"""create table {name} as select i as id, (hash(i || '{name}') % {SYMBOLS})::bigint as symbol,
                timestamp '2026-01-01' + to_microseconds(i * {SPAN_MICROS // rows}) as ts, (hash(i) % 10000)::bigint as amount
                from range({rows}) as ids(i)""")
            file = run.data.resolve() / f"{name}-{rows}.parquet"
            if not file.exists():
                duckdb.query(f"copy {name} to {literal(file)}")
            if not stele.has_table(table):
                stele.command("ingest", table, file, "--create", "--key", "id")
        ratios = timing.compare(run, title, {STELE: stele, DUCKDB: duckdb}, QUERIES, {DUCKDB: MAX_RATIO})
        if ratios:
            run.at_most(f"{title}: slowest query ÷ {DUCKDB}", max(ratios.values()), MAX_RATIO)
